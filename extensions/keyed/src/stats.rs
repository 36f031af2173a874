//! The statistics of a host, and the form in which it sends them.

/// Statistics of one keyed actor type (kind) on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
}

/// All that a host counts. [`HostStats`] has the counts that hosts of every release send.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stats {
    pub(crate) actors: u64,
    pub(crate) values: u64,
    pub(crate) value_bytes: u64,
    pub(crate) failed_starts: u64,
    pub(crate) dropped_values: u64,
    pub(crate) refused: u64,
    pub(crate) overruns: u64,
    pub(crate) crashes: u64,
    /// The actors that the host has killed because they did not stop.
    pub(crate) kills: u64,
    /// How often one shard was found to have nearly all actors.
    pub(crate) skews: u64,
    /// The instances that the host has created, including those whose `init` failed.
    pub(crate) starts: u64,
    pub(crate) passivations: u64,
    /// The shards that the host has drained and given up.
    pub(crate) moves: u64,
}

impl Stats {
    /// Returns a list, because a list can grow without changing the schema of the call that returns it.
    pub(crate) fn encode(mut self) -> Vec<u64> {
        self.in_wire_order().map(|count| *count).into()
    }

    /// Counts that an earlier release does not send are 0, and those that a later release adds are ignored.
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

    pub(crate) const fn to_host_stats(self) -> HostStats {
        HostStats {
            actors: self.actors,
            values: self.values,
            value_bytes: self.value_bytes,
            failed_starts: self.failed_starts,
            dropped_values: self.dropped_values,
            refused: self.refused,
            overruns: self.overruns,
            crashes: self.crashes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_keep_their_positions_and_lists_of_other_lengths_are_read() {
        let stats = Stats {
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
        assert_eq!(Stats::decode(&Vec::from_iter(1..=20)), stats);
        assert_eq!(Stats::decode(&[1, 2]), Stats { actors: 1, values: 2, ..Stats::default() });
    }
}
