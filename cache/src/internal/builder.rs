//! For the node builder.

pub use crate::cache::{install, opening_child};
