//! Actors that save their state, and their successors.

mod actor_transactions;
mod bursts;
mod faults;
mod journal;
mod ledger;
mod persist;
mod saved_states;
mod takeover;
mod writer;
