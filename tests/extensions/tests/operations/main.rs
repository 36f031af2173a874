//! Planned stops, reports, warnings and the runner, on nodes that have the optional parts too, in virtual time.

mod causes;
mod continuations;
mod cooperative;
mod diagnosed;
mod problems;
mod public_traits;
mod reports;
mod runner;
mod serving;
mod stopping;
mod waits;
mod warnings;
