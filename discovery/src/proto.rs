//! The decisions of discovery: pure, so that the whole of them is simulated.

pub(crate) mod mesh;
pub mod places;
