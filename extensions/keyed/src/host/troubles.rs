//! Counts the failures of one keyed actor type on this node, and logs each sort at most once every 10 s.

use std::fmt::Display;

use starlings_registry::Key;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{LogRate, NodeForServices, Problem};
use starlings_runtime::{Escaped, Node};
use tracing::field::display;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    FailedStart,
    DroppedValue,
    NoRoom,
    Overrun,
    Crash,
    Kill,
    Skew,
    KeepsFailing,
    OwnShutdown,
}

#[derive(Debug)]
pub(super) struct Troubles {
    kind: Key,
    totals: OrdMap<Trouble, u64>,
}

impl Trouble {
    /// Returns `None` for a crash, which the runtime logs and records.
    const fn description(self) -> Option<&'static str> {
        let description = match self {
            Self::FailedStart => "a keyed actor did not start",
            Self::DroppedValue => {
                "dropped the handoff state of passivated keyed actors: they will restart without that state"
            }
            Self::NoRoom => "cannot start a keyed actor: this node has reached `max_actors`",
            // No message is lost, because the next instance gets the rest. `Keyed::shutdown` allows more time.
            Self::Overrun => "a keyed actor did not stop in time",
            Self::Crash => return None,
            // Its state was not handed off. `Keyed::shutdown` and `shutdown_within` allow more time.
            Self::Kill => "killed a keyed actor that did not stop",
            Self::KeepsFailing => {
                "a resident keeps failing; if the cause is this node, move its residents with `evacuate_keys`"
            }
            Self::OwnShutdown => "a resident has exited with `Shutdown`, and so is restarted",
            Self::Skew => {
                "nearly all keys of a keyed actor type are in one shard, and so on one node"
            }
        };
        Some(description)
    }

    /// The label under which the report `problems` lists this failure. The runtime already records crashes, and an
    /// overrun, a skew or a restart after `Shutdown` loses nothing.
    const fn problem_kind(self) -> Option<&'static str> {
        match self {
            Self::FailedStart => Some("KeyedNotStarted"),
            Self::DroppedValue => Some("KeyedStateDropped"),
            Self::NoRoom => Some("KeyedFull"),
            Self::Kill => Some("KeyedKilled"),
            Self::KeepsFailing => Some("ResidentKeepsFailing"),
            Self::Overrun | Self::Crash | Self::Skew | Self::OwnShutdown => None,
        }
    }
}

impl Troubles {
    pub(super) fn new(kind: Key) -> Self {
        Self { kind, totals: OrdMap::new() }
    }

    pub(super) fn count(&self, trouble: Trouble) -> u64 {
        self.totals.get(&trouble).copied().unwrap_or(0)
    }

    pub(super) fn note(
        &mut self,
        trouble: Trouble,
        count: usize,
        (key, why): (Option<&str>, &dyn Display),
        node: &Node,
    ) {
        if count == 0 {
            return;
        }
        let total = self.totals.entry(trouble).or_default();
        *total += count as u64;

        let Some(what) = trouble.description() else { return };
        if let Some(kind) = trouble.problem_kind() {
            let cause = key.map_or_else(|| why.to_string(), |key| format!("key {key}: {why}"));
            let problem = Problem::error(kind, self.kind.as_str(), &cause).described(what);
            node.report_problem(problem.times(count as u64));
        }

        let Some(line) = node.admit_log_line(LogRate::INCIDENT, what, self.kind.as_str()) else {
            return;
        };
        let key = key.map(|key| display(Escaped(key)));
        tracing::warn!(node = %node.name(), kind = %Escaped(&self.kind), key, %why, total = *total, omitted = line.omitted, "{what}");
    }
}
