//! The statistics of a host, and the form in which it sends them.

/// Statistics of one keyed actor type (kind) on one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostStats {
    /// The number of actors, including those that are starting or stopping, and keys whose actor has just failed to start.
    pub actors: u64,
    /// The number of handoff values (`hand_on`) that are stored for keys without a running actor.
    pub values: u64,
    /// The total size of those handoff values, in bytes.
    pub value_bytes: u64,
    /// The number of failed starts since the kind was declared.
    pub failed_starts: u64,
    /// The number of handoff values dropped because of `max_idle_bytes` since the kind was declared.
    pub dropped_values: u64,
    /// The number of starts refused because of `max_actors` since the kind was declared.
    pub refused: u64,
    /// The number of actors that did not exit within their `shutdown` time since the kind was declared.
    pub overruns: u64,
    /// The number of actors that exited with an error or a panic since the kind was declared.
    pub crashes: u64,
    /// The number of actors that were killed because they did not stop, since the kind was declared.
    pub kills: u64,
    /// How often one shard was found to have nearly all actors, since the kind was declared.
    pub skews: u64,
    /// The number of instances that were created since the kind was declared, including those whose `init` failed.
    pub starts: u64,
    /// The number of actors that were passivated since the kind was declared.
    pub passivations: u64,
    /// The number of shards that the node has drained and given up since the kind was declared.
    pub moves: u64,
}

impl HostStats {
    /// Returns a list, because a list can grow without changing the schema of the call that returns it.
    pub(crate) fn encode(mut self) -> Vec<u64> {
        self.in_wire_order().map(|count| *count).into()
    }

    /// Counts that a host does not send are 0, and those that a later release adds are ignored.
    pub(crate) fn decode(counts: &[u64]) -> Self {
        let mut stats = Self::default();
        for (field, count) in stats.in_wire_order().into_iter().zip(counts) {
            *field = *count;
        }
        stats
    }

    /// The order is frozen: add new counts at the end.
    const fn in_wire_order(&mut self) -> [&mut u64; 13] {
        [
            &mut self.actors,
            &mut self.values,
            &mut self.value_bytes,
            &mut self.failed_starts,
            &mut self.dropped_values,
            &mut self.refused,
            &mut self.overruns,
            &mut self.crashes,
            &mut self.kills,
            &mut self.skews,
            &mut self.starts,
            &mut self.passivations,
            &mut self.moves,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_keep_their_positions_and_lists_of_other_lengths_are_read() {
        let stats = HostStats {
            actors: 1,
            values: 2,
            value_bytes: 3,
            failed_starts: 4,
            dropped_values: 5,
            refused: 6,
            overruns: 7,
            crashes: 8,
            kills: 9,
            skews: 10,
            starts: 11,
            passivations: 12,
            moves: 13,
        };
        assert_eq!(stats.encode(), Vec::from_iter(1..=13));
        assert_eq!(HostStats::decode(&Vec::from_iter(1..=20)), stats);
        assert_eq!(
            HostStats::decode(&[1, 2]),
            HostStats { actors: 1, values: 2, ..HostStats::default() }
        );
    }
}
