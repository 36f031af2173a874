//! Code that the tests share with the nodes that they start.

pub mod binary;
pub mod faults;
pub mod shop;
pub mod teller;
pub mod trio;
