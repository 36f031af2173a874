//! The state machines of discovery. They are pure, so they can be simulated completely.

pub(crate) mod mesh;
pub(crate) mod places;
