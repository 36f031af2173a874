//! What a successor needs from the registry: the previous owner's handoff values, and whether that owner is really
//! gone.

use std::time::Duration;

use starlings_replication::internal::proto::{Input, Output};
use starlings_runtime::{AnyPid, DeadLetterReason, NodeInstance};

use super::wire::{ACK, VALUES, Value};
use super::{Claims, Fact, LEFT_BY, Outbox, Owner, State};
use crate::key::Key;

/// Notifications other than the [events](super::Event) about owners.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum News {
    /// Values for a name have arrived or left, on this node or another.
    Values(Key),
    /// A name has kept its owner, but its metadata may have changed.
    Metadata(Key),
    /// Values were dropped.
    Dropped {
        /// The name that they were meant for.
        name: Key,
        /// The number of values that are lost.
        count: usize,
        /// The reason, for the log.
        why: &'static str,
    },
    /// Casts that were handed off cannot be delivered.
    DeadLetters {
        /// The name that they were meant for.
        name: Key,
        /// The chunks that hold them.
        backlog: Vec<Value>,
        /// Why they were dropped.
        reason: DeadLetterReason,
    },
    /// Casts have waited on this node for 30 s, during which their name has had no owner. They are kept unless the
    /// caller [drops](State::drop_backlog) them.
    Overdue(Key),
    /// The last owner of a free name has finished its work.
    Finished(Key),
}

impl State {
    /// Stores values for the current or next owner of a name. The caller must withdraw its claim only afterwards, so
    /// that no node sees the name free without seeing the values.
    pub fn hand_on(&mut self, name: &Key, values: Vec<Value>) {
        self.hand_on_unbounded(name, values);
        while let Some(oldest) = self.handoffs.oldest_over_limit() {
            self.drop_values(&oldest, "too many handoff states are waiting for a successor");
        }
    }

    /// Like [`State::hand_on`], for values that are bounded elsewhere. No values are dropped to make room.
    pub fn hand_on_unbounded(&mut self, name: &Key, values: Vec<Value>) {
        self.handoffs.add(name, values);
        self.route_values(name);
    }

    /// Returns the number of values on this node.
    #[must_use]
    pub fn count_values(&self) -> usize {
        self.handoffs.count()
    }

    /// Whether values or their acknowledgements still have to reach a connected node.
    #[must_use]
    pub fn has_values_in_transit(&self) -> bool {
        self.handoffs.deadline().is_some()
    }

    /// Takes the values for a name that are on this node.
    pub fn take_values(&mut self, name: &Key) -> Vec<Value> {
        let values = self.handoffs.take(name);
        if !values.is_empty() {
            self.publish_left(name);
        }
        values
    }

    /// Drops the casts that wait on this node for the owner of a name.
    pub fn drop_backlog(&mut self, name: &Key, reason: DeadLetterReason) {
        let backlog = self.handoffs.take_backlog(name);
        if !backlog.is_empty() {
            self.publish_left(name);
            self.news.push(News::DeadLetters { name: name.clone(), backlog, reason });
        }
    }

    /// Drops all casts that wait on this node, because it is shutting down.
    pub fn drop_backlogs(&mut self) {
        for name in self.handoffs.names().cloned().collect::<Vec<_>>() {
            self.drop_backlog(&name, DeadLetterReason::Shutdown);
            let backlog = self.handoffs.take_unacknowledged_backlog(&name);
            if !backlog.is_empty() {
                let why = "the node to which it was sent has not confirmed it, and may or may not handle it";
                let reason = DeadLetterReason::CannotHandOff(why.to_owned());
                self.news.push(News::DeadLetters { name, backlog, reason });
            }
        }
    }

    /// Returns the names that have values on this node, possibly with duplicates.
    pub fn names_with_values(&self) -> impl Iterator<Item = &Key> {
        self.handoffs.names()
    }

    /// Whether values for a name are on this node.
    #[must_use]
    pub fn has_values(&self, name: &Key) -> bool {
        self.handoffs.has(name)
    }

    /// If values for a name are on other nodes or in flight to them, returns when a batch last arrived from one of
    /// those nodes, or zero if none has. Values are also expected while the news of an owner's exit is ahead of its node's
    /// facts.
    #[must_use]
    pub fn expected(&self, name: &Key) -> Option<Duration> {
        let is_unannounced = self.expects_release(name);
        self.handoffs.expected(name).or_else(|| is_unannounced.then_some(Duration::ZERO))
    }

    /// Whether the last owner of an apparently free name may still hold it. That is so if its node is lost but another
    /// candidate can reach it, or if its node has reconnected and its claims have not arrived yet.
    ///
    /// The first call about a lost node queries the other nodes, whose answers take a round trip.
    pub fn is_in_doubt<'a>(
        &mut self,
        now: Duration,
        last: &NodeInstance,
        candidates: impl Iterator<Item = &'a AnyPid>,
    ) -> bool {
        if last == self.me() || self.facts.home(last).is_some() {
            return self.facts.lacks(last);
        }
        let others: Vec<_> =
            candidates.map(AnyPid::instance).filter(|it| *it != self.me()).collect();
        !others.is_empty()
            && self.reachability.ask(now, &mut self.facts, last).any(|by| others.contains(&by))
    }

    /// Takes the notifications that have accumulated since the last call.
    pub fn take_news(&mut self) -> Vec<News> {
        std::mem::take(&mut self.news)
    }

    /// The owner that inherits the values for a name. A claim that may still fail inherits nothing.
    #[must_use]
    pub fn heir(&self, name: &Key) -> Option<&Owner> {
        self.whereis(name).filter(|owner| !owner.claim.is_starting())
    }

    /// Routes the values for a name to its heir, if it has one. Otherwise, starts the wait of their backlog, unless it
    /// is running.
    pub(crate) fn route_values(&mut self, name: &Key) {
        if !self.handoffs.has(name) {
            return;
        }
        let to = self.heir(name).map(|owner| owner.home().instance().clone());
        let backlog = self.handoffs.route(name, to.as_ref());
        if !backlog.is_empty() {
            let why = "its node was lost before confirming the cast, which may have been handled";
            let reason = DeadLetterReason::CannotHandOff(why.to_owned());
            self.news.push(News::DeadLetters { name: name.clone(), backlog, reason });
        }
        self.publish_left(name);
        self.news.push(News::Values(name.clone()));
    }

    /// Passes an input to the handoffs. Returns `true` if it is a handoff message, which needs no further handling.
    pub(super) fn on_handoff(
        &mut self,
        now: Duration,
        input: &Input<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        match input {
            Input::Up { home, .. } => {
                // As with facts, only the latest incarnation of a node counts.
                let incarnations = self.handoffs.incarnations_of(home.node());
                if incarnations.iter().all(|incarnation| incarnation <= home.instance()) {
                    let earlier =
                        incarnations.iter().filter(|incarnation| *incarnation < home.instance());
                    for incarnation in earlier {
                        self.on_peer_down(incarnation);
                    }
                    self.handoffs.on_up(home.instance());
                }
            }
            Input::Down(peer) => self.on_peer_down(peer),
            Input::Refused(peer) => self.handoffs.on_refused(now, peer),
            Input::Leaving => self.handoffs.set_leaving(true),
            Input::Elapsed => {
                self.news.extend(self.handoffs.take_overdue(now).into_iter().map(News::Overdue));
                let sends = self.handoffs.sends(now).into_iter();
                outbox.extend(sends.map(|(to, bytes)| Output::Send { to: vec![to], bytes }));
            }
            Input::Received { from, message } if message.number == VALUES => {
                let Some((values, _)) = message.read() else {
                    outbox.push(Output::refusal(
                        from,
                        message,
                        "the handoff state in the message is malformed",
                    ));
                    return true;
                };
                let names = &self.names;
                let me = self.facts.me().instance();
                let is_own = |name: &Key| {
                    names
                        .get(name)
                        .and_then(Claims::owner)
                        .is_some_and(|it| it.pid.instance() == me)
                };
                for (name, values) in self.handoffs.on_values(now, from, values, is_own) {
                    self.hand_on(&name, values);
                    self.handoffs.note_received(&name);
                }
                return true;
            }
            Input::Received { from, message } if message.number == ACK => {
                let number = message.read().map(|(number, _)| number);
                let names = number.map(|number| self.handoffs.on_ack(from, number));
                for name in names.into_iter().flatten() {
                    self.publish_left(&name);
                    self.news.push(News::Values(name));
                }
                return true;
            }
            Input::Received { .. } | Input::Ended(_) => {}
        }
        false
    }

    fn on_peer_down(&mut self, peer: &NodeInstance) {
        for name in self.handoffs.on_down(peer) {
            // Names owned through the lost node are removed later, and their values are rerouted then.
            if self.whereis(&name).is_some_and(|owner| owner.home().instance() != peer) {
                self.route_values(&name);
            }
        }
    }

    fn drop_values(&mut self, name: &Key, why: &'static str) {
        self.drop_backlog(name, DeadLetterReason::CannotHandOff(why.to_owned()));
        let count = self.take_values(name).len();
        self.news.extend((count > 0).then(|| News::Dropped { name: name.clone(), count, why }));
    }

    fn publish_left(&mut self, name: &Key) {
        // If this node has reached its limit on facts, the successor does not wait, and receives the values as events.
        let _ =
            self.facts.put((LEFT_BY, name.clone()), self.handoffs.has(name).then_some(Fact::Left));
    }
}
