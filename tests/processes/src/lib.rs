//! Code that the tests share with the nodes that they start.

pub mod binary;
pub mod faults;
pub mod shop;
pub mod teller;
pub mod trio;

// `.ci/upgrade` builds the nodes against the last release too, which has this function elsewhere.
pub use starlings::internal::shell::keep_connected;
