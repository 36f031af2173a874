//! The record of a trace: the inputs in order, and the supervisor's actions.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use super::super::super::ExitCause;
use crate::reason::ExitReason;

/// A `Name` identifies a child in a trace, and an `Attempt` one of its instances. Attempts are numbered from 1.
pub(super) type Name = u64;
pub(super) type Attempt = u32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Up,
    Ignored,
    Failed,
    /// The start failed because the child's node was lost.
    Lost,
    /// The start failed because another actor has the child's cluster name.
    Taken,
}

/// An input of a supervisor.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Message {
    Exit(Name, Attempt, ExitReason),
    Asked(u64, Asked),
    /// The clock has advanced to this time. This is not a real message.
    Clock(Duration),
    /// A delay may have elapsed.
    Elapsed,
    End,
    /// Used only inside the models: a failed start must be retried.
    TryAgain(Name),
    /// Used only inside the models: a delay has elapsed.
    Due(Name, Duration),
}

impl Message {
    pub(super) fn is_asked(&self) -> bool {
        matches!(self, Self::Asked(..))
    }

    /// Whether this is the exit of the given instance.
    pub(super) fn is_exit_of(&self, name: Name, attempt: Attempt) -> bool {
        matches!(self, Self::Exit(of, number, _) if (*of, *number) == (name, attempt))
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Asked {
    Add(Name),
    Terminate(Name),
    /// Terminates a child by the pid of this instance.
    TerminatePid(Name, Attempt),
    StartAgain(Name),
    Delete(Name),
}

impl Asked {
    pub(super) fn name(self) -> Name {
        match self {
            Self::Add(name)
            | Self::Terminate(name)
            | Self::TerminatePid(name, _)
            | Self::StartAgain(name)
            | Self::Delete(name) => name,
        }
    }
}

/// An answer, without its text or pid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answered {
    Started,
    Ignored,
    Failed,
    Done,
    AlreadyPresent,
    NotFound,
    Running,
    Restarting,
    BadSpec,
    MaxChildren,
    Dynamic,
    Busy,
    Ending,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Entry {
    Arrived(Message),
    Started(Name, Attempt, Outcome),
    Stopped(Name, Attempt),
}

/// The entries of a trace in order; each is read once.
#[derive(Debug, Clone, Default)]
pub(super) struct Log(VecDeque<Entry>);

impl Log {
    pub(super) fn note(&mut self, entry: Entry) {
        self.0.push_back(entry);
    }

    pub(super) fn steps(&self) -> u64 {
        self.0.len() as u64
    }

    pub(super) fn next(&mut self) -> Option<Entry> {
        self.0.pop_front()
    }

    /// The ids of all requests.
    pub(super) fn requests(&self) -> impl Iterator<Item = u64> {
        self.0.iter().filter_map(|entry| match entry {
            Entry::Arrived(Message::Asked(request, _)) => Some(*request),
            Entry::Arrived(_) | Entry::Started(..) | Entry::Stopped(..) => None,
        })
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|entry| writeln!(f, "{entry:?}"))
    }
}

/// What a supervisor did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Op {
    Start(Name, Attempt),
    /// A start in progress is cancelled.
    Cancel(Name, Attempt),
    Stop(Name, Attempt),
}

/// The state of a child at the end of a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FinalState {
    Up(Attempt),
    Waiting(Duration),
    Stopped,
}

/// The outcome of a trace.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Report {
    pub(super) ops: Vec<Op>,
    pub(super) answers: BTreeMap<u64, Answered>,
    pub(super) children: Vec<(Name, FinalState)>,
    pub(super) ended: Option<ExitCause>,
}

/// A model's outcome, its number of restarts, and how many of them were exempt from the intensity.
pub(super) struct History {
    pub(super) report: Report,
    pub(super) restarts: u64,
    pub(super) pending: u64,
    pub(super) standby: u64,
    /// How the trace differs from the model, if it does.
    pub(super) differs: Option<String>,
}

/// Why a model stops: the supervisor exits, or the trace differs from the model.
pub(super) enum Stop {
    For(ExitCause),
    Differs(String),
}

pub(super) type Go = Result<(), Stop>;
