//! The shards of one kind, on a node that has declared it.
//!
//! ```text
//!   standby ── elected ───▶ opening ── the values are here ──▶ open
//!      ▲                       │                                │ it moves, the host stops,
//!      │                       │ the name is lost               │ or the name is lost
//!      ├───────────────────────┘                                ▼
//!      └── the values are left ── draining ◀── callers know ── closing
//! ```
//!
//! The standbys of a shard hold [elections](Turns) as those of a child do. The node that its last owner has named comes first.

mod introduction;
mod rebalancing;

use std::time::Duration;

use starlings_registry::Key;
use starlings_registry::internal::keyed::names::{self, NameError, Value};
use starlings_replication::internal::proto::Output;
use starlings_runtime::internal::hosting::{LastOwner, Sight, Standing, Turns};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{AnyPid, DeadLetterReason, NodeId, NodeInstance};

use super::candidates::{Candidates, Shape};
use super::late::are_notes_due;
use super::majority::Majority;
use super::side::{MissedClaim, Rank, Side};
use super::wire::{Mark, Name, Offer, Shard, Stage, metadata};
use super::{Event, Order, Outbox};
use introduction::Introduction;
use rebalancing::{ShardOffer, SuccessorsNamed};

/// How long a shard waits for a node that has values for it, and sends nothing. 8 s: a node that is silent for so long
/// is lost. A value that comes later is an event.
pub(crate) const OPENING_MAX: Duration = Duration::from_secs(8);

/// How long no candidate has come or gone before shards are evened out. 10 s: in a rolling restart, the next node has gone
/// by then.
const QUIET: Duration = Duration::from_secs(10);

/// The same after a host has gone, for residents with checkpoints, since each move is a restart. 60 s also covers a
/// deployment that waits between nodes.
const LONG_QUIET: Duration = Duration::from_secs(60);

/// How long a host waits after it sees a conflicting declaration of its kind, before it yields or checks again. It
/// needs this time to learn how old that declaration is.
const MISMATCH_CHECK_AFTER: Duration = Duration::from_secs(1);

/// What the shards read and change beside themselves.
pub(super) struct Context<'a> {
    pub(super) now: Duration,
    pub(super) names: &'a mut names::State,
    pub(super) candidates: &'a Candidates,
    pub(super) changes: &'a mut names::Outbox,
    pub(super) outbox: &'a mut Outbox,
}

#[derive(Debug)]
pub(super) struct Shards {
    kind: Key,
    shape: Shape,
    host: AnyPid,
    status: Status,
    side: Side,
    /// The hosts that have withdrawn as planned while others are lost. If they resume, they replace none of those.
    withdrawn: OrdSet<NodeInstance>,
    majority: Majority,
    all: Vec<Entry>,
    elections: Turns<Shard>,
    /// When shards that open or close are to be looked at.
    timers: OrdSet<(Duration, Shard)>,
    /// How many shards are no standbys.
    held: usize,
    versions: u64,
    /// When shards may be evened out, and when they are counted for that.
    quiet_at: Duration,
    count_at: Option<Duration>,
    /// Whether the kind's residents have checkpoints.
    has_checkpoints: bool,
    /// When the changed view of the candidates is published.
    view_at: Option<Duration>,
    /// Set until the peers know that this host takes shards.
    introduction: Option<Introduction>,
    /// Set while a candidate has declared the kind differently.
    mismatch_check_at: Option<Duration>,
    /// The open shards that move as soon as their takers know of it.
    offers: OrdMap<Shard, ShardOffer>,
    successors_named: Option<SuccessorsNamed>,
    /// The shards that rebalancing must not take from this node.
    pinned: OrdSet<Shard>,
    /// Whether the last count found more shards here than this node's share, and none that may move.
    is_pinned: bool,
    /// Whether the host closes its shards one by one, with [`Shards::close_next`].
    is_paced: bool,
    /// Whether it has withdrawn only for as long as another node takes shards.
    is_evacuated: bool,
    exclusion: Option<Exclusion>,
}

/// This node cannot own the saved state of the kind, so it has no shards.
#[derive(Debug, Clone, Copy)]
struct Exclusion {
    /// Whether it takes shards again afterwards.
    resumes: bool,
}

/// How long the host will be there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    Active,
    /// It takes no more shards, and closes those that it has once another host would take them.
    Withdrawn,
    /// All hosts have withdrawn, as when a whole cluster shuts down. It takes free shards, so that the accepted work can finish.
    LastResort,
    /// It closes those that it has.
    Stopping,
}

#[derive(Debug)]
struct Entry {
    name: Key,
    phase: Phase,
    /// The node of the last owner that was seen, and the node to which it said that the shard moves.
    last: Option<NodeInstance>,
    next: Option<NodeId>,
    last_owner: LastOwner,
    /// The rank of that owner's claim, and what has become of the claim.
    last_rank: Rank,
    last_fate: Fate,
    own: OwnClaim,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Held,
    Released,
    /// It has vanished with its node.
    Lost,
}

/// This host's latest claim to a shard.
#[derive(Debug, Default)]
struct OwnClaim {
    rank: Rank,
    /// The previous owner, if it was lost.
    lost_owner: Option<NodeInstance>,
    /// The claim to which it has given way, and which this host's next claim must follow.
    missed: Option<MissedClaim>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Standby,
    Opening { since: Duration },
    Open,
    Closing,
    Draining,
}

/// The host.
impl Shards {
    pub(super) fn new(
        now: Duration,
        (kind, shape): (Key, Shape),
        host: AnyPid,
        first_rank: Rank,
    ) -> Self {
        let mut elections = Turns::default();
        let entry = |shard| {
            elections.enter(now, shard);
            Entry {
                name: Name::of_shard(&kind, shard),
                phase: Phase::Standby,
                last: None,
                next: None,
                last_owner: LastOwner::default(),
                last_rank: first_rank,
                last_fate: Fate::Released,
                own: OwnClaim::default(),
            }
        };
        let all = (0..shape.slots).map(entry).collect();
        let status = Status::Active;
        let timers = OrdSet::new();
        let quiet_at = now + QUIET;
        Self {
            kind,
            shape,
            host,
            status,
            side: Side::default(),
            withdrawn: OrdSet::new(),
            majority: Majority::new(now),
            all,
            elections,
            timers,
            held: 0,
            versions: 0,
            quiet_at,
            count_at: None,
            view_at: None,
            has_checkpoints: false,
            introduction: None,
            mismatch_check_at: None,
            offers: OrdMap::new(),
            successors_named: None,
            pinned: OrdSet::new(),
            is_pinned: false,
            is_paced: false,
            is_evacuated: false,
            exclusion: None,
        }
    }

    /// Publishes that this node is a candidate.
    pub(super) fn publish_candidacy(
        &self,
        now: Duration,
        names: &mut names::State,
        changes: &mut names::Outbox,
    ) -> Result<(), NameError> {
        let shape = self.shape.clone();
        let offer = Offer { shape, stays: true, view: 0, is_pinned: false, lack: None };
        names.register(now, self.own_name(), &self.host, offer.to_metadata(), changes)
    }

    /// Checks all shards for the first time. A node that is alone has no election to wait for.
    pub(super) fn begin(&mut self, cx: &mut Context<'_>, is_alone: bool) {
        if !is_alone {
            self.introduce(cx);
        }
        for shard in 0..self.shape.slots {
            if is_alone {
                self.claim(cx, shard);
            }
            self.reconcile(cx, shard);
        }
    }

    pub(super) fn withdraw(&mut self, cx: &mut Context<'_>) {
        if let Some(exclusion) = &mut self.exclusion {
            exclusion.resumes = false;
        }
        if self.status == Status::Active {
            self.status = Status::Withdrawn;
            self.count_at = None;
            self.offer(cx);
        }
    }

    /// Like [`Shards::withdraw`], but the shards stay open until [`Shards::close_next`] closes them.
    pub(super) fn retire(&mut self, cx: &mut Context<'_>) {
        self.is_paced = true;
        self.is_evacuated = false;
        let was_active = self.is_active();
        self.withdraw(cx);
        if was_active && self.shape.has_residents {
            self.name_successors(cx);
        }
    }

    /// Closes all shards, even if no other node is known to take them.
    pub(super) fn exclude(&mut self, cx: &mut Context<'_>) {
        if self.exclusion.is_none() {
            let resumes = self.is_active();
            self.withdraw(cx);
            self.exclusion = Some(Exclusion { resumes });
            for shard in 0..self.shape.slots {
                self.close(cx, shard, None);
            }
        }
    }

    pub(super) fn readmit(&mut self, cx: &mut Context<'_>) {
        if self.exclusion.take().is_some_and(|it| it.resumes) {
            self.rejoin(cx);
        }
    }

    pub(super) const fn note_evacuated(&mut self) {
        self.is_evacuated = true;
    }

    pub(super) const fn is_evacuated(&self) -> bool {
        self.is_evacuated
    }

    pub(super) fn is_active(&self) -> bool {
        self.status == Status::Active
    }

    /// Closes one shard. Returns `None` if none is left, or if no other node would take it and the host is not stopping.
    pub(super) fn close_next(&mut self, cx: &mut Context<'_>, is_stopping: bool) -> Option<Shard> {
        if is_stopping && self.status != Status::Active {
            self.status = Status::Stopping;
        }

        let may_close = is_stopping || cx.candidates.staying().next().is_some();
        let is_held = |entry: &Entry| matches!(entry.phase, Phase::Open | Phase::Opening { .. });
        let next = (0..).zip(&self.all).find(|(_, entry)| is_held(entry)).map(|(shard, _)| shard);
        let next = next.filter(|_| may_close && self.status != Status::Active);
        self.is_paced = next.is_some();
        if let Some(shard) = next {
            let entry = self.all.get(usize::from(shard)).filter(|_| self.shape.has_residents);
            self.close(cx, shard, entry.and_then(|entry| entry.next.clone()));
        }
        next
    }

    /// Undoes [`Shards::withdraw`].
    pub(super) fn rejoin(&mut self, cx: &mut Context<'_>) {
        if let Some(exclusion) = &mut self.exclusion {
            exclusion.resumes = true;
        } else if matches!(self.status, Status::Withdrawn | Status::LastResort) {
            self.status = Status::Active;
            self.is_paced = false;
            self.is_evacuated = false;
            self.retract_successors(cx);
            self.elections = Turns::default();
            for shard in 0..self.shape.slots {
                self.elections.enter(cx.now, shard);
            }
            self.offer(cx);
            self.introduce(cx);
            for shard in 0..self.shape.slots {
                self.reconcile(cx, shard);
            }
        }
    }

    /// Whether this node has withdrawn, and still has shards.
    pub(super) fn is_leaving(&self) -> bool {
        self.status != Status::Active && self.held > 0
    }

    pub(super) const fn side(&self) -> Side {
        self.side
    }

    pub(super) const fn majority(&self) -> &Majority {
        &self.majority
    }

    /// Precedes [`Shards::on_candidates`], with the name of the candidate.
    pub(super) fn note_offer(&mut self, cx: &mut Context<'_>, name: &Key) {
        let Some((host, offer)) = cx.candidates.get(name) else { return };
        let mut present: Vec<_> = cx.candidates.staying().map(AnyPid::node).collect();
        present.push(self.host.node());
        if self.majority.on_offer(cx.now, host.instance(), offer.lack.as_ref(), &present) {
            self.offer(cx);
        }
    }

    pub(super) fn host(&self) -> &AnyPid {
        &self.host
    }

    pub(super) fn stop(&mut self, cx: &mut Context<'_>) {
        self.withdraw(cx);
        self.status = Status::Stopping;
        for shard in 0..self.shape.slots {
            self.close(cx, shard, None);
        }
    }

    pub(super) fn abandon(&mut self, cx: &mut Context<'_>, left: Vec<(Shard, Vec<Value>)>) {
        self.withdraw(cx);
        self.status = Status::Stopping;
        for (shard, values) in left {
            self.release(cx, shard, values);
        }
        for shard in 0..self.shape.slots {
            self.release(cx, shard, Vec::new());
        }
    }

    /// Ends the candidacy of a host that stops and has no shards any more.
    pub(super) fn end_if_done(&self, cx: &mut Context<'_>) -> bool {
        let is_done = self.status == Status::Stopping && self.held == 0;
        if is_done {
            let _ = cx.names.unregister(cx.now, &self.own_name(), cx.changes);
            self.order(cx, Order::End);
        }
        is_done
    }

    /// The offer of a candidate is new, different or gone. `changed` is that candidate if it has begun or ceased to take
    /// shards.
    pub(super) fn on_candidates(&mut self, cx: &mut Context<'_>, changed: Option<&AnyPid>) {
        let have_changed = changed.is_some();
        if let Some(changed) = changed {
            self.update_status(cx, changed);
            self.update_side(cx, changed);
        }
        if have_changed {
            let has_gone = !cx.candidates.staying().any(|host| Some(host) == changed);
            let quiet = if has_gone && self.has_checkpoints { LONG_QUIET } else { QUIET };
            self.quiet_at = self.quiet_at.max(cx.now + quiet);
            self.retract_offers(cx);
            self.view_at = Some(cx.now + cx.candidates.view_wait());
            self.publish_view_if_due(cx);
        }
        if cx.candidates.admit(self.host.node(), &self.shape).is_err() {
            self.mismatch_check_at.get_or_insert(cx.now + MISMATCH_CHECK_AFTER);
        }
        // Its own withdrawal is such a change too.
        if have_changed
            && self.status == Status::Withdrawn
            && !self.is_paced
            && cx.candidates.staying().next().is_some()
        {
            for shard in 0..self.shape.slots {
                self.close(cx, shard, None);
            }
        }
        if let Some(changed) = changed {
            self.restart_elections_after_withdrawal(cx, changed);
        }
        self.count_soon(cx.now);
    }

    /// The releases of a host that leaves may be handled before its withdrawal. They then look like lost conflicts, whose
    /// elections wait for the winner's claim. The withdrawal shows that no such claim is coming.
    fn restart_elections_after_withdrawal(&mut self, cx: &mut Context<'_>, changed: &AnyPid) {
        let is_staying = cx.candidates.staying().any(|host| host == changed);
        let is_connected = cx.names.facts().home(changed.instance()).is_some();
        if is_staying || !is_connected || *changed == self.host {
            return;
        }

        for shard in 0..self.shape.slots {
            let Some(entry) = self.all.get(usize::from(shard)) else { continue };
            if entry.last.as_ref() == Some(changed.instance())
                && entry.next.is_none()
                && cx.names.whereis(&entry.name).is_none()
            {
                self.on_changed(cx, shard, true);
            }
        }
    }

    fn publish_view_if_due(&mut self, cx: &mut Context<'_>) {
        if self.view_at.take_if(|at| *at <= cx.now).is_some() {
            self.offer(cx);
        }
    }

    /// Makes a withdrawn host take shards for as long as no other host does. `changed` has begun or ceased to take shards.
    fn update_status(&mut self, cx: &mut Context<'_>, changed: &AnyPid) {
        if cx.candidates.staying().next().is_some() {
            if self.status == Status::LastResort {
                self.status = Status::Withdrawn;
            }
            return;
        }

        // A host that is merely out of reach may still be serving, unless it was draining too.
        let is_other = *changed != self.host;
        let is_lost = is_other && cx.names.facts().home(changed.instance()).is_none();
        if is_lost && !changed.is_on_leaving_node() {
            return;
        }

        if self.is_evacuated && is_other {
            self.rejoin(cx);
        } else if self.status == Status::Withdrawn {
            self.status = Status::LastResort;
            for shard in 0..self.shape.slots {
                self.reconcile(cx, shard);
            }
        }
    }

    /// A host that leaves as planned withdraws while it is still connected, so it does not count as lost.
    fn update_side(&mut self, cx: &mut Context<'_>, changed: &AnyPid) {
        let hosts: Vec<_> = cx.candidates.staying().map(AnyPid::node).collect();
        let present = hosts.len();
        let is_connected = |node: &NodeInstance| {
            node == self.host.instance() || cx.names.facts().home(node).is_some()
        };
        self.withdrawn.retain(is_connected);

        if cx.candidates.staying().any(|host| host == changed) {
            if !self.withdrawn.remove(changed.instance()) {
                self.side.on_joined(cx.now, present);
            }
            self.majority.on_joined(cx.now, changed.node(), &hosts);
        } else if !is_connected(changed.instance()) {
            let is_new_fault = self.side.begin_fault(cx.now);
            if is_new_fault && self.shape.has_residents {
                self.order(cx, Order::Fault);
            }
            self.side.on_lost(cx.now, present);
            self.majority.on_lost(cx.now, changed.node(), &hosts);
        } else if self.side.has_lost_hosts(cx.now) {
            self.withdrawn.insert(changed.instance().clone());
        }
    }

    fn takes_shards(&self) -> bool {
        matches!(self.status, Status::Active | Status::LastResort) && self.exclusion.is_none()
    }

    pub(super) fn on_elapsed(&mut self, cx: &mut Context<'_>) {
        let now = cx.now;
        let expired: Vec<_> = self.timers.extract_if(..=(now, Shard::MAX), |_| true).collect();
        let due = expired.into_iter().map(|(_, shard)| shard).chain(self.elections.due(now));
        for shard in due {
            self.reconcile(cx, shard);
        }
        self.publish_view_if_due(cx);
        if self.count_at.take_if(|at| *at <= now).is_some() {
            self.rebalance(cx);
        }
        if self.mismatch_check_at.take_if(|at| *at <= now).is_some() {
            match cx.candidates.senior(cx.names) {
                Some(senior) if *senior != self.shape => self.stop(cx),
                Some(_) | None => self.on_candidates(cx, None),
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let deadlines = [
            timer,
            self.elections.deadline(),
            self.introduction.map(|introduction| introduction.until),
            self.view_at,
            self.count_at,
            self.mismatch_check_at,
        ];
        deadlines.into_iter().flatten().min()
    }

    fn own_name(&self) -> Key {
        Name::of_candidate(&self.kind, self.host.instance())
    }

    fn offer(&self, cx: &mut Context<'_>) {
        let shape = self.shape.clone();
        let stays = self.status == Status::Active;
        let (view, is_pinned) = (cx.candidates.view(), self.is_pinned);
        let lack = self.majority.lack(cx.now);
        let offer = Offer { shape, stays, view, is_pinned, lack };
        let _ = cx.names.set_metadata(cx.now, &self.own_name(), offer.to_metadata(), cx.changes);
    }

    fn order(&self, cx: &mut Context<'_>, order: Order) {
        cx.outbox.push(Output::Event(Event::Host(self.host.clone(), order)));
    }
}

/// One shard.
impl Shards {
    /// The name of a shard that the host was told to open, and has not reported as drained. The host may not have heard
    /// yet that it closes.
    pub(super) fn name_if_open(&self, shard: Shard) -> Option<&Key> {
        let entry = self.all.get(usize::from(shard))?;
        (!matches!(entry.phase, Phase::Standby | Phase::Opening { .. })).then_some(&entry.name)
    }

    /// The shards that have an owner, with its node.
    pub(super) fn owners<'a>(
        &'a self,
        names: &'a names::State,
    ) -> impl Iterator<Item = (Shard, &'a NodeId)> {
        let owner = |entry: &Entry| Some(names.whereis(&entry.name)?.pid.node());
        (0..).zip(&self.all).filter_map(move |(shard, entry)| Some((shard, owner(entry)?)))
    }

    pub(super) fn rank(&self, shard: Shard) -> Rank {
        self.all.get(usize::from(shard)).map_or(0, |entry| entry.own.rank)
    }

    /// Changes the rank with which this host's claim to a shard meets a conflict.
    pub(super) fn set_rank(&mut self, cx: &mut Context<'_>, shard: Shard, rank: Rank) {
        if let Some(entry) = self.all.get_mut(usize::from(shard))
            && entry.own.rank != rank
            && cx.names.set_stamp(cx.now, &entry.name, rank, cx.changes).is_ok()
        {
            entry.own.rank = rank;
        }
    }

    /// Closes an open shard, as after a conflict, if its claim ranks too low to follow the missed one. Returns whether it has
    /// done so.
    pub(super) fn give_way(
        &mut self,
        cx: &mut Context<'_>,
        shard: Shard,
        missed: MissedClaim,
    ) -> bool {
        let Some(entry) = self.all.get_mut(usize::from(shard)) else { return false };
        let is_too_low = self.side.must_give_way(cx.now, entry.own.rank, missed.rank);
        if entry.phase != Phase::Open || !is_too_low {
            return false;
        }

        entry.own.missed = Some(missed);
        self.close(cx, shard, None);
        true
    }

    pub(super) fn lost_owner(&self, shard: Shard) -> Option<NodeInstance> {
        self.all.get(usize::from(shard))?.own.lost_owner.clone()
    }

    /// Whether the host still has a shard that it has lost in a conflict, or to a missed claim.
    pub(super) fn has_lost(&self, names: &names::State, shard: Shard) -> bool {
        self.all.get(usize::from(shard)).is_some_and(|entry| {
            entry.phase != Phase::Standby
                && (entry.own.missed.is_some()
                    || names.whereis(&entry.name).is_none_or(|owner| owner.pid != self.host))
        })
    }

    pub(super) fn has_lost_any(&self, names: &names::State) -> bool {
        (0..self.shape.slots).any(|shard| self.has_lost(names, shard))
    }

    /// Something has happened to the claim to a shard, or only to its values.
    pub(super) fn on_changed(&mut self, cx: &mut Context<'_>, shard: Shard, is_claim: bool) {
        if is_claim {
            self.elections.note_changed(shard);
            self.count_soon(cx.now);
        }
        self.reconcile(cx, shard);
    }

    /// Gives up a shard whose actors have ended. The winner of a conflict gets no stale casts.
    pub(super) fn release(&mut self, cx: &mut Context<'_>, shard: Shard, mut values: Vec<Value>) {
        let is_lost = self.has_lost(cx.names, shard);
        let backlog: Vec<_> =
            values.extract_if(.., |value| is_lost && value.encoded.is_stale()).collect();
        if !backlog.is_empty() {
            let why = "another node took over the shard while a connection was lost, and may have handled later messages";
            let reason = DeadLetterReason::CannotHandOff(why.to_owned());
            let kind = self.kind.as_str().to_owned();
            cx.outbox.push(Output::Event(Event::DeadLetters { kind, backlog, reason }));
        }
        let Some(entry) = self.all.get_mut(usize::from(shard)) else { return };
        if std::mem::replace(&mut entry.phase, Phase::Standby) == Phase::Standby {
            return;
        }
        if let Some(missed) = &entry.own.missed {
            // The election then waits for as long as another host is connected to that owner.
            entry.last = Some(missed.owner.clone());
        }

        self.held -= 1;
        self.offers.remove(&shard);
        cx.names.hand_on_unbounded(&entry.name, values);
        let _ = cx.names.unregister(cx.now, &entry.name, cx.changes);
        self.on_changed(cx, shard, true);
    }

    /// Publishes the phase of a shard, which voids the pids that callers have of it.
    pub(super) fn publish(&mut self, cx: &mut Context<'_>, shard: Shard) {
        let Some(Entry { name, phase, next, .. }) = self.all.get(usize::from(shard)) else {
            return;
        };
        let stage = match phase {
            Phase::Standby | Phase::Draining => return,
            Phase::Opening { .. } => Stage::Opening,
            Phase::Open => Stage::Open,
            Phase::Closing => Stage::Closing,
        };
        self.versions += 1;
        let mark = metadata(&Mark { stage, edition: self.versions, next: next.clone() });
        let _ = cx.names.set_metadata(cx.now, name, mark, cx.changes);
    }

    /// Does what is to be done about a shard at this moment.
    fn reconcile(&mut self, cx: &mut Context<'_>, shard: Shard) {
        let Some(entry) = self.all.get_mut(usize::from(shard)) else { return };
        let owner = cx.names.whereis(&entry.name);
        if let Some(owner) = owner {
            entry.last = Some(owner.pid.instance().clone());
            entry.last_owner.note(cx.now, &owner.pid);
            entry.next = Mark::of(owner).and_then(|mark| mark.next);
            entry.last_rank = owner.claim.stamp().unwrap_or(entry.last_rank);
            entry.last_fate = Fate::Held;
        } else if entry.last_fate == Fate::Held {
            let home = entry.last.as_ref().and_then(|last| cx.names.facts().home(last));
            let is_own = entry.last.as_ref() == Some(self.host.instance());
            entry.last_fate = if home.is_some() || is_own { Fate::Released } else { Fate::Lost };
        }
        let now = cx.now;
        let is_own = owner.is_some_and(|owner| owner.pid == self.host);
        match entry.phase {
            Phase::Standby => {
                let is_available = owner.is_none() && self.takes_shards() && !self.is_new();
                let sight = if is_available { self.sight(cx, shard) } else { Sight::Taken };
                if self.elections.look(now, shard, sight) {
                    self.claim(cx, shard);
                }
            }
            Phase::Opening { .. } | Phase::Open if !is_own => self.close(cx, shard, None),
            Phase::Opening { since } => {
                let notes_due = || are_notes_due(cx.names, &entry.name).then_some(Duration::ZERO);
                let heard_at = cx.names.expected(&entry.name).or_else(notes_due);
                let until = heard_at.map(|at| at.max(since) + OPENING_MAX);
                if let Some(until) = until.filter(|until| now < *until) {
                    self.timers.insert((until, shard));
                } else {
                    entry.phase = Phase::Open;
                    self.order(cx, Order::Open(shard));
                    self.publish(cx, shard);
                }
            }
            Phase::Open if cx.names.has_values(&entry.name) => {
                self.order(cx, Order::Take(shard));
            }
            Phase::Closing => {
                entry.phase = Phase::Draining;
                self.order(cx, Order::Drain(shard));
            }
            Phase::Open | Phase::Draining => {}
        }
    }

    /// What this node sees of a shard that has no owner.
    fn sight(&self, cx: &mut Context<'_>, shard: Shard) -> Sight {
        let Some(Entry { name, last, next, last_owner, .. }) = self.all.get(usize::from(shard))
        else {
            return Sight::Taken;
        };
        let candidates = cx.candidates;
        let me = self.host.instance();
        let last = last.as_ref().filter(|last| *last != me && !last_owner.has_died(cx.now));
        if last.is_some_and(|last| cx.names.is_in_doubt(cx.now, last, candidates.staying()))
            || candidates.admit(&me.node, &self.shape).is_err()
        {
            return Sight::InDoubt;
        }
        // A host that stays and names no successor has lost the shard in a conflict. The winner's claim may still be on its way.
        let has_lost_conflict =
            |last| next.is_none() && candidates.staying().any(|host| host.instance() == last);
        let is_lost = last
            .is_some_and(|last| cx.names.facts().home(last).is_none() || has_lost_conflict(last));
        let weights = Turns::weights(name.as_str());
        let weight = |host: &AnyPid| {
            let is_next = next.as_ref() == Some(host.node());
            weights(host, if is_next { Standing::Holder } else { Standing::Ready } as u8)
        };
        let own = weight(&self.host);
        // The rank of a claim depends on the side, which counts a dead host as lost only once its candidacy is gone.
        let is_before = |host: &AnyPid| weight(host) > own || host.is_on_dead_node();
        let before = if self.status == Status::LastResort {
            candidates.hosts().filter(is_before).count()
        } else {
            candidates.staying().filter(|host| is_before(host)).count()
        };
        Sight::Free { rank: u32::try_from(before).unwrap_or(u32::MAX), is_lost }
    }

    fn claim(&mut self, cx: &mut Context<'_>, shard: Shard) {
        let Some(entry) = self.all.get_mut(usize::from(shard)) else { return };
        let name = entry.name.clone();
        let mark = metadata(&Mark { stage: Stage::Opening, edition: 0, next: None });
        let missed_rank = entry.own.missed.as_ref().map_or(0, |missed| missed.rank);
        let last_rank = entry.last_rank.max(missed_rank);
        let is_empty_copy = entry.last_fate == Fate::Lost && !self.has_checkpoints;
        let rank = self.side.rank_of_claim(cx.now, last_rank, is_empty_copy);
        let claimed = if self.shape.has_residents {
            cx.names.register_stamped(cx.now, name, &self.host, (mark, rank), cx.changes)
        } else {
            cx.names.register(cx.now, name, &self.host, mark, cx.changes)
        };
        if claimed.is_ok() {
            let lost_owner = if entry.last_fate == Fate::Lost { entry.last.clone() } else { None };
            entry.own = OwnClaim { rank, lost_owner, missed: None };
            entry.phase = Phase::Opening { since: cx.now };
            self.held += 1;
            self.elections.look(cx.now, shard, Sight::Own);
        }
    }

    /// Begins to give up a shard, if this node has it.
    fn close(&mut self, cx: &mut Context<'_>, shard: Shard, next: Option<NodeId>) {
        let Some(entry) = self.all.get_mut(usize::from(shard)) else { return };
        self.offers.remove(&shard);
        match entry.phase {
            Phase::Opening { .. } => self.release(cx, shard, Vec::new()),
            Phase::Open => {
                entry.phase = Phase::Closing;
                entry.next = next;
                self.timers.insert((cx.now, shard));
                self.publish(cx, shard);
                self.order(cx, Order::Shut(shard));
            }
            Phase::Standby | Phase::Closing | Phase::Draining => {}
        }
    }
}
