//! Tests over real processes under real faults: what [`faults`] has is shared by them and the nodes that they start.

pub mod faults;
pub mod shop;
pub mod teller;
