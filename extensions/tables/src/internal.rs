//! What the other crates of Starlings use, with a file for each. It may change in any release.

pub mod facade;
pub mod jobs;
pub mod runner;
pub mod shell;
pub mod testing;
