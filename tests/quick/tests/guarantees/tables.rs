//! Tables, locks and strong names on three voters.

mod disks;
mod locks;
mod refusals;
mod strong;
mod three;
