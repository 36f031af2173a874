//! Which checkpoints an instance writes and removes.
//!
//! Each instance writes under the rank of its shard, so it never overwrites the checkpoint of another host. A new instance
//! writes the state from which it starts again under its own rank, and removes the others.
//!
//! Invariant: the other checkpoints of a run stay for as long as the roster refuses this one.

use starlings_runtime::internal::hosting::Encoded;

use super::ranking::Checkpoints;
use super::wire::Origin;
use crate::proto::side::Rank;

#[derive(Debug, Clone)]
pub(crate) struct Recording {
    origin: Origin,
    state: Option<Encoded>,
    /// Whether `state` waits for the next round.
    is_queued: bool,
    /// Whether the roster has refused the last write.
    is_refused: bool,
    /// Whether a host may lack `state`.
    is_ahead: bool,
    /// Whether `state` has changed during a fault, and the rank has yet to rise for that. It cannot while the shard is moving.
    needs_rise: bool,
}

impl Recording {
    /// Takes the state from which the instance starts, and whether a host may lack that.
    pub(crate) const fn new(origin: Origin, state: Option<Encoded>, is_ahead: bool) -> Self {
        Self { origin, state, is_queued: false, is_refused: false, is_ahead, needs_rise: false }
    }

    pub(crate) const fn origin(&self) -> Origin {
        self.origin
    }

    pub(crate) const fn set_rank(&mut self, rank: Rank) {
        self.origin.rank = rank;
    }

    pub(crate) const fn is_ahead(&self) -> bool {
        self.is_ahead || self.needs_rise
    }

    /// A round begins during a fault, and so misses the lost hosts. Returns whether the rank must rise.
    pub(crate) const fn ask_for_rise(&mut self) -> bool {
        self.needs_rise = self.is_ahead();
        self.needs_rise
    }

    pub(crate) const fn on_risen(&mut self) {
        self.needs_rise = false;
    }

    /// All connected hosts have what was written.
    pub(crate) const fn on_shared(&mut self) {
        self.is_ahead &= self.is_queued;
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.state.is_none()
    }

    /// Returns whether an earlier state was already waiting for the next round.
    pub(crate) fn record(&mut self, state: Encoded) -> bool {
        self.is_ahead |= self.state.as_ref() != Some(&state);
        self.state = Some(state);
        std::mem::replace(&mut self.is_queued, true)
    }

    /// The run is over, so nothing is left to write.
    pub(crate) fn clear(&mut self) {
        self.state = None;
    }

    /// Returns the state to write in a round.
    pub(crate) fn take_queued(&mut self) -> Option<Encoded> {
        if std::mem::take(&mut self.is_queued) { self.state.clone() } else { None }
    }

    /// Returns the state, unless the roster has it under this rank. The rival in an even split may have had that rank too.
    pub(crate) fn differing(&self, stored: &Checkpoints<'_>) -> Option<Encoded> {
        let own = stored.of_origin(self.origin).and_then(|stored| stored.state());
        if own == self.state { None } else { self.state.clone() }
    }

    /// Returns the state if the roster has nothing under this rank. The smaller side may have removed it.
    pub(crate) fn missing(&self, stored: &Checkpoints<'_>) -> Option<Encoded> {
        if stored.of_origin(self.origin).is_some() { None } else { self.state.clone() }
    }

    pub(crate) const fn on_written(&mut self, is_accepted: bool) {
        self.is_refused = !is_accepted;
    }

    /// Returns the ranks of the checkpoints to remove, so that the run has only this instance's, or none if it has none.
    pub(crate) fn replaced(&self, stored: &Checkpoints<'_>) -> Vec<Rank> {
        if self.is_refused {
            return Vec::new();
        }
        let others = stored.of_run(self.origin.run).filter(|other| other.origin != self.origin);
        others.map(|other| other.origin.rank).collect()
    }

    /// Whether the next instance would start from this instance's checkpoint, once the other hosts have that.
    pub(crate) fn counts(&self, stored: &Checkpoints<'_>) -> bool {
        !self.is_refused && stored.outranking(self.origin).is_none()
    }
}
