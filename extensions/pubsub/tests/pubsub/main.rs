//! Topics and presence on whole nodes, and the runtime's support for them.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod actors;
mod cluster;
mod common;
mod drains;
mod faults;
mod local;
mod presence;
mod requests;
mod threads;
