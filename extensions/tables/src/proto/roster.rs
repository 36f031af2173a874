//! The list of voters that `set_voters` has written to the log, and the lists that it replaces.
//!
//! The roster is an ordinary row. A node that was started with a replaced
//! list acts as if it had the roster's list. Any other list counts as it is, so a new list still takes effect through restarts.

use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use starlings_runtime::NodeId;

use super::row::Row;

/// The reserved table whose only row, with an empty key, is the [`Roster`].
pub const ROSTER: &str = "starlings.voters";

/// Most replaced lists that a roster remembers, because each hello carries them. The oldest one then counts as a new list.
const REPLACED_MAX: usize = 64;

/// The latest list that `set_voters` has set. Frozen: files and hellos have it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// How often the voters were set.
    pub(crate) serial: u64,
    /// In order.
    pub(super) voters: Vec<NodeId>,
    /// The hashes of the lists that it replaces, the latest first.
    replaced: Vec<u64>,
}

impl Roster {
    /// The roster in a row. It is empty if the voters were never set.
    #[must_use]
    pub fn read(row: Option<&Row>) -> Self {
        let roster = row.and_then(|row| postcard::take_from_bytes(row.value()).ok());
        roster.map(|(roster, _later)| roster).unwrap_or_default()
    }

    /// The roster that follows this one, and also replaces the lists that are in use.
    pub(super) fn next<'a>(
        &'a self,
        voters: &[NodeId],
        in_use: impl Iterator<Item = &'a [NodeId]>,
    ) -> Self {
        let lists = in_use.chain([&self.voters[..]]).filter(|list| !list.is_empty());
        let mut replaced = Vec::new();
        for hash in lists.map(hash_of).chain(self.replaced.iter().copied()) {
            if !replaced.contains(&hash) && replaced.len() < REPLACED_MAX {
                replaced.push(hash);
            }
        }
        let serial = self.serial.saturating_add(1);
        Self { serial, voters: voters.to_vec(), replaced }
    }

    pub(super) fn replaces(&self, list: &[NodeId]) -> bool {
        !self.replaced.is_empty() && self.replaced.contains(&hash_of(list))
    }

    /// The list that applies to a node that has this one.
    pub(super) fn resolve<'a>(&'a self, list: &'a [NodeId]) -> &'a [NodeId] {
        if *list != self.voters && self.replaces(list) { &self.voters } else { list }
    }
}

fn hash_of(list: &[NodeId]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(&batch::encode(&list))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(number: usize) -> Vec<NodeId> {
        vec![format!("n{number}@h").parse().unwrap()]
    }

    #[test]
    fn a_roster_has_its_bytes() {
        let roster = Roster { serial: 2, voters: list(0), replaced: vec![3] };
        assert_eq!(batch::encode(&roster), b"\x02\x01\x04n0@h\x01\x03");
        assert_eq!(hash_of(&list(0)), xxhash_rust::xxh3::xxh3_64(b"\x01\x04n0@h"));
    }

    #[test]
    fn the_oldest_list_is_forgotten_unless_it_is_in_use() {
        let (in_use, mut roster) = (list(0), Roster::default());
        for number in 1..=2 * REPLACED_MAX {
            roster = roster.next(&list(number), [&in_use[..]].into_iter());
        }
        assert_eq!(roster.replaced.len(), REPLACED_MAX);
        assert_eq!(roster.resolve(&in_use), list(2 * REPLACED_MAX));
        assert_eq!(roster.resolve(&list(1)), list(1));
    }
}
