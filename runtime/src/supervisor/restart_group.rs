//! Tells a drain which singletons have siblings that restart with them.
//!
//! Those siblings run only while their supervisor runs the singleton, so they may hold its pid.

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
