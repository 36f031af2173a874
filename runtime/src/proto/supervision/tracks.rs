//! The operations in progress, and the work that is queued behind them.
//!
//! A *track* is a serial queue: it handles work in order of arrival, as an OTP supervisor does for all its children.
//! Under `OneForAll` and `RestForOne`, all children share one track. Otherwise each child has its own track, so that a
//! slow child does not delay the others.
//!
//! A supervisor that waited for `init`, as in OTP, would hang with its child. The price of starting children in tasks is
//! that an unwanted child that hangs in `init` is killed only when `init` returns or times out.

use std::collections::VecDeque;
use std::time::Duration;

use super::children::ChildKey;
use super::rules::ChildRules;
use crate::ordered::OrdMap;
use crate::pid::AnyPid;

/// The most requests that may wait for children to start or stop. Further requests are refused with `Busy`. With a
/// longer queue, callers would time out long before their requests were served.
pub(super) const REQUESTS_WAITING_MAX: usize = 1024;

/// Identifies a request, so that its answer reaches the right caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId(pub(crate) u64);

/// What a supervisor is asked to do with a child.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Request {
    /// Add a child after the existing ones, and start it. The key must be a new one from `State::next_key`.
    Add(ChildKey, ChildRules),
    /// Stop a child, and do not start it again.
    Terminate(ChildSelector),
    /// Start a stopped child.
    StartAgain(String),
    /// Remove a stopped child.
    Delete(String),
}

/// Identifies the child that a request refers to.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ChildSelector {
    Id(String),
    Pid(AnyPid),
    /// A child that was found when the request arrived, and may get a new pid while the request waits.
    Found {
        key: ChildKey,
        /// How the caller has referred to the child.
        label: String,
    },
}

impl ChildSelector {
    /// The child's name in error messages.
    pub(super) fn label(&self) -> String {
        match self {
            Self::Id(label) | Self::Found { label, .. } => label.clone(),
            Self::Pid(pid) => pid.to_string(),
        }
    }
}

/// Identifies a track: `Some` for the track of one child, and `None` for the track that all children share.
pub(super) type TrackKey = Option<ChildKey>;

#[derive(Debug)]
pub(super) enum Work {
    /// This instance of the child has exited.
    Exited(ChildKey, AnyPid),
    /// A start failed during a restart.
    Retry(ChildKey),
    /// The delay of a restart has elapsed.
    Due(ChildKey, Duration),
    /// A child that waits for a place may find one.
    Place(ChildKey),
    /// This instance must leave its node.
    Move(ChildKey, AnyPid),
    /// The singleton has finished under another supervisor.
    Finish(ChildKey),
    /// The singleton runs again under another supervisor.
    Resume(ChildKey),
    Request(RequestId, Request),
}

/// The operation in progress on a track. It stops the children in `stops` in reverse order, and then starts those in
/// `starts` in order, one child at a time.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) purpose: Purpose,
    pub(super) stops: Vec<ChildKey>,
    pub(super) starts: VecDeque<ChildKey>,
    /// The child whose start began last. It has been removed from `starts`.
    pub(super) starting: Option<ChildKey>,
}

impl Operation {
    /// Creates an operation without stops or starts.
    pub(super) fn new(purpose: Purpose) -> Self {
        Self { purpose, stops: Vec::new(), starts: VecDeque::new(), starting: None }
    }

    /// Whether a child that this operation stops is started again, at once or after a delay.
    pub(super) fn restarts(&self, key: ChildKey) -> bool {
        // Keys increase in start order.
        matches!(self.purpose, Purpose::Delay(..)) || self.starts.binary_search(&key).is_ok()
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    /// Starts the supervisor's initial children.
    Init,
    Restart,
    /// Stops the rest of this child's restart group, and then schedules the whole group to start at the given time.
    Delay(ChildKey, Duration),
    Add(RequestId),
    StartAgain(RequestId),
    Terminate(RequestId),
}

impl Purpose {
    pub(super) fn request_id(self) -> Option<RequestId> {
        match self {
            Self::Add(request_id) | Self::StartAgain(request_id) | Self::Terminate(request_id) => {
                Some(request_id)
            }
            Self::Init | Self::Restart | Self::Delay(..) => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Track {
    pub(super) operation: Operation,
    /// The queued work, sorted by its sequence number.
    pub(super) waiting: VecDeque<Queued>,
}

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) sequence: u64,
    pub(super) work: Work,
}

/// The tracks that have an operation in progress.
#[derive(Debug)]
pub(super) struct Tracks {
    busy: OrdMap<TrackKey, Track>,
    last_sequence: u64,
    requests_waiting: usize,
    requests_max: usize,
}

impl Tracks {
    /// `requests_max` limits the number of waiting requests across all tracks.
    pub(super) fn new(requests_max: usize) -> Self {
        Self { busy: OrdMap::new(), last_sequence: 0, requests_waiting: 0, requests_max }
    }

    /// Returns the next sequence number. These numbers put queued work in chronological order.
    pub(super) fn next_sequence(&mut self) -> u64 {
        self.last_sequence += 1;
        self.last_sequence
    }

    pub(super) fn occupy(&mut self, track: TrackKey, operation: Operation) {
        self.busy.insert(track, Track { operation, waiting: VecDeque::new() });
    }

    pub(super) fn operation_mut(&mut self, track: TrackKey) -> Option<&mut Operation> {
        self.busy.get_mut(&track).map(|track| &mut track.operation)
    }

    pub(super) fn operation(&self, track: TrackKey) -> Option<&Operation> {
        self.busy.get(&track).map(|track| &track.operation)
    }

    pub(super) fn is_busy(&self, track: TrackKey) -> bool {
        self.busy.contains_key(&track)
    }

    /// Returns the operation in progress, if there is only one and no work waits for it.
    pub(super) fn only_remaining_operation(&self) -> Option<&Operation> {
        if self.busy.len() != 1 {
            return None;
        }

        let track = self.busy.values().next()?;
        if track.waiting.is_empty() { Some(&track.operation) } else { None }
    }

    pub(super) fn has_room(&self) -> bool {
        self.requests_waiting < self.requests_max
    }

    /// Queues work behind the operation in progress, in the order of its sequence number.
    pub(super) fn wait(&mut self, track: TrackKey, sequence: u64, work: Work) {
        let Some(track) = self.busy.get_mut(&track) else { return };
        if matches!(work, Work::Request(..)) {
            self.requests_waiting += 1;
        }

        let index = track.waiting.partition_point(|queued| queued.sequence < sequence);
        track.waiting.insert(index, Queued { sequence, work });
    }

    /// Frees a track, and returns its operation and its queued work.
    pub(super) fn clear(&mut self, track: TrackKey) -> Option<Track> {
        let track = self.busy.remove(&track)?;
        let requests =
            track.waiting.iter().filter(|queued| matches!(queued.work, Work::Request(..)));
        self.requests_waiting -= requests.count();
        Some(track)
    }

    pub(super) fn clear_all(&mut self) -> impl Iterator<Item = Track> {
        self.requests_waiting = 0;
        std::mem::take(&mut self.busy).into_values()
    }
}
