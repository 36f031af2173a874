//! Tables, locks and strong names on three voters.

mod disks;
mod locks;
mod strong;
mod three;
