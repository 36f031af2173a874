//! Conservation of messages: while no node or connection is lost, each message is handled once and in order, or is
//! refused, or its loss is reported once.
//!
//! A case sends every kind of message to one [`Address`], from each node that can use that address, while the actor
//! goes through an [`Event`] under some [`Pressure`]. The senders and the actor write to a ledger, which `verdict` judges.
//! The pressure changes with the seed, so three consecutive seeds cover all combinations.
//!
//! To add an address or an event, add its variant, and say in `verdict` which errors and losses it permits.
//! The core's tests run [`Address::CORE`], and those of the optional parts [`Address::Key`], which needs the feature `keyed`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod addresses;
mod case;
mod events;
mod interface;
mod keys;
mod ledger;
pub mod parity;
mod pressure;
mod random;
mod runs;
mod senders;
mod verdict;
mod worker;

pub use addresses::Address;
pub use case::{Clock, Nodes, Step, within};
pub use events::{BEYOND_EXPIRY, Event};
pub use pressure::Pressure;
pub use random::Random;
pub use runs::{run_all_over_tcp, simulate, start_over_tcp};
