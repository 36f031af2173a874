//! What the shell uses to control a queue on another node. It may change in any release.

pub use crate::queue::{Control, control};
