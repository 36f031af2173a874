//! Tables, locks, strong names and saved state, in virtual time.

mod alone;
mod bad_input;
mod busy_rows;
mod clearing;
mod disks;
mod guests;
mod indexes;
mod locks;
mod members;
mod prefixes;
mod refusals;
mod restarts;
mod row_operations;
mod saved;
mod saved_state;
mod slow_disks;
mod strong;
mod three;
mod values;
mod voters;
mod watches;
mod working;
