//! The tables: their rows, voters and restarts.

mod alone;
mod bad_input;
mod busy_rows;
mod clearing;
mod guests;
mod indexes;
mod members;
mod prefixes;
mod restarts;
mod row_operations;
mod saved;
mod slow_disks;
mod values;
mod voters;
mod watches;
mod working;
