//! The host of a kind on one node: the actor that runs the actors of the shards that this node has.
//!
//! It obeys the [`Order`]s of [`proto`](crate::proto), and answers senders that ask for the pid of a key.
//!
//! | file | holds |
//! |---|---|
//! | `table` | the [lives](crate::proto::life) of the keys, and the values of keys without an instance |
//! | `driving` | the driver of those lives |
//! | `starting` | the start of one instance, and the window for starts |
//! | `sweeping` | the passivation of idle actors |
//! | `keeping` | the keys whose actors always run |
//! | `confirming` | the wait until other hosts have a change |
//! | `residents` | the actors that run from `start` until they finish |
//! | `moving` | the handoff of one shard |
//! | `leaving` | the handoff of all shards |
//! | `troubles` | counts and warnings |
//!
//! A host that is asked to stop first closes its shards, and keeps serving meanwhile. If it exits in any other way, its
//! actors are killed, and what they have handed on by then is left for other nodes.
//!
//! One actor on each node owns all of that node's shards, so one feed tells other nodes of its departure, its handoff
//! values and its free shards, in that order. A supervised child for each shard would mean 1,024 actors and standbys on
//! each node.

mod confirming;
mod driving;
mod keeping;
mod leaving;
mod moving;
mod residents;
mod starting;
mod sweeping;
mod table;
mod troubles;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_cache::{CacheChanged, CacheLagged, OpenCaches};
use starlings_registry::Key;
use starlings_replication::Services;
use starlings_runtime::internal::durable::KeptStore;
use starlings_runtime::internal::hosting::{Encoded, Need, Notice, RelayedCall};
use starlings_runtime::internal::services::{CapturedTrace, NodeForServices};
use starlings_runtime::{
    AnyPid, Cx, Escaped, ExitReason, Node, NodeEvent, NodeInstance, Reply, Result, Timeout, actor,
};

use crate::control::LastCheckpoint;
use crate::error::KeyedError;
use crate::proto::life::{Event, Request};
use crate::proto::window::TICK;
use crate::proto::{Order, Refusal, ResidentAnswer, Shard, kind_of, shard_of};
use crate::routes::Owner;
use crate::service::{self, Keying};
use crate::spec::Rules;
use crate::stats::HostStats;
use driving::{Action, Caller, Due};
use keeping::{Keeping, RecordsChanged, RecordsFetched, RecordsWritten};
pub(crate) use leaving::Leave;
use leaving::{Leaving, Stop, SuccessorsKnown};
use moving::Overdue;
use residents::{Changed, CountsDue, EndConfirmed, Residents, Roster, RosterLoaded};
pub(crate) use residents::{FateAsked, ListResidents, Receipt, Recorders};
use starting::{Blocked, Reported, Starts};
use sweeping::Sweep;
use table::{Stage, Table};
use troubles::{Trouble, Troubles};

/// A shard is reported as skewed when it has this many actors or more, and nine tenths of those of a host that has at least
/// [`SKEW_SHARDS_MIN`] shards.
const SKEW_ACTORS_MIN: usize = 64;
const SKEW_SHARDS_MIN: usize = 4;

/// The answer to a question for a pid. Its fields are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) serial: u64,
    /// For how long after the question the pid may be used.
    pub(crate) lease_ms: u32,
}

/// The answer to `open`. Its fields are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Opened {
    pub(crate) found: Found,
    /// The node of the instance, if that is an earlier host of the shard.
    pub(crate) on: Option<NodeInstance>,
}

pub(crate) struct Host {
    pid: AnyPid,
    kind: Key,
    rules: Rules,
    service: Keying,
    table: Table,
    keeping: Keeping,
    /// Set if the actors of the kind are residents.
    residents: Option<Residents>,
    starts: Starts,
    /// An empty list, whose memory each event reuses for its actions.
    spare_outbox: Vec<Action>,
    /// The timer for the earliest deadline of a key, and its time. It keeps running if that deadline is removed.
    alarm: Option<(Duration, Timeout)>,
    troubles: Troubles,
    /// How many actors have been passivated.
    passivations: u64,
    /// How many shards have been drained and given up.
    moves: u64,
    leaving: Option<Leaving>,
    /// The callers that wait until the host is empty.
    evacuations: Vec<Reply<bool>>,
    /// Set once the host is asked to stop.
    stop: Option<Stop>,
    /// Whether it has shards to give up when it exits.
    is_candidate: bool,
    is_ticking: bool,
}

/// Comes every [`TICK`] while instances are queued, shards are left to close, or an evacuation is awaited.
#[derive(Debug)]
struct Tick;

#[actor(name = "starlings.keyed", spawnable = false, capacity = 65_536, overflow = Wait, built_in = true, crate = starlings_runtime)]
impl Host {
    async fn init(rules: Rules, cx: &mut Cx<Self>) -> Result<Self> {
        let refused = |why: &dyn std::fmt::Display| {
            ExitReason::error(format_args!(
                "cannot start the keyed actor type \"{}\": {why}",
                Escaped(&rules.kind)
            ))
        };
        let kind = kind_of(&rules.kind).ok_or_else(|| refused(&KeyedError::BadKind))?;
        rules.fault().map_or(Ok(()), |fault| Err(refused(&fault)))?;
        let node = cx.node().clone();
        let me = AnyPid::from(cx.pid());
        let family = if rules.shape.has_residents { "residents" } else { "kept" };
        let kept = node.open_cache(&format!("starlings.{family}/{kind}")).without_waiting().await?;
        let (_, keys) = kept.watch("", &me)?;
        let service = service::of(&node);
        let is_joining = !Services::of(&node).is_synced();
        let declared = (&kind, rules.shape.clone());
        let declared = service
            .apply(|state, now, outbox| state.declare(now, declared, &me, is_joining, outbox));
        declared.map_err(|error| refused(&error))?;
        if rules.checkpoint.is_some() {
            service.apply(|state, _, _| state.note_checkpoints(&kind));
        }
        Sweep::begin(rules.idle, cx);
        cx.monitor_nodes();
        let (routes, actor) = (service.effects().routes(&kind), rules.shape.actor.clone());
        let holds = move |key: &str| matches!(routes.owner(&actor, key), Ok(Owner::Open(it)) if it.host.is_local());
        if let Some(task) = (rules.task)(&node, &rules.kind, Box::new(holds)) {
            cx.task(task);
        }
        let (residents, store) = if rules.shape.has_residents {
            let roster = Roster::new(kept.clone(), Arc::clone(&service), kind.clone());
            (Some(Residents::new(roster, cx)), None)
        } else {
            (None, node.find_extension::<Arc<dyn KeptStore>>().as_deref().cloned())
        };
        let mut host = Self {
            pid: me.clone(),
            table: Table::new(rules.shape.slots),
            starts: Starts::new(rules.concurrency),
            spare_outbox: Vec::new(),
            alarm: None,
            troubles: Troubles::new(kind.clone()),
            passivations: 0,
            moves: 0,
            keeping: Keeping::new(&kind, kept, store, cx),
            residents,
            leaving: None,
            evacuations: Vec::new(),
            stop: None,
            is_candidate: true,
            is_ticking: false,
            kind,
            rules,
            service,
        };
        host.refresh_all_kept(&keys, cx);
        host.intercept_stop();
        Ok(host)
    }

    /// Keeps the actor of a key running, or releases it.
    #[call]
    fn keep(
        &mut self,
        key: String,
        keeps: bool,
        reply: Reply<Result<(), Refusal>>,
        cx: &mut Cx<Self>,
    ) {
        match self.open_shard_of(&key) {
            Some(_) => self.set_kept(&key, keeps, reply, cx),
            None => reply.send(Err(Refusal::Later)),
        }
    }

    /// Rebalances at once.
    #[call]
    fn spread(&self) {
        self.service.apply(|state, now, outbox| state.spread(now, &self.kind, outbox));
    }

    /// Returns the host's [`HostStats`], encoded.
    #[call]
    fn counts(&self) -> Vec<u64> {
        self.stats().encode()
    }

    /// Returns the pid of the instance that receives the messages of a key. Unless `is_started` is set, it answers at once,
    /// and the instance may still be waiting to start.
    #[call]
    fn open(
        &mut self,
        key: String,
        is_started: bool,
        reply: Reply<Result<Opened, Refusal>>,
        cx: &mut Cx<Self>,
    ) {
        let need = if is_started { Need::Started } else { Need::Mailbox };
        self.request(&key, Request { caller: Caller::Open(reply), need }, cx);
    }

    /// Passes a call to the instance of a key, which answers it in the host's place.
    #[call]
    fn relay(&mut self, key: String, call: RelayedCall, reply: Reply<()>, cx: &mut Cx<Self>) {
        let caller = Caller::Relay(call, reply, CapturedTrace::current());
        self.request(&key, Request { caller, need: Need::Mailbox }, cx);
    }

    /// Returns whether the actor was running.
    #[call]
    fn passivate(&mut self, key: String, cx: &mut Cx<Self>) -> Result<bool, Refusal> {
        let shard = self.open_shard_of(&key).ok_or(Refusal::Later)?;
        Ok(self.passivate_on_request(shard, &key.into(), cx))
    }

    /// Gives up all shards, and returns whether that has emptied the host.
    #[call]
    fn evacuate(&mut self, reply: Reply<bool>, cx: &mut Cx<Self>) {
        self.begin_evacuation(reply, cx);
    }

    #[cast]
    fn resume(&mut self, cx: &mut Cx<Self>) {
        self.rejoin(cx);
    }

    /// Adds a resident. `run` is the same in each attempt of one request.
    #[call]
    fn start_resident(
        &mut self,
        key: String,
        run: u64,
        args: Encoded,
        reply: Reply<ResidentAnswer<()>>,
        cx: &mut Cx<Self>,
    ) {
        self.change_roster(&key, reply, cx, |host, roster| {
            host.start_run(roster, &key, run, &args, cx)
        });
    }

    /// Removes a resident, and returns whether there was one. `request` is the same in each attempt.
    #[call]
    fn stop_resident(
        &mut self,
        key: String,
        request: u64,
        reply: Reply<ResidentAnswer<bool>>,
        cx: &mut Cx<Self>,
    ) {
        self.change_roster(&key, reply, cx, |host, roster| {
            host.stop_run(roster, &key, request, cx)
        });
    }

    /// Returns one page of the ids of all residents.
    #[call]
    fn list_residents(
        &self,
        after: String,
        reply: Reply<ResidentAnswer<Vec<String>>>,
        cx: &mut Cx<Self>,
    ) {
        self.on_list_residents(after, reply, cx);
    }

    /// Returns the checkpoint of a resident of any shard.
    #[call]
    fn last_checkpoint(&self, key: String) -> LastCheckpoint {
        self.read_checkpoint(&key)
    }

    #[info]
    fn asked_for_residents(&mut self, asked: ListResidents) {
        let _ = asked.0.send(self.resident_statuses());
    }

    #[info]
    fn asked_for_fate(&mut self, asked: FateAsked, cx: &mut Cx<Self>) {
        self.on_fate_asked(asked, cx);
    }

    #[info]
    fn roster_loaded(&mut self, _: RosterLoaded, cx: &mut Cx<Self>) {
        self.on_roster_loaded(cx);
    }

    #[info]
    fn end_confirmed(&mut self, confirmed: EndConfirmed, cx: &mut Cx<Self>) {
        self.on_end_confirmed(&confirmed, cx);
    }

    #[info]
    fn residents_changed(&mut self, changed: Changed, cx: &mut Cx<Self>) {
        for key in &changed.0 {
            self.on_resident_changed(key, cx);
        }
    }

    #[info]
    fn counts_due(&mut self, _: CountsDue) {
        self.report_incidents();
    }

    #[info]
    fn reported(&mut self, reported: Reported, cx: &mut Cx<Self>) {
        self.on_reported(reported, cx);
    }

    #[info]
    fn noticed(&mut self, notice: Notice, cx: &mut Cx<Self>) {
        match notice {
            Notice::Settled(key) => self.send_note(self.shard_of(&key), &key),
            Notice::HasChildren(key) => self.on_has_children(key),
            Notice::Passivating(key) => {
                _ = self.passivate_on_request(self.shard_of(&key), &key, cx);
            }
        }
    }

    #[info]
    fn ordered(&mut self, order: Order, cx: &mut Cx<Self>) {
        match order {
            Order::Open(shard) => self.open_shard(shard, cx),
            Order::Take(shard) => self.unpack(shard, cx),
            Order::Shut(shard) => self.table.set_stage(shard, Stage::Closed),
            Order::Drain(shard) => self.drain(shard, cx),
            Order::Fault => self.on_fault(cx),
            Order::End => {
                self.is_candidate = false;
                self.exit_if_done(cx);
            }
        }
    }

    #[info]
    fn blocked(&mut self, blocked: Blocked, cx: &mut Cx<Self>) {
        self.leave_window(blocked.0, cx);
    }

    #[info]
    fn overdue(&mut self, overdue: Overdue) {
        self.release(overdue.0);
    }

    #[info]
    fn node_changed(&mut self, event: NodeEvent, cx: &mut Cx<Self>) {
        for (shard, key) in self.table.awaiting() {
            self.report(shard, &key, Event::Prompted, cx);
        }
        if matches!(event, NodeEvent::Up { hidden: false, .. }) {
            self.expect_rivals();
            self.outdate_starts(cx);
            self.fetch_records_again(cx);
        }
    }

    #[info]
    fn due(&mut self, _: Due, cx: &mut Cx<Self>) {
        self.on_due(cx);
    }

    #[info]
    fn ticked(&mut self, _: Tick, cx: &mut Cx<Self>) {
        self.is_ticking = false;
        self.starts.window.tick(self.starts.has_queue());
        if let Some(leaving) = &mut self.leaving {
            leaving.window.tick(true);
        }
        self.report_evacuation(cx);
        self.start_queued(cx);
        self.close_shards(cx);
    }

    #[info]
    fn swept(&mut self, sweep: Sweep, cx: &mut Cx<Self>) {
        self.note_awake();
        self.sweep(&sweep, cx);
    }

    #[info]
    fn kept_changed(&mut self, changed: CacheChanged, cx: &mut Cx<Self>) {
        self.on_cache_changed(&changed.key, cx);
    }

    #[info]
    fn kept_lagged(&mut self, lagged: CacheLagged, cx: &mut Cx<Self>) {
        self.refresh_all_kept(&lagged.entries, cx);
    }

    #[info]
    fn records_changed(&mut self, changed: RecordsChanged, cx: &mut Cx<Self>) {
        for key in &changed.0 {
            self.refresh_kept(key, cx);
        }
    }

    #[info]
    fn records_fetched(&mut self, fetched: RecordsFetched, cx: &mut Cx<Self>) {
        self.on_records_fetched(fetched, cx);
    }

    #[info]
    fn records_written(&mut self, written: RecordsWritten, cx: &mut Cx<Self>) {
        self.on_records_written(&written, cx);
    }

    #[info]
    fn node_drains(&mut self, _: Leave, cx: &mut Cx<Self>) {
        self.leave(cx);
    }

    #[info]
    fn successors_known(&mut self, _: SuccessorsKnown, cx: &mut Cx<Self>) {
        self.close_shards(cx);
    }

    #[info]
    fn asked_to_stop(&mut self, stop: Stop, cx: &mut Cx<Self>) {
        self.stop = Some(stop);
        self.leave(cx);
    }
}

impl Host {
    fn shard_of(&self, key: &str) -> Shard {
        shard_of(key, self.rules.shape.slots)
    }

    fn open_shard_of(&self, key: &str) -> Option<Shard> {
        let shard = self.shard_of(key);
        (self.table.stage(shard) == Stage::Open && Key::check(key).is_ok()).then_some(shard)
    }

    /// A host that is about to stop takes shards only to finish their messages.
    fn is_retiring(&self) -> bool {
        self.service.node().is_leaving() && !self.service.read(|state| state.is_active(&self.kind))
    }

    fn wall_ns(&self) -> u64 {
        u64::try_from(self.service.node().platform().wall_clock().as_nanos()).unwrap_or(u64::MAX)
    }

    fn stats(&self) -> HostStats {
        HostStats {
            actors: self.table.census.actors as u64,
            values: self.table.values as u64,
            value_bytes: self.table.value_bytes as u64,
            failed_starts: self.troubles.count(Trouble::FailedStart),
            dropped_values: self.troubles.count(Trouble::DroppedValue),
            refused: self.troubles.count(Trouble::NoRoom),
            overruns: self.troubles.count(Trouble::Overrun),
            crashes: self.troubles.count(Trouble::Crash),
            kills: self.troubles.count(Trouble::Kill),
            skews: self.troubles.count(Trouble::Skew),
            starts: self.starts.last_id,
            passivations: self.passivations,
            moves: self.moves,
        }
    }

    /// Sets the timer for the next [`Tick`], if anything waits for one.
    fn keep_ticking(&mut self, cx: &Cx<Self>) {
        let is_needed =
            self.starts.has_queue() || self.leaving.is_some() || !self.evacuations.is_empty();
        if is_needed && !std::mem::replace(&mut self.is_ticking, true) {
            cx.send_after(TICK, Tick);
        }
    }

    /// Warns if a new actor's shard has nearly all actors of this host.
    fn check_skew(&mut self, shard: Shard, key: &str, node: &Node) {
        let count = self.table.shard(shard).census.current;
        if count >= SKEW_ACTORS_MIN
            && count.is_power_of_two()
            && 10 * count >= 9 * self.table.census.actors
            && self.table.count_open() >= SKEW_SHARDS_MIN
        {
            let why = "only the part of a key before its first slash chooses the shard: write `user-1` instead of `user/1`";
            self.troubles.note(Trouble::Skew, 1, (Some(key), &why), node);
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

    /// Goal: callers of any build can reach the hosts of any other build.
    #[test]
    fn the_schemas_of_a_host_stay_as_they_are() {
        let keys = super::Host::methods().iter().map(|it| (it.name, u64::from_le_bytes(it.key.0)));
        let pinned = [
            ("keep", 14468850997256255625),
            ("spread", 17660941983730328467),
            ("counts", 14957395323607389427),
        ];
        assert_eq!(keys.take(pinned.len()).collect::<Vec<_>>(), pinned);
    }
}
