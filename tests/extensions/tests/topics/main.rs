//! Topics and presence on whole nodes, and the runtime's support for them.

mod actors;
mod cluster;
mod common;
mod drains;
mod faults;
mod local;
mod presence;
mod requests;
mod threads;
