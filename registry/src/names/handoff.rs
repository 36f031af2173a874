//! State handoff between the owners of a name: from the exiting actor to the registry, and from there to its successor.
//!
//! Values are always sent to the owner of the name. This one rule serves a move, a conflict and a failed start, whereas
//! fetching would need a rule for each.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::hosting::{Handoff, NodeForHosting};
use starlings_runtime::internal::names::NameClaim;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Problem, Recipient};
use starlings_runtime::{AnyPid, DeadLetterReason, Escaped, Node, SpawnError};
use tokio::time::Instant;

use super::claim::Terms;
use super::port::spawn_error;
use super::standby::{Watchers, is_supervised};
use super::{Names, NamesError};
use crate::key::Key;
use crate::proto::names::{News, State, Value};

/// How long `init` waits for a node that has values for it but sends nothing. The limit is 3 s, because a lost batch is
/// resent after 1 s, and `init` has 5 s by default. A value that arrives later is delivered as an event.
const VALUES_WAIT_MAX: Duration = Duration::from_secs(3);

/// The handoffs of the running actors that were started with a name, keyed by name and serial.
#[derive(Debug, Default)]
pub(super) struct Successors(Mutex<OrdMap<(Key, u64), Arc<Handoff>>>);

impl Successors {
    /// Handles the state machine's pending [`News`].
    pub(super) fn handle_news(
        &self,
        node: &Node,
        scope: &str,
        watchers: &Watchers,
        state: &mut State,
    ) {
        let mut all = state.take_news();
        while !all.is_empty() {
            for news in all {
                match news {
                    News::Values(name) => self.deliver_values(node, state, name),
                    News::Metadata(_) => {}
                    News::Finished(name) => watchers.notify(&name),
                    News::Overdue(name) if is_supervised(node, scope, name.as_str()) => {
                        state.route_values(&name);
                    }
                    News::Overdue(name) => state.drop_backlog(&name, DeadLetterReason::NoOwner),
                    News::Dropped { name, count, why } => log_dropped(node, &name, count, why),
                    News::DeadLetters { name, backlog, reason } => {
                        let to = Recipient { kind: None, name: name.as_str() };
                        for value in &backlog {
                            node.drop_backlog(to, &value.encoded, &reason);
                        }
                    }
                }
            }
            all = state.take_news();
        }
    }

    /// Records that an actor has lost its name to another one.
    pub(super) fn note_superseded(&self, node: &Node, name: &Key, loser: &AnyPid) {
        let handoff = self.0.lock().get(&(name.clone(), loser.serial())).cloned();
        if let Some(handoff) = handoff {
            handoff.note_superseded(node);
        }
    }

    /// Delivers the values for a name to its owner, if the owner is one of these actors.
    fn deliver_values(&self, node: &Node, state: &mut State, name: Key) {
        let Some(owner) = state.heir(&name).filter(|owner| owner.pid.is_local()) else { return };
        let actor = (name, owner.pid.serial());
        let Some(handoff) = self.0.lock().get(&actor).cloned() else {
            // The backlog waits for the next owner if this one has just exited.
            if node.is_alive(&owner.pid) {
                let why = "that actor got the name through `claim`, so it cannot inherit casts: start it with `cluster_name`";
                state.drop_backlog(&actor.0, DeadLetterReason::CannotHandOff(why.to_owned()));
            }
            return;
        };
        for value in state.take_values(&actor.0) {
            handoff.give(value.encoded);
        }
    }
}

/// Logs and reports that handoff values were lost.
pub fn log_dropped(node: &Node, name: &Key, count: usize, why: &str) {
    let what = "an actor's handoff state was lost before a successor received it";
    tracing::warn!(node = %node.name(), name = %Escaped(name), count, why, "{what}");
    let problem = Problem::error("HandoffLost", name.as_str(), &why).described(what);
    node.report_problem(problem.times(count as u64));
}

impl Names {
    /// Registers a name for a local actor that is about to start, and returns the handoff through which it receives the
    /// state of earlier owners.
    ///
    /// # Errors
    /// Any [`NamesError`]; nothing is changed.
    pub(crate) fn register_successor(
        &self,
        claim: NameClaim<'_>,
        pid: &AnyPid,
    ) -> Result<Arc<Handoff>, NamesError> {
        let name = Key::new(claim.name)?;
        let handoff = Arc::<Handoff>::default();
        let actor = (name.clone(), pid.serial());
        self.0.effects().successors.0.lock().insert(actor.clone(), Arc::clone(&handoff));
        // Add this hook before registering, so that on exit the actor's values are stored before its name is freed.
        let names = self.clone();
        self.0.node().at_end(pid, move || names.on_exit(&actor));

        let terms = Terms { policy: claim.on_conflict.into(), ..Terms::default() };
        // A name that is taken for good is refused at once, without a task for the actor.
        let is_taken = || self.location(claim.name).is_some_and(|owner| owner.has_started);
        if claim.waits_for_peers && self.0.node().has_transport() && !is_taken() {
            handoff.start_if(Box::pin(self.clone().claim_as_successor(name, pid.clone(), terms)));
            return Ok(handoff);
        }

        self.put(&name, pid, terms)?;
        if self.0.read(|state| state.expected(&name).is_some()) {
            handoff.wait_for(Box::pin(self.clone().wait_for_values(name)));
        }
        Ok(handoff)
    }

    /// Waits for the peers, and then for the values of earlier owners.
    async fn claim_as_successor(
        self,
        name: Key,
        pid: AnyPid,
        terms: Terms,
    ) -> Result<(), SpawnError> {
        let claimed = self.claim_among_peers(&name, &pid, &terms).await;
        claimed.map_err(|error| spawn_error(name.as_str(), &error))?;

        self.wait_for_values(name).await;
        Ok(())
    }

    fn on_exit(&self, actor: &(Key, u64)) {
        self.0.apply(|state, now, outbox| {
            let handoff = self.0.effects().successors.0.lock().remove(actor);
            let has_finished = handoff.as_ref().is_some_and(|handoff| handoff.has_finished());
            let left = handoff.into_iter().flat_map(|handoff| handoff.take_left());
            let values = left.map(|encoded| Value { key: String::new(), encoded });
            state.hand_on(&actor.0, values.collect());
            if has_finished {
                state.finish(now, &actor.0, actor.1, outbox);
            }
        });
    }

    async fn wait_for_values(self, name: Key) {
        let began = self.0.now();
        let time_left =
            |heard_at| (began.max(heard_at) + VALUES_WAIT_MAX).saturating_sub(self.0.now());
        let due = || {
            let heard_at = self.0.read(|state| state.expected(&name));
            Some(Instant::now() + heard_at.map_or(Duration::ZERO, time_left))
        };
        self.0.node().state_waiters().until_due(due).await;
    }
}
