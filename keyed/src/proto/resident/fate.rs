//! Whether a resident whose instance is in `terminate` ends for good.
//!
//! Invariant: at most one instance of a run is told that it ends. An end that this host has only foreseen could be undone by a
//! new host, a panic in `terminate` or the loss of this node. So the host first makes the end true, by writing a finish, and
//! answers when most hosts have that. An end that another host has written is that host's to tell.

use super::{Origin, ShardResidents, View};

/// What becomes of a resident whose instance is exiting. [`resident_fate`](crate::ResidentContext::resident_fate) returns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResidentFate {
    /// The resident has finished or was stopped, or its last host is shutting down. No other instance follows, and no other
    /// instance gets this answer.
    Ends,
    /// The resident starts again, here or on another node: it moves, has crashed, or was passivated.
    Continues,
    /// Another instance may continue the resident, or may have been told that it ends.
    Unknown,
}

/// What the host knows of an instance that asks for its fate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Departure {
    pub(crate) instance: u64,
    /// Whether its exit counts as a normal one.
    pub(crate) is_finishing: bool,
    /// Whether it has lost a conflict, or may lose one.
    pub(crate) is_contested: bool,
    /// Whether the kind has a host on another node that is not shutting down. An evacuated host counts, since it takes shards
    /// again when it is the last one.
    pub(crate) has_other_hosts: bool,
    /// Whether a lost host may return.
    pub(crate) has_lost_hosts: bool,
    pub(crate) is_node_leaving: bool,
    /// Set when the question follows [`FateVerdict::Confirm`]: whether most hosts have the end.
    pub(crate) is_confirmed: Option<bool>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FateVerdict {
    Answer(ResidentFate),
    /// Write the finish, if there is one, wait for the other hosts, and ask again.
    Confirm {
        finish: Option<Origin>,
    },
}

impl ShardResidents {
    /// This host has accepted a `stop` for the run of an id's current instance.
    pub(crate) fn on_stopped(&mut self, view: &View<'_>) {
        if let Some(tenure) = view.current.and_then(|instance| self.tenures.get_mut(&instance)) {
            tenure.ends_here = true;
        }
    }

    pub(crate) fn on_fate_asked(&mut self, view: &View<'_>, departure: Departure) -> FateVerdict {
        let unknown = FateVerdict::Answer(ResidentFate::Unknown);
        let run = self.run(view);
        let Some(tenure) = self.tenures.get_mut(&departure.instance) else { return unknown };
        let Some(origin) = tenure.origin else { return unknown };

        let is_over = run != Some(origin.run);
        let is_last_host = !view.is_open && !departure.has_other_hosts;
        if !(is_over || tenure.ends_here || departure.is_finishing || is_last_host) {
            return FateVerdict::Answer(ResidentFate::Continues);
        }

        // Either another host has ended the run, or one has overruled this host's finish.
        let is_decided_elsewhere = is_over != tenure.ends_here;
        // A supervisor may start the last host again, and that may find the roster.
        let may_be_hosted_again = !is_over && !departure.is_finishing && !departure.is_node_leaving;
        let may_lose = departure.is_contested || view.checkpoints.outranking(origin).is_some();
        // The end vanishes with the last host, so a lost host would never learn of it.
        let may_be_forgotten = is_last_host && departure.has_lost_hosts;
        if is_decided_elsewhere || may_be_hosted_again || may_lose || may_be_forgotten {
            return unknown;
        }

        match departure.is_confirmed {
            Some(true) => FateVerdict::Answer(ResidentFate::Ends),
            Some(false) => unknown,
            None => {
                tenure.ends_here = true;
                FateVerdict::Confirm { finish: if is_over { None } else { Some(origin) } }
            }
        }
    }
}
