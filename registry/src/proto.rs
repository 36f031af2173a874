//! The state machines of the registries. They are pure, so they can be simulated completely.
//!
//! Both services publish facts about their node's actors through [`starlings_replication::internal::proto::facts`].

mod exited;
pub mod groups;
pub mod names;
#[cfg(test)]
mod tests;

use crate::key::Key;

/// The key of a fact: the serial of the actor that it is about, and the group or name.
pub type FactKey = (u64, Key);

/// Returns the range of the keys of all facts about one actor.
fn keys_of_actor(serial: u64) -> std::ops::Range<FactKey> {
    (serial, Key::least())..(serial.saturating_add(1), Key::least())
}
