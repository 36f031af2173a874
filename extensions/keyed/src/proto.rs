//! Which node runs the actors of which keys: pure, so that it is simulated.
//!
//! A hash of its key puts each actor of a kind into a shard, and a shard is a cluster name in a scope of its own. So the
//! [names] say who has a shard, settle conflicts, and carry the values of its actors.
//! A node that has declared a kind is a candidate for its shards, and says so by a name too: other nodes see that it
//! leaves before they see its shards free.
//!
//! | file | what it decides |
//! |---|---|
//! | `wire` | the names, their metadata, and the refusals of hosts |
//! | `candidates` | which nodes run a kind, and whether they agree on it |
//! | `inputs` | what follows for the shards from a change of the names |
//! | `leaving` | how this node stops hosting a kind, and when it has finished |
//! | `shards` | when this node takes, opens, closes and gives up a shard |
//! | `late` | which owners of a shard are told of the actors that still run on this node |
//! | `balance` | which shards move, so that all nodes have the same number |
//! | `life` | when the instances of one key start and stop |
//! | `resident` | whether a resident exists, which of its states wins, and what its exit means |
//! | `side` | which side of a partition keeps the shards of residents |
//! | `majority` | whether a host may tell a resident that it ends |
//! | `window` | how many actors a host starts or stops at a time |
//! | `report` | the state of a kind, for people |
//!
//! Invariant: a shard is open on a node only while that node has its name, and the values of a shard are left before its
//! name is free.

mod balance;
mod candidates;
mod inputs;
mod late;
mod leaving;
pub(crate) mod life;
pub(crate) mod majority;
mod report;
pub(crate) mod resident;
mod shards;
pub(crate) mod side;
#[cfg(test)]
mod tests;
pub(crate) mod window;
mod wire;

use std::time::Duration;

use starlings_registry::Key;
use starlings_registry::internal::keyed::names::{self, Value};
use starlings_replication::internal::proto::Output;
use starlings_runtime::internal::hosting::Changes;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{AnyPid, DeadLetterReason, NodeId, NodeInstance};

use candidates::Candidates;
pub(crate) use candidates::{Mismatch, Shape};
use late::LateActors;
pub use report::{KindInfo, Move, MoveCause, RebalanceStatus};

pub(crate) use shards::OPENING_MAX;
use shards::{Context, Shards};
pub(crate) use wire::{
    Failure, IDS_PER_PAGE, KIND_BYTES_MAX, Refusal, Rejection, ResidentAnswer, SHARDS_MAX, Shard,
    kind_of, shard_of,
};
use wire::{Mark, Name, Stage};

/// What happens to the kinds, as this node sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) enum Event {
    /// For callers: the candidates of a kind agree on this; `None` if there are none.
    Shaped(Key, Option<Result<Shape, Mismatch>>),
    /// For callers: the pids that they have of a shard are void, and this is the way to it.
    Routed(Key, Shard, Route),
    /// For the host of a kind on this node.
    Host(AnyPid, Order),
    /// Values are lost: for which name, how many, and why.
    Dropped(Key, usize, &'static str),
    /// Casts that were handed off cannot be delivered.
    DeadLetters {
        /// The keyed actor type.
        kind: String,
        /// The chunks that hold the casts.
        backlog: Vec<Value>,
        /// Why they were dropped.
        reason: DeadLetterReason,
    },
}

/// The way to a shard.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Route {
    /// Nobody has it.
    #[default]
    Free,
    /// A node has it, and callers wait.
    Moving,
    /// This host has it.
    Open(AnyPid),
}

/// What a host has to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// Run the actors of a shard, with [its values](State::take_values).
    Open(Shard),
    /// Take further values of a shard that is open.
    Take(Shard),
    /// Tell no caller of the actors of a shard any more.
    Shut(Shard),
    /// Drain them, and [report that](State::drained).
    Drain(Shard),
    /// A host of residents is lost, so each resident may get a second instance.
    Fault,
    /// End: it has no shards any more. It was asked to [stop](State::stop), or has given way to a node that had declared
    /// the kind differently before it.
    End,
}

/// Why a kind was not declared. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum DeclareError {
    /// A node has one host for a kind.
    #[error(
        "this node already hosts a keyed actor type with this name: add the `Keyed` child to only one supervisor on each node"
    )]
    Twice,
    /// Another node has declared it differently.
    #[error("{0}")]
    Mismatch(#[from] Mismatch),
    /// This node owns too many facts.
    #[error(transparent)]
    Full(#[from] names::NameError),
}

/// Where sends and events go.
pub(crate) type Outbox = Vec<Output<Event>>;

/// The kinds of all connected nodes.
#[derive(Debug)]
pub(crate) struct State {
    names: names::State,
    kinds: OrdMap<Key, Kind>,
    late: LateActors,
    /// How many nodes are connected.
    peers: usize,
    /// No work is due before this time, because changes were just sent to many nodes.
    paused_until: Duration,
    /// The wall clock at the start of the service.
    started_at: Duration,
}

/// A kind that has candidates.
#[derive(Debug, Default)]
struct Kind {
    candidates: Candidates,
    /// When the hosts publish their views, after the last change of the candidates.
    views_due_at: Duration,
    /// Set if this node is one of them.
    shards: Option<Shards>,
}

impl State {
    /// A node without kinds. `me` is any pid of it.
    #[must_use]
    pub(crate) fn new(me: AnyPid) -> Self {
        let late = LateActors::default();
        let (paused_until, started_at) = (Duration::ZERO, Duration::ZERO);
        // Any actor of a shard may have changed.
        let names = names::State::new(me).with_changes_of(|_| Some(Changes::Requested));
        Self { names, kinds: OrdMap::new(), late, peers: 0, paused_until, started_at }
    }

    pub(crate) const fn started_at(mut self, wall_clock: Duration) -> Self {
        self.started_at = wall_clock;
        self
    }

    /// Makes this node a candidate for the shards of a kind.
    ///
    /// A node that `is_joining` has yet to meet its peers. It holds elections even if none is connected, because shards that it
    /// took at once would conflict with theirs.
    ///
    /// # Errors
    /// Any [`DeclareError`].
    pub(crate) fn declare(
        &mut self,
        now: Duration,
        (kind, shape): (&Key, Shape),
        host: &AnyPid,
        is_joining: bool,
        outbox: &mut Outbox,
    ) -> Result<(), DeclareError> {
        if let Some(known) = self.kinds.get(kind) {
            if known.shards.is_some() {
                return Err(DeclareError::Twice);
            }
            known.candidates.admit(host.node(), &shape)?;
        }

        let mut changes = Vec::new();
        let first_rank = side::first_rank(self.started_at);
        let shards = Shards::new(now, (kind.clone(), shape), host.clone(), first_rank);
        shards.publish_candidacy(now, &mut self.names, &mut changes)?;
        self.kinds.entry(kind.clone()).or_default().shards = Some(shards);

        self.settle(now, changes, outbox);
        let is_alone = self.peers == 0 && !is_joining;
        self.with_shards(now, kind, outbox, |shards, cx| shards.begin(cx, is_alone));
        Ok(())
    }

    /// Whether this node takes shards of a kind.
    #[must_use]
    pub(crate) fn is_active(&self, kind: &Key) -> bool {
        self.own_shards(kind).is_some_and(Shards::is_active)
    }

    /// Whether this node has lost a shard in a conflict, and has not [drained](State::drained) it yet.
    #[must_use]
    pub(crate) fn has_lost(&self, kind: &Key, shard: Shard) -> bool {
        self.own_shards(kind).is_some_and(|shards| shards.has_lost(&self.names, shard))
    }

    /// The rank of this node's latest claim to a shard of residents.
    pub(crate) fn rank(&self, kind: &Key, shard: Shard) -> side::Rank {
        self.own_shards(kind).map_or(0, |shards| shards.rank(shard))
    }

    /// Changes the rank of that claim.
    pub(crate) fn set_rank(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        rank: side::Rank,
        outbox: &mut Outbox,
    ) {
        self.with_shards(now, kind, outbox, |shards, cx| shards.set_rank(cx, shard, rank));
    }

    /// Gives up an open shard if its claim ranks too low to follow the missed one. Returns whether it closes for that.
    pub(crate) fn give_way(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        missed: side::MissedClaim,
        outbox: &mut Outbox,
    ) -> bool {
        let mut closes = false;
        self.with_shards(now, kind, outbox, |shards, cx| {
            closes = shards.give_way(cx, shard, missed);
        });
        closes
    }

    /// The previous owner of a shard that this node has claimed, if that owner was lost.
    pub(crate) fn lost_owner(&self, kind: &Key, shard: Shard) -> Option<NodeInstance> {
        self.own_shards(kind)?.lost_owner(shard)
    }

    /// Whether pinned shards keep a host of this kind above its share.
    pub(crate) fn is_any_pinned(&self, kind: &Key) -> bool {
        self.kinds.get(kind).is_some_and(|kind| kind.candidates.is_any_pinned())
    }

    /// The sum of `load` over the shards of each host that takes shards.
    pub(crate) fn loads(&self, kind: &Key, load: impl Fn(Shard) -> usize) -> OrdMap<NodeId, usize> {
        let Some(Kind { candidates, shards: Some(shards), .. }) = self.kinds.get(kind) else {
            return OrdMap::new();
        };

        let mut loads: OrdMap<_, _> =
            candidates.staying().map(|host| (host.node().clone(), 0)).collect();
        for (shard, owner) in shards.owners(&self.names) {
            if let Some(sum) = loads.get_mut(owner) {
                *sum += load(shard);
            }
        }
        loads
    }

    /// Records that a kind's residents have checkpoints.
    pub(crate) fn note_checkpoints(&mut self, kind: &Key) {
        if let Some(shards) = self.kinds.get_mut(kind).and_then(|kind| kind.shards.as_mut()) {
            shards.note_checkpoints();
        }
    }

    pub(crate) fn side(&self, kind: &Key) -> Option<side::Side> {
        self.own_shards(kind).map(Shards::side)
    }

    pub(crate) fn standing(&self, now: Duration, kind: &Key) -> majority::Standing {
        self.own_shards(kind).map(|shards| shards.majority().standing(now)).unwrap_or_default()
    }

    /// Whether a host that leaves must wait before it closes shards.
    pub(crate) fn are_successors_unknown(&self, now: Duration, kind: &Key) -> bool {
        self.own_shards(kind).is_some_and(|shards| shards.are_successors_unknown(now, &self.names))
    }

    /// The kinds that this node has declared, with their hosts.
    pub(crate) fn own_hosts(&self) -> impl Iterator<Item = (&Key, &AnyPid)> {
        self.kinds.iter().filter_map(|(name, kind)| Some((name, kind.shards.as_ref()?.host())))
    }

    /// The actors of a shard have exited after [`Order::Drain`], and have left these values.
    pub(crate) fn drained(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        values: Vec<Value>,
        outbox: &mut Outbox,
    ) {
        self.with_shards(now, kind, outbox, |shards, cx| shards.release(cx, shard, values));
    }

    /// An actor has exited after its shard was given up, and has left these values.
    pub(crate) fn hand_on(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        values: Vec<Value>,
        outbox: &mut Outbox,
    ) {
        self.names.hand_on_unbounded(&Name::of_shard(kind, shard), values);
        self.settle(now, Vec::new(), outbox);
    }

    /// An actor of `host` outlasts its shard. Each owner of the shard gets the latest note about it before it opens.
    pub(crate) fn note_late(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        host: &AnyPid,
        key: &str,
        note: Value,
        outbox: &mut Outbox,
    ) {
        let mut changes = Vec::new();
        let mut cx = late::Context { now, names: &mut self.names, changes: &mut changes };
        self.late.insert(&mut cx, host, &Name::of_shard(kind, shard), key, note);
        self.settle(now, changes, outbox);
    }

    /// A late actor has exited, and what it has left was [handed on](State::hand_on).
    pub(crate) fn forget_late(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        key: &str,
        outbox: &mut Outbox,
    ) {
        let mut changes = Vec::new();
        let mut cx = late::Context { now, names: &mut self.names, changes: &mut changes };
        self.late.remove(&mut cx, &Name::of_shard(kind, shard), key);
        self.settle(now, changes, outbox);
    }

    /// Takes the values that have come for a shard of this node.
    pub(crate) fn take_values(&mut self, kind: &Key, shard: Shard) -> Vec<Value> {
        let shards = self.kinds.get(kind).and_then(|kind| kind.shards.as_ref());
        let Some(shards) = shards else { return Vec::new() };
        let Some(name) = shards.name_if_open(shard) else { return Vec::new() };
        self.names.take_values(name)
    }

    /// Makes callers look up the pids of a shard again, because one of its actors has exited.
    pub(crate) fn void_pids(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        outbox: &mut Outbox,
    ) {
        self.with_shards(now, kind, outbox, |shards, cx| shards.publish(cx, shard));
    }

    /// Rebalances the shards of a kind without waiting for a quiet time.
    pub(crate) fn spread(&mut self, now: Duration, kind: &Key, outbox: &mut Outbox) {
        self.with_shards(now, kind, outbox, Shards::spread);
    }

    /// Sets whether rebalancing must leave a shard on this node.
    pub(crate) fn set_pinned(
        &mut self,
        now: Duration,
        (kind, shard): (&Key, Shard),
        is_pinned: bool,
        outbox: &mut Outbox,
    ) {
        self.with_shards(now, kind, outbox, |shards, cx| shards.set_pinned(cx, shard, is_pinned));
    }

    /// The hosts of a kind on all connected nodes.
    #[must_use]
    pub(crate) fn hosts(&self, kind: &Key) -> Vec<AnyPid> {
        self.kinds.get(kind).into_iter().flat_map(|kind| kind.candidates.hosts()).collect()
    }

    /// The kinds that have candidates, in order.
    #[must_use]
    pub(crate) fn report(&self, now: Duration) -> Vec<KindInfo> {
        self.kinds.iter().map(|(name, kind)| report::of(now, &self.names, name, kind)).collect()
    }

    /// The names below the shards, for tests and inspection.
    #[must_use]
    pub(crate) const fn names(&self) -> &names::State {
        &self.names
    }

    /// The shards of a kind, if this node has declared it.
    fn own_shards(&self, kind: &Key) -> Option<&Shards> {
        self.kinds.get(kind)?.shards.as_ref()
    }

    /// Acts on the shards of a kind, if this node has declared it, and on all that follows from that.
    fn with_shards(
        &mut self,
        now: Duration,
        kind: &Key,
        outbox: &mut Outbox,
        act: impl FnOnce(&mut Shards, &mut Context<'_>),
    ) {
        let mut changes = Vec::new();
        self.act(now, kind.as_str(), &mut changes, outbox, act);
        self.settle(now, changes, outbox);
    }

    /// Acts on the shards of a kind, and leaves the resulting changes of names in `changes` for the caller to settle.
    fn act(
        &mut self,
        now: Duration,
        kind: &str,
        changes: &mut names::Outbox,
        outbox: &mut Outbox,
        act: impl FnOnce(&mut Shards, &mut Context<'_>),
    ) {
        let Some(Kind { candidates, shards, .. }) = self.kinds.get_mut(kind) else { return };
        let Some(own) = shards else { return };

        let names = &mut self.names;
        let mut cx = Context { now, names, candidates, changes, outbox };
        act(own, &mut cx);
        if own.end_if_done(&mut cx) {
            *shards = None;
        }
    }

    fn route(&self, name: &Key) -> Route {
        let Some(owner) = self.names.whereis(name) else { return Route::Free };
        match Mark::of(owner).map(|mark| mark.stage) {
            Some(Stage::Open) => Route::Open(owner.pid.clone()),
            Some(Stage::Opening | Stage::Closing) | None => Route::Moving,
        }
    }
}
