//! This crate's interface to the crates above it, with a module for each client. Any release may change it.

pub mod extensions;
pub mod observer;
pub mod runner;
pub mod shell;
pub mod testing;
