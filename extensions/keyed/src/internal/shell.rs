//! For the shell, which finds, stops and moves keyed actors on other nodes.

pub use crate::control::*;
