//! Writes the checkpoints of one instance, as its [`Recording`] decides. The actor, its host and the rounds share it.
//!
//! Each checkpoint is also the value that the instance hands on, so a planned move does not depend on the roster being as
//! fast as the shard.
//!
//! The kind declares the checkpoint's type, so that the host can refuse to start a resident whose checkpoint it cannot
//! decode. Otherwise `init` might replace that checkpoint with a fresh state.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::internal::hosting::{Encoded, Handoff};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;

use super::roster::{Entries, Roster};
use super::rounds::{Round, Rounds};
use crate::checkpoint::StateType;
use crate::proto::Shard;
use crate::proto::resident::{Beginning, Checkpoints, Origin, Recording};
use crate::proto::side::Rank;

/// A kind and an id, as `Cx::lasting_name` returns them.
type Name = (Arc<str>, Arc<str>);

/// The recorders of a node's instances that have begun `init`. A key has at most one such instance on a node.
#[derive(Default)]
pub(crate) struct Recorders(Mutex<OrdMap<Name, Arc<Recorder>>>);

/// The instance whose checkpoints a recorder writes.
pub(super) struct Author {
    pub(super) kind: Arc<str>,
    pub(super) key: Arc<str>,
    pub(super) shard: Shard,
    pub(super) handoff: Arc<Handoff>,
}

pub(crate) struct Recorder {
    author: Author,
    state_type: StateType,
    rounds: Arc<Rounds>,
    /// It stays locked during a write, so that an older state cannot overwrite a newer one.
    recording: Mutex<Recording>,
}

/// What the author of a checkpoint needs to wait for it.
pub(crate) struct Receipt {
    recorder: Arc<Recorder>,
    round: Round,
}

impl Recorders {
    pub(crate) fn of(node: &Node) -> Arc<Self> {
        node.extension::<Self>(Self::default)
    }

    pub(crate) fn get(&self, name: &Name) -> Option<Arc<Recorder>> {
        self.0.lock().get(name).cloned()
    }
}

impl Recorder {
    /// The state from which the instance starts becomes the only checkpoint of its run.
    pub(super) fn open(
        author: Author,
        beginning: &Beginning,
        state_type: StateType,
        rounds: Arc<Rounds>,
    ) -> Arc<Self> {
        let Beginning { origin, ref first_checkpoint, is_ahead, .. } = *beginning;
        let recording = Mutex::new(Recording::new(origin, first_checkpoint.clone(), is_ahead));
        let recorder = Arc::new(Self { author, state_type, rounds, recording });
        let recorders = Recorders::of(recorder.roster().node());
        recorders.0.lock().insert(recorder.name(), Arc::clone(&recorder));

        if let Some(state) = first_checkpoint.clone() {
            recorder.author.handoff.leave_checkpoint(state);
            recorder.restore();
            recorder.replace(&recorder.stored().read());
        }
        if is_ahead {
            // The round finds out whether all hosts have the state.
            recorder.rounds.join(&recorder);
        }
        recorder
    }

    /// The instance has exited. Its last checkpoint is written at once, so that it cannot overwrite that of its successor.
    pub(super) fn close(&self, has_run_ended: bool) {
        Recorders::of(self.roster().node()).0.lock().remove(&self.name());
        if has_run_ended {
            self.recording.lock().clear();
            self.roster().remove_checkpoint(&self.author.key, self.origin().rank);
        } else {
            self.write_queued();
        }
    }

    pub(crate) const fn state_type(&self) -> &StateType {
        &self.state_type
    }

    pub(super) fn is_empty(&self) -> bool {
        self.recording.lock().is_empty()
    }

    pub(crate) fn record(self: Arc<Self>, state: Encoded) -> Receipt {
        self.author.handoff.leave_checkpoint(state.clone());
        let was_queued = self.recording.lock().record(state);
        let round = if was_queued { self.rounds.next() } else { self.rounds.join(&self) };
        Receipt { recorder: self, round }
    }

    pub(super) fn key(&self) -> Arc<str> {
        Arc::clone(&self.author.key)
    }

    /// Whether a host may lack the checkpoint.
    pub(super) fn is_ahead(&self) -> bool {
        self.recording.lock().is_ahead()
    }

    /// Returns whether the rank must rise.
    pub(super) fn ask_for_rise(&self) -> bool {
        self.recording.lock().ask_for_rise()
    }

    pub(super) fn on_risen(&self) {
        self.recording.lock().on_risen();
    }

    pub(super) fn on_shared(&self) {
        self.recording.lock().on_shared();
    }

    pub(super) fn set_rank(&self, rank: Rank) {
        self.recording.lock().set_rank(rank);
        self.prevail();
    }

    pub(super) fn write_queued(&self) {
        self.write(&mut self.recording.lock(), Recording::take_queued);
    }

    pub(super) fn restore(&self) {
        self.write(&mut self.recording.lock(), |own| own.differing(&self.stored().read()));
    }

    /// Makes this instance's checkpoint the only one, unless one that outranks it has just arrived.
    pub(super) fn prevail(&self) {
        let entries = self.stored();
        let stored = entries.read();
        if stored.outranking(self.origin()).is_none() {
            self.replace(&stored);
        }
    }

    fn replace(&self, stored: &Checkpoints<'_>) {
        let mut recording = self.recording.lock();
        self.write(&mut recording, |own| own.missing(stored));
        for rank in recording.replaced(stored) {
            self.roster().remove_checkpoint(&self.author.key, rank);
        }
    }

    fn write(&self, own: &mut Recording, choose: impl FnOnce(&mut Recording) -> Option<Encoded>) {
        if let Some(state) = choose(own) {
            own.on_written(self.roster().put_checkpoint(&self.author.key, own.origin(), &state));
        }
    }

    fn origin(&self) -> Origin {
        self.recording.lock().origin()
    }

    fn stored(&self) -> Entries {
        self.roster().checkpoints(&self.author.key)
    }

    fn roster(&self) -> &Roster {
        self.rounds.roster()
    }

    fn name(&self) -> Name {
        (Arc::clone(&self.author.kind), Arc::clone(&self.author.key))
    }
}

impl Receipt {
    /// Returns whether the checkpoint is confirmed.
    pub(crate) async fn await_confirmation(self) -> bool {
        let Self { recorder, round } = self;
        recorder.rounds.has_succeeded(round).await
            && !recorder.roster().has_lost(recorder.author.shard)
            && recorder.recording.lock().counts(&recorder.stored().read())
    }
}
