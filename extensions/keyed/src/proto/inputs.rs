//! Passes the driver's inputs to the names, and each resulting change of a name to the shards of its kind.

use std::time::Duration;

use starlings_registry::Key;
use starlings_registry::internal::keyed::names::{self, News};
use starlings_replication::Holding;
use starlings_replication::internal::proto::{Input, Machine, Output, SessionLoss};
use starlings_runtime::NodeInstance;

use super::candidates::FEW_NODES;
use super::shards::Shards;
use super::wire::{Name, Shard, shard_of};
use super::{Event, Outbox, State, late};

/// The pause after a broadcast, for each recipient beyond the first [`FEW_NODES`]. The changes that are made meanwhile are sent
/// together, so a node sends at most about 2,000 messages a second.
const PAUSE_PER_RECIPIENT: Duration = Duration::from_micros(500);

/// The longest such pause. Calls to a moving shard wait for several of them.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The part of a name that has changed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NameChange {
    /// Its owner, or the owner's metadata.
    Claim,
    /// Only the values that are handed off under it.
    Values,
}

impl Machine for State {
    type Event = Event;

    fn on_open(&mut self) {
        self.names.on_open();
    }

    fn on_session_lost(&mut self, now: Duration, loss: &SessionLoss<'_>) {
        self.names.on_session_lost(now, loss);
    }

    /// The actors of a shard that was lost in a conflict may not have been told to stop yet.
    fn is_ready(&self) -> bool {
        self.own_kinds_where(|shards| shards.has_lost_any(&self.names)).is_empty()
    }

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        if matches!(input, Input::Elapsed) {
            if now < self.paused_until {
                return;
            }

            // The shards go first, so that the names send the resulting changes in this same step.
            let due = self.own_kinds_where(|shards| shards.deadline().is_some_and(|at| at <= now));
            for kind in due {
                self.with_shards(now, &kind, outbox, Shards::on_elapsed);
            }
        }

        let mut changes = Vec::new();
        self.names.handle(now, input, &mut changes);
        self.pause_after_broadcasts(now, &changes);
        self.peers = self.names.facts().own().lacking().count();
        self.settle(now, changes, outbox);

        for kind in self.own_kinds_where(Shards::is_new) {
            self.with_shards(now, &kind, outbox, Shards::check_introduction);
        }
        for kind in self.own_kinds_where(Shards::has_offers) {
            self.with_shards(now, &kind, outbox, Shards::close_accepted);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let shards = self.kinds.values().filter_map(|kind| kind.shards.as_ref()?.deadline());
        let earliest = shards.chain(self.names.deadline()).min()?;
        Some(earliest.max(self.paused_until))
    }

    fn has_left(&self) -> bool {
        // The values of a free shard are worth waiting for only if some host is going to take it.
        let has_receiver = self.names.has_values_in_transit() || self.is_handing_on();
        self.names.has_left() || !has_receiver
    }

    fn taken(&self) -> u64 {
        self.names.taken()
    }

    fn holding(&self) -> Holding {
        self.names.holding()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.names.lacks(peer)
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        self.names.needs(peer)
    }
}

impl State {
    fn pause_after_broadcasts(&mut self, now: Duration, outputs: &names::Outbox) {
        for output in outputs {
            if let Output::Send { to, .. } = output {
                let further = u32::try_from(to.len().saturating_sub(FEW_NODES)).unwrap_or(u32::MAX);
                let pause = PAUSE_MAX.min(PAUSE_PER_RECIPIENT * further);
                self.paused_until = self.paused_until.max(now + pause);
            }
        }
    }

    /// Reacts to the names that have changed. That can change further names, so it repeats until none does.
    pub(super) fn settle(
        &mut self,
        now: Duration,
        mut changes: names::Outbox,
        outbox: &mut Outbox,
    ) {
        loop {
            let outputs = std::mem::take(&mut changes);
            let news = self.names.take_news();
            if outputs.is_empty() && news.is_empty() {
                return;
            }

            for output in outputs {
                match output.event() {
                    Ok(names::Event::Changed { name, .. }) => {
                        self.on_name(now, &name, NameChange::Claim, &mut changes, outbox);
                    }
                    Ok(names::Event::Conflict { .. } | names::Event::Moved { .. }) => {}
                    Err(other) => outbox.push(other),
                }
            }

            for news in news {
                if let News::Metadata(name) = &news {
                    self.on_name(now, name, NameChange::Claim, &mut changes, outbox);
                } else if let News::Values(name) = &news {
                    self.on_name(now, name, NameChange::Values, &mut changes, outbox);
                } else if let News::Dropped { name, count, why } = news {
                    outbox.push(Output::Event(Event::Dropped(name, count, why)));
                } else if let News::DeadLetters { name, backlog, reason } = news {
                    let kind = match Name::parse(&name) {
                        Some((kind, _)) => kind.to_owned(),
                        None => String::new(),
                    };
                    outbox.push(Output::Event(Event::DeadLetters { kind, backlog, reason }));
                }
            }
        }
    }

    /// Passes a change of a name to the kind that the name belongs to.
    fn on_name(
        &mut self,
        now: Duration,
        name: &Key,
        change: NameChange,
        changes: &mut names::Outbox,
        outbox: &mut Outbox,
    ) {
        let Some((kind, what)) = Name::parse(name) else { return };
        let Ok(key) = Key::new(kind) else { return };

        match what {
            Name::Late(shard) => self.act(now, kind, changes, outbox, |shards, cx| {
                shards.on_changed(cx, shard, false);
            }),
            Name::Shard(shard) => {
                let is_claim = change == NameChange::Claim;
                let mut cx = late::Context { now, names: &mut self.names, changes };
                self.late.tell_owner(&mut cx, name);
                self.act(now, kind, changes, outbox, |shards, cx| {
                    shards.on_changed(cx, shard, is_claim);
                });

                self.reshard(&key, shard, name);
                if is_claim {
                    outbox.push(Output::Event(Event::Routed(key, shard, self.route(name))));
                }
            }
            Name::Candidate => {
                let known = self.kinds.entry(key.clone()).or_default();
                let before = known.candidates.shape();
                let changed = known.candidates.set(name, self.names.whereis(name));
                if changed.is_some() {
                    known.views_due_at = now + known.candidates.view_wait();
                }
                let shape = known.candidates.shape();
                if shape.is_none() && known.shards.is_none() {
                    self.kinds.remove(kind);
                }

                if shape != before {
                    self.reshard_all(&key);
                    outbox.push(Output::Event(Event::Shaped(key, shape)));
                }
                self.act(now, kind, changes, outbox, |shards, cx| {
                    shards.note_offer(cx, name);
                    shards.on_candidates(cx, changed.as_ref());
                });
            }
        }
    }

    fn reshard_all(&mut self, kind: &Key) {
        let names: Vec<_> = self.names.names_with_values().cloned().collect();
        for name in &names {
            if let Some((of_kind, Name::Shard(shard))) = Name::parse(name)
                && of_kind == kind.as_str()
            {
                self.reshard(kind, shard, name);
            }
        }
    }

    /// Puts the values of a shard that the kind does not have any more into the shards of their keys.
    fn reshard(&mut self, kind: &Key, shard: Shard, name: &Key) {
        let Some(known) = self.kinds.get(kind) else { return };
        if !self.names.has_values(name) {
            return;
        }
        let Some(Ok(shape)) = known.candidates.shape() else { return };
        if shard < shape.slots {
            return;
        }

        for value in self.names.take_values(name) {
            let target = Name::of_shard(kind, shard_of(&value.key, shape.slots));
            self.names.hand_on_unbounded(&target, vec![value]);
        }
    }

    /// Lists the kinds that this node has declared, and whose shards meet a condition.
    fn own_kinds_where(&self, condition: impl Fn(&Shards) -> bool) -> Vec<Key> {
        let mut names = Vec::new();
        for (name, kind) in &self.kinds {
            if let Some(shards) = &kind.shards
                && condition(shards)
            {
                names.push(name.clone());
            }
        }
        names
    }
}
