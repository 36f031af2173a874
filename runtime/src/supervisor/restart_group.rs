//! Tells a drain which singletons have siblings that restart with them.
//!
//! Those siblings run only on the singleton's node, and may hold its pid. If the singleton moved ahead of them, their calls
//! would fail, and they would run on two nodes. Stopping them first would fail the calls that it passes on to them. So it
//! does not move: it refuses calls together with the other actors, and stops in its turn.

use super::Supervisor;
use crate::proto::supervision::Strategy;

/// Which children of a supervisor have siblings that restart with them.
#[derive(Debug, Default)]
pub(super) enum RestartGroup {
    #[default]
    None,
    All,
    /// All but the last, which has this cluster name.
    AllBut(String),
}

impl RestartGroup {
    /// Whether any sibling restarts with the child that has this cluster name.
    pub(super) fn has_dependants(&self, singleton: &str) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::AllBut(last) => last != singleton,
        }
    }
}

impl Supervisor {
    /// Called when a child has been added or removed.
    pub(super) fn publish_restart_group(&self) {
        let group = match self.rules.strategy {
            Strategy::OneForOne | Strategy::Dynamic => return,
            Strategy::OneForAll | Strategy::RestForOne if self.records.len() < 2 => {
                RestartGroup::None
            }
            Strategy::OneForAll => RestartGroup::All,
            Strategy::RestForOne => {
                let last = self.records.last_key_value();
                let name = last.and_then(|(key, _)| self.cluster_name_of(*key));
                name.map_or(RestartGroup::All, RestartGroup::AllBut)
            }
        };
        *self.branch.restart_group.lock() = group;
    }
}
