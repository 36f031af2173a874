//! The host of a kind on one node: the actor that runs the actors of the slots that this node has.
//!
//! It obeys the [`Order`]s of [`proto`](crate::proto), and answers callers that ask for the pid of a key. `lives`
//! starts and ends single actors, `sweeping` ends idle ones, `moving` packs and unpacks slots, and `table` has the state
//! of the keys.
//!
//! A host that is asked to stop first closes its slots, and serves on meanwhile. If it ends in any other way, its
//! actors are killed, and what they have handed on by then is left for other nodes.

mod lives;
mod moving;
mod sweeping;
mod table;
mod troubles;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_cache::{Cache, CacheChanged, CacheLagged, Confirm, OpenCaches, Snapshot};
use starlings_registry::Key;
use starlings_replication::proto::batch::encode;
use starlings_runtime::{
    AnyPid, Cx, ExitReason, Plain, Reply, Result, SpawnError, TaskDone, TaskRef, actor,
};

use crate::error::KeyedError;
use crate::proto::{Order, Slot, kind_of, slot_of};
use crate::service::{self, Keying};
use crate::spec::Rules;
use lives::{Ended, Overrun, Pause, Resident};
use moving::Overdue;
use sweeping::Sweep;
use table::{Stage, Table};
use troubles::{Trouble, Troubles};

/// How long `keep` and `release` wait for a second node. 4 s: less than a call waits.
const CONFIRM_MAX: Duration = Duration::from_secs(4);

/// The answer to a question for a pid. Its fields are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) serial: u64,
    /// For how long after the question the pid may be used.
    pub(crate) lease_ms: u32,
}

/// Why a host does not do what it is asked for. Its variants are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The slot is not open here, or the actor starts or ends.
    Later,
    Full,
    Start(Failure),
    Unconfirmed,
}

/// Why an actor did not start. Not the error itself: that may get variants, and the schema of a call may not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    encoded: Vec<u8>,
    text: String,
}

impl Failure {
    fn new(error: &SpawnError) -> Self {
        Self { encoded: encode(error), text: error.to_string() }
    }

    pub(crate) fn into_error(self) -> SpawnError {
        let in_words = |_| SpawnError::InitFailed(ExitReason::error(&self.text));
        postcard::from_bytes(&self.encoded).unwrap_or_else(in_words)
    }
}

pub(crate) struct Host {
    kind: Key,
    rules: Rules,
    service: Keying,
    table: Table,
    /// Has the kept keys of the kind.
    kept: Cache,
    /// The keys whose actors start.
    starts: BTreeMap<TaskRef, Arc<str>>,
    troubles: Troubles,
    /// Why it stops, once it was asked to.
    stops: Option<ExitReason>,
    /// Whether it has slots to give up when it ends.
    is_candidate: bool,
}

/// The host is asked to stop.
#[derive(Debug)]
struct Stop(ExitReason);

#[actor(name = "starlings.keyed", spawnable = false, capacity = 65_536, overflow = Wait, crate = starlings_runtime)]
impl Host {
    async fn init(rules: Rules, cx: &mut Cx<Self>) -> Result<Self> {
        let refused = |why: &dyn std::fmt::Display| {
            ExitReason::error(format_args!(
                "cannot start the keyed actor type \"{}\": {why}",
                Plain(&rules.kind)
            ))
        };
        let kind = kind_of(&rules.kind).ok_or_else(|| refused(&KeyedError::BadKind))?;
        rules.fault().map_or(Ok(()), |fault| Err(refused(&fault)))?;
        let (node, me) = (cx.node().clone(), AnyPid::from(cx.pid()));
        let kept = node.open_cache(&format!("starlings.kept/{kind}")).await?;
        let (_, keys) = kept.watch("", &me)?;
        let service = service::of(&node);
        let declared = (&kind, rules.shape.clone());
        let declared =
            service.apply(|state, now, outbox| state.declare(now, declared, &me, outbox));
        declared.map_err(|error| refused(&error))?;
        Sweep::begin(rules.idle, cx);
        let (table, troubles) = (Table::new(rules.shape.slots), Troubles::new(kind.clone()));
        let (starts, stops) = (BTreeMap::new(), None);
        let mut host =
            Self { kind, rules, service, table, kept, starts, troubles, stops, is_candidate: true };
        host.set_kept(&keys, cx);
        cx.node().at_stop(cx.pid().any(), move |reason| _ = node.notify(&me, Stop(reason.clone())));
        Ok(host)
    }

    /// Gives the pid of a key, whose actor is started if need be.
    #[call]
    fn find(&mut self, key: String, reply: Reply<Result<Found, Refusal>>, cx: &mut Cx<Self>) {
        match self.open_slot_of(&key) {
            Some(slot) => self.find_in(slot, &key, Some(reply), cx),
            None => reply.send(Err(Refusal::Later)),
        }
    }

    /// Has the actor of a key always run, or not any more.
    #[call]
    fn keep(
        &mut self,
        key: String,
        keeps: bool,
        reply: Reply<Result<(), Refusal>>,
        cx: &mut Cx<Self>,
    ) {
        let Some(slot) = self.open_slot_of(&key) else { return reply.send(Err(Refusal::Later)) };
        let has_room = self.has_room() || self.table.life(slot, &key).is_some();
        if !keeps {
            self.kept.remove(&key);
        } else if !has_room || self.kept.put(&key, &()).is_err() {
            return reply.send(Err(Refusal::Full));
        }
        self.note_kept(&key, keeps, cx);
        let nodes = self.service.read(|state| state.hosts(&self.kind).len()).min(2);
        let kept = self.kept.clone();
        cx.task(async move {
            let confirmed = kept.confirm(Confirm::Nodes(nodes), CONFIRM_MAX).await;
            reply.send(confirmed.map_err(|_| Refusal::Unconfirmed));
        });
    }

    /// Evens out at once.
    #[call]
    fn spread(&self) {
        self.service.apply(|state, now, outbox| state.spread(now, &self.kind, outbox));
    }

    /// The fields of [`HostStats`](crate::HostStats), in their order. Later builds add to them.
    #[call]
    fn counts(&self) -> Vec<u64> {
        self.table
            .counts()
            .map(|count| count as u64)
            .into_iter()
            .chain(self.troubles.counts())
            .collect()
    }

    #[info]
    fn ordered(&mut self, order: Order, cx: &mut Cx<Self>) {
        match order {
            Order::Open(slot) => {
                self.table.set_stage(slot, Stage::Open);
                self.unpack(slot, cx);
                self.table.kept(slot).iter().for_each(|key| self.find_in(slot, key, None, cx));
            }
            Order::Take(slot) => self.unpack(slot, cx),
            Order::Shut(slot) => self.table.set_stage(slot, Stage::Shut),
            Order::Drain(slot) => self.drain(slot, cx),
            Order::End => {
                self.is_candidate = false;
                self.end_if_done(cx);
            }
        }
    }

    #[info]
    fn overdue(&mut self, overdue: Overdue) {
        self.release(overdue.0);
    }

    #[info]
    fn started(&mut self, done: TaskDone<Result<Resident, SpawnError>>, cx: &mut Cx<Self>) {
        let outcome = done.result.unwrap_or_else(|panic| Err(SpawnError::InitFailed(panic)));
        if let Some(key) = self.starts.remove(&done.task) {
            self.on_started(key, outcome, cx);
        }
    }

    #[info]
    fn ended(&mut self, ended: Ended, cx: &mut Cx<Self>) {
        let Ended(key, reason) = ended;
        if let Some(reason @ (ExitReason::Error(_) | ExitReason::Panic(_))) = reason {
            self.troubles.note(Trouble::Crash, 1, (Some(&key), &reason), cx.node());
        }
        self.on_ended(&key, cx);
    }

    #[info]
    fn overran(&mut self, overrun: Overrun, cx: &mut Cx<Self>) {
        let why = "the actor's remaining messages are dropped, and the actor will be killed unless it stops within one more `shutdown` period: raise `shutdown` if the actor needs more time";
        self.troubles.note(Trouble::Overrun, 1, (Some(&overrun.0), &why), cx.node());
    }

    #[info]
    fn paused(&mut self, pause: Pause, cx: &mut Cx<Self>) {
        self.on_paused(&pause.0, cx);
    }

    #[info]
    fn swept(&mut self, sweep: Sweep, cx: &mut Cx<Self>) {
        self.sweep(&sweep, cx);
    }

    #[info]
    fn kept_changed(&mut self, changed: CacheChanged, cx: &mut Cx<Self>) {
        if let Ok(key) = str::from_utf8(&changed.key) {
            // The event may be older than a `keep` that was handled since.
            self.note_kept(key, self.kept.contains(key), cx);
        }
    }

    #[info]
    fn kept_lagged(&mut self, lagged: CacheLagged, cx: &mut Cx<Self>) {
        self.set_kept(&lagged.entries, cx);
    }

    #[info]
    fn asked_to_stop(&mut self, stop: Stop) {
        self.stops = Some(stop.0);
        self.service.apply(|state, now, outbox| state.stop(now, &self.kind, outbox));
    }
}

impl Host {
    fn slot_of(&self, key: &str) -> Slot {
        slot_of(key, self.rules.shape.slots)
    }

    fn has_room(&self) -> bool {
        let [lives_len, ..] = self.table.counts();
        lives_len < self.rules.actors_max
    }

    fn open_slot_of(&self, key: &str) -> Option<Slot> {
        let slot = self.slot_of(key);
        (self.table.stage(slot) == Stage::Open && Key::check(key).is_ok()).then_some(slot)
    }

    /// Ends the host once it has neither slots nor late actors.
    fn end_if_done(&mut self, cx: &Cx<Self>) {
        let [lives_len, ..] = self.table.counts();
        if !self.is_candidate && lives_len == 0 {
            let gave_way = "another node declared this keyed actor type first, with a different actor or number of shards (`slots`): use the same declaration on all nodes";
            cx.stop(self.stops.take().unwrap_or_else(|| ExitReason::error(gave_way)));
        }
    }

    fn set_kept(&mut self, keys: &Snapshot, cx: &Cx<Self>) {
        self.table.clear_kept();
        let keys = keys.iter().filter_map(|(key, _)| str::from_utf8(key).ok());
        keys.for_each(|key| self.note_kept(key, true, cx));
    }

    fn note_kept(&mut self, key: &str, is_kept: bool, cx: &Cx<Self>) {
        self.table.set_kept(self.slot_of(key), key, is_kept);
        if let Some(slot) = self.open_slot_of(key).filter(|_| is_kept) {
            self.find_in(slot, key, None, cx);
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.abandon();
    }
}

#[cfg(test)]
mod tests {
    use starlings_runtime::Remote as _;

    /// Goal: callers of all builds reach the hosts of all others.
    #[test]
    fn the_schemas_of_a_host_stay_as_they_are() {
        let keys = super::Host::methods().iter().map(|it| (it.name, u64::from_le_bytes(it.key.0)));
        let pinned = [
            ("find", 14759182147470622093),
            ("keep", 14468850997256255625),
            ("spread", 17660941983730328467),
            ("counts", 14957395323607389427),
        ];
        assert_eq!(keys.collect::<Vec<_>>(), pinned);
    }
}
