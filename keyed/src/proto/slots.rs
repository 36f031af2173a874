//! The slots of one kind, on a node that has declared it.
//!
//! ```text
//!   standby ── its turn ──▶ opening ── the values are here ──▶ open
//!      ▲                       │                                │ it moves, the host stops,
//!      │                       │ the name is lost               │ or the name is lost
//!      ├───────────────────────┘                                ▼
//!      └── the values are left ── draining ◀── callers know ── closing
//! ```
//!
//! The standbys of a slot take [turns](Turns) as those of a child do. The node that its last owner has named comes first.

mod rebalancing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_registry::Key;
use starlings_registry::proto::names::{self, NameError, Value};
use starlings_replication::proto::Output;
use starlings_runtime::{AnyPid, NodeId, NodeInstance, Sight, Standing, Turns};

use super::candidates::{Candidates, Shape};
use super::wire::{Mark, Name, Offer, Slot, Stage, metadata};
use super::{Event, Order, Outbox};
use rebalancing::SlotOffer;

/// How long the actors of a slot run on after it has closed, while a node of an earlier release is connected. Such a node
/// does not take back casts that arrive too late. 500 ms: longer than it takes to hear of the close.
const CLOSING: Duration = Duration::from_millis(500);

/// How long a slot waits for a node that has values for it, and sends nothing. 8 s: a node that is silent for so long
/// is lost. A value that comes later is an event.
const OPENING_MAX: Duration = Duration::from_secs(8);

/// How long no candidate has come or gone before slots are evened out. 10 s: in a rolling restart, the next node has gone
/// by then.
const QUIET: Duration = Duration::from_secs(10);

/// How long a host looks at another declaration of its kind before it gives way to it, or looks again. 1 s: until it
/// knows how long that one has stood.
const JUDGE_AFTER: Duration = Duration::from_secs(1);

/// What the slots read and change beside themselves.
pub(super) struct Surroundings<'a> {
    pub(super) now: Duration,
    pub(super) names: &'a mut names::State,
    pub(super) candidates: &'a Candidates,
    /// Whether no other node is connected.
    pub(super) is_alone: bool,
    pub(super) changes: &'a mut names::Outbox,
    pub(super) outbox: &'a mut Outbox,
}

#[derive(Debug)]
pub(super) struct Slots {
    kind: Key,
    shape: Shape,
    host: AnyPid,
    course: Course,
    all: Vec<Entry>,
    turns: Turns<Slot>,
    /// When slots that open or close are to be looked at.
    alarms: BTreeSet<(Duration, Slot)>,
    /// How many slots are no standbys.
    held: usize,
    editions: u64,
    /// When slots may be evened out, and when they are counted for that.
    quiet_at: Duration,
    count_at: Option<Duration>,
    /// Set while a candidate has declared the kind differently.
    judge_at: Option<Duration>,
    /// The open slots that move as soon as their takers know of it.
    offers: BTreeMap<Slot, SlotOffer>,
    /// Whether the host closes its slots one by one, with [`Slots::close_next`].
    is_paced: bool,
}

/// How long the host will be there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Course {
    Stays,
    /// It takes no more slots, and closes those that it has once another host would take them.
    Withdrawn,
    /// It closes those that it has.
    Stops,
}

#[derive(Debug)]
struct Entry {
    name: Key,
    phase: Phase,
    /// The node of the last owner that was seen, and the node to which it said that the slot moves.
    last: Option<NodeInstance>,
    next: Option<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Standby,
    Opening { since: Duration },
    Open,
    Closing { until: Duration },
    Draining,
}

/// The host.
impl Slots {
    pub(super) fn new(now: Duration, (kind, shape): (Key, Shape), host: AnyPid) -> Self {
        let mut turns = Turns::default();
        let entry = |slot| {
            turns.enter(now, slot);
            Entry {
                name: Name::of_slot(&kind, slot),
                phase: Phase::Standby,
                last: None,
                next: None,
            }
        };
        let all = (0..shape.slots).map(entry).collect();
        let (course, alarms, quiet_at) = (Course::Stays, BTreeSet::new(), now + QUIET);
        Self {
            kind,
            shape,
            host,
            course,
            all,
            turns,
            alarms,
            held: 0,
            editions: 0,
            quiet_at,
            count_at: None,
            judge_at: None,
            offers: BTreeMap::new(),
            is_paced: false,
        }
    }

    /// Publishes that this node is a candidate.
    pub(super) fn stand(
        &self,
        now: Duration,
        names: &mut names::State,
        changes: &mut names::Outbox,
    ) -> Result<(), NameError> {
        let offer = Offer { shape: self.shape.clone(), stays: true, view: 0 };
        names.register(now, self.own_name(), &self.host, metadata(&offer), changes)
    }

    /// Takes the first look at all slots. A node that is alone has no turn to wait for.
    pub(super) fn begin(&mut self, around: &mut Surroundings<'_>) {
        for slot in 0..self.shape.slots {
            if around.is_alone {
                self.claim(around, slot);
            }
            self.look(around, slot);
        }
    }

    pub(super) fn withdraw(&mut self, around: &mut Surroundings<'_>) {
        if self.course == Course::Stays {
            (self.course, self.turns, self.count_at) = (Course::Withdrawn, Turns::default(), None);
            self.offer(around);
        }
    }

    /// Like [`Slots::withdraw`], but the slots stay open until [`Slots::close_next`] closes them.
    pub(super) fn retire(&mut self, around: &mut Surroundings<'_>) {
        self.is_paced = true;
        self.withdraw(around);
    }

    /// Closes one slot. Returns `None` if none is left, or if no other node would take it and the host is not stopping.
    pub(super) fn close_next(
        &mut self,
        around: &mut Surroundings<'_>,
        is_stopping: bool,
    ) -> Option<Slot> {
        let may_close = is_stopping || around.candidates.staying().next().is_some();
        let is_held = |entry: &Entry| matches!(entry.phase, Phase::Open | Phase::Opening { .. });
        let next = (0..).zip(&self.all).find(|(_, entry)| is_held(entry)).map(|(slot, _)| slot);
        let next = next.filter(|_| may_close && self.course != Course::Stays);
        self.is_paced = next.is_some();
        next.inspect(|slot| self.close(around, *slot, None))
    }

    /// Undoes [`Slots::withdraw`].
    pub(super) fn rejoin(&mut self, around: &mut Surroundings<'_>) {
        if self.course == Course::Withdrawn {
            (self.course, self.is_paced) = (Course::Stays, false);
            (0..self.shape.slots).for_each(|slot| self.turns.enter(around.now, slot));
            self.offer(around);
            (0..self.shape.slots).for_each(|slot| self.look(around, slot));
        }
    }

    /// Whether this node has withdrawn, and still has slots.
    pub(super) fn is_leaving(&self) -> bool {
        self.course != Course::Stays && self.held > 0
    }

    pub(super) fn host(&self) -> &AnyPid {
        &self.host
    }

    pub(super) fn stop(&mut self, around: &mut Surroundings<'_>) {
        self.withdraw(around);
        self.course = Course::Stops;
        (0..self.shape.slots).for_each(|slot| self.close(around, slot, None));
    }

    pub(super) fn abandon(&mut self, around: &mut Surroundings<'_>, left: Vec<(Slot, Vec<Value>)>) {
        self.withdraw(around);
        self.course = Course::Stops;
        left.into_iter().for_each(|(slot, values)| self.release(around, slot, values));
        (0..self.shape.slots).for_each(|slot| self.release(around, slot, Vec::new()));
    }

    /// Ends the candidacy of a host that stops and has no slots any more.
    pub(super) fn end_if_done(&self, around: &mut Surroundings<'_>) -> bool {
        let is_done = self.course == Course::Stops && self.held == 0;
        if is_done {
            let _ = around.names.unregister(around.now, &self.own_name(), around.changes);
            self.order(around, Order::End);
        }
        is_done
    }

    /// The offer of a candidate is new, different or gone.
    pub(super) fn on_candidates(&mut self, around: &mut Surroundings<'_>, have_changed: bool) {
        if have_changed {
            self.quiet_at = around.now + QUIET;
            self.retract_offers(around);
            self.offer(around);
        }
        if around.candidates.admit(self.host.node(), &self.shape).is_err() {
            self.judge_at.get_or_insert(around.now + JUDGE_AFTER);
        }
        // Its own withdrawal is such a change too.
        if have_changed
            && self.course == Course::Withdrawn
            && !self.is_paced
            && around.candidates.staying().next().is_some()
        {
            (0..self.shape.slots).for_each(|slot| self.close(around, slot, None));
        }
        self.count_soon(around.now);
    }

    pub(super) fn on_elapsed(&mut self, around: &mut Surroundings<'_>) {
        let now = around.now;
        let rung: Vec<_> = self.alarms.extract_if(..=(now, Slot::MAX), |_| true).collect();
        let due = rung.into_iter().map(|(_, slot)| slot).chain(self.turns.due(now));
        due.for_each(|slot| self.look(around, slot));
        if self.count_at.take_if(|at| *at <= now).is_some() {
            self.rebalance(around);
        }
        if self.judge_at.take_if(|at| *at <= now).is_some() {
            match around.candidates.senior(around.names) {
                Some(senior) if *senior != self.shape => self.stop(around),
                Some(_) | None => self.on_candidates(around, false),
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let alarm = self.alarms.first().map(|(at, _)| *at);
        [alarm, self.turns.deadline(), self.count_at, self.judge_at].into_iter().flatten().min()
    }

    fn own_name(&self) -> Key {
        Name::of_candidate(&self.kind, self.host.instance())
    }

    fn offer(&self, around: &mut Surroundings<'_>) {
        let (shape, stays) = (self.shape.clone(), self.course == Course::Stays);
        let offer = metadata(&Offer { shape, stays, view: around.candidates.view() });
        let _ = around.names.set_metadata(around.now, &self.own_name(), offer, around.changes);
    }

    fn order(&self, around: &mut Surroundings<'_>, order: Order) {
        around.outbox.push(Output::Event(Event::Host(self.host.clone(), order)));
    }
}

/// One slot.
impl Slots {
    /// The name of a slot that the host was told to open, and has not reported as drained. The host may not have heard
    /// yet that it closes.
    pub(super) fn name_if_open(&self, slot: Slot) -> Option<&Key> {
        let entry = self.all.get(usize::from(slot))?;
        (!matches!(entry.phase, Phase::Standby | Phase::Opening { .. })).then_some(&entry.name)
    }

    /// Something has happened to the claim to a slot, or only to its values.
    pub(super) fn on_changed(&mut self, around: &mut Surroundings<'_>, slot: Slot, is_claim: bool) {
        if is_claim {
            self.turns.note_changed(slot);
            self.count_soon(around.now);
        }
        self.look(around, slot);
    }

    /// Gives up a slot whose actors have ended.
    pub(super) fn release(
        &mut self,
        around: &mut Surroundings<'_>,
        slot: Slot,
        values: Vec<Value>,
    ) {
        let Some(entry) = self.all.get_mut(usize::from(slot)) else { return };
        if std::mem::replace(&mut entry.phase, Phase::Standby) == Phase::Standby {
            return;
        }
        self.held -= 1;
        self.offers.remove(&slot);
        around.names.hand_on_unbounded(&entry.name, values);
        let _ = around.names.unregister(around.now, &entry.name, around.changes);
        self.on_changed(around, slot, true);
    }

    /// Publishes the phase of a slot, which voids the pids that callers have of it.
    pub(super) fn publish(&mut self, around: &mut Surroundings<'_>, slot: Slot) {
        let Some(Entry { name, phase, next, .. }) = self.all.get(usize::from(slot)) else { return };
        let stage = match phase {
            Phase::Standby | Phase::Draining => return,
            Phase::Opening { .. } => Stage::Opening,
            Phase::Open => Stage::Open,
            Phase::Closing { .. } => Stage::Closing,
        };
        self.editions += 1;
        let mark = metadata(&Mark { stage, edition: self.editions, next: next.clone() });
        let _ = around.names.set_metadata(around.now, name, mark, around.changes);
    }

    /// Does what is to be done about a slot at this moment.
    fn look(&mut self, around: &mut Surroundings<'_>, slot: Slot) {
        let Some(entry) = self.all.get_mut(usize::from(slot)) else { return };
        let owner = around.names.whereis(&entry.name);
        if let Some(owner) = owner {
            entry.last = Some(owner.pid.instance().clone());
            entry.next = Mark::of(owner).and_then(|mark| mark.next);
        }
        let (now, is_own) = (around.now, owner.is_some_and(|owner| owner.pid == self.host));
        match entry.phase {
            Phase::Standby => {
                let sight = if owner.is_some() { Sight::Taken } else { self.sight(around, slot) };
                if self.turns.look(now, slot, sight) {
                    self.claim(around, slot);
                }
            }
            Phase::Opening { .. } | Phase::Open if !is_own => self.close(around, slot, None),
            Phase::Opening { since } => {
                let heard_at = around.names.expected(&entry.name);
                let until = heard_at.map(|at| at.max(since) + OPENING_MAX);
                if let Some(until) = until.filter(|until| now < *until) {
                    self.alarms.insert((until, slot));
                } else {
                    entry.phase = Phase::Open;
                    self.order(around, Order::Open(slot));
                    self.publish(around, slot);
                }
            }
            Phase::Open if around.names.has_values(&entry.name) => {
                self.order(around, Order::Take(slot));
            }
            Phase::Closing { until } if until <= now => {
                entry.phase = Phase::Draining;
                self.order(around, Order::Drain(slot));
            }
            Phase::Open | Phase::Closing { .. } | Phase::Draining => {}
        }
    }

    /// What this node sees of a slot that has no owner.
    fn sight(&self, around: &mut Surroundings<'_>, slot: Slot) -> Sight {
        let Some(Entry { name, last, next, .. }) = self.all.get(usize::from(slot)) else {
            return Sight::Taken;
        };
        let (candidates, me) = (around.candidates, self.host.instance());
        let last = last.as_ref().filter(|last| *last != me && self.course == Course::Stays);
        if last.is_some_and(|last| around.names.is_in_doubt(around.now, last, candidates.staying()))
            || candidates.admit(&me.node, &self.shape).is_err()
        {
            return Sight::InDoubt;
        }
        let is_lost = last.is_some_and(|last| around.names.facts().home(last).is_none());
        let weights = Turns::weights(name.as_str());
        let weight = |host: &AnyPid| {
            let is_next = next.as_ref() == Some(host.node());
            weights(host, if is_next { Standing::Holder } else { Standing::Ready } as u8)
        };
        let own = weight(&self.host);
        let before = candidates.staying().filter(|host| weight(host) > own).count();
        Sight::Free { rank: u32::try_from(before).unwrap_or(u32::MAX), is_lost }
    }

    fn claim(&mut self, around: &mut Surroundings<'_>, slot: Slot) {
        let Some(entry) = self.all.get_mut(usize::from(slot)) else { return };
        let (name, mark) =
            (entry.name.clone(), Mark { stage: Stage::Opening, edition: 0, next: None });
        if around
            .names
            .register(around.now, name, &self.host, metadata(&mark), around.changes)
            .is_ok()
        {
            entry.phase = Phase::Opening { since: around.now };
            self.held += 1;
            self.turns.look(around.now, slot, Sight::Own);
        }
    }

    /// Begins to give up a slot, if this node has it.
    fn close(&mut self, around: &mut Surroundings<'_>, slot: Slot, next: Option<NodeId>) {
        let Some(entry) = self.all.get_mut(usize::from(slot)) else { return };
        self.offers.remove(&slot);
        match entry.phase {
            Phase::Opening { .. } => self.release(around, slot, Vec::new()),
            Phase::Open => {
                let wait = if around.names.has_earlier_peers() { CLOSING } else { Duration::ZERO };
                let until = around.now + wait;
                (entry.phase, entry.next) = (Phase::Closing { until }, next);
                self.alarms.insert((until, slot));
                self.publish(around, slot);
                self.order(around, Order::Shut(slot));
            }
            Phase::Standby | Phase::Closing { .. } | Phase::Draining => {}
        }
    }
}
