//! Waits until a set of actors is *quiet*: it has finished the work that it had accepted, as a [`Watch`] finds it.

use std::future::pending;
use std::sync::Arc;

use tokio::time::Instant;

use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::drain::work_tracking::{Incoming, Watch};
use crate::node::Node;
use crate::ordered::OrdSet;
use crate::proto::retry::{POLL_INTERVAL, RECHECK_INTERVAL};
use crate::proto::stop::{Outcome, Schedule};
use crate::proto::supervision::Shutdown;
use crate::scheduling::first::first;
use crate::scheduling::running::current_actor;

pub(crate) type Members = Vec<Arc<dyn AnyCell>>;

/// Whose work is awaited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The program's actors.
    #[default]
    Node,
    /// An owner that is drained, and its children. The streams that they serve are left to the waits that follow.
    Owner,
    /// The children of an owner that has stopped.
    Children,
    /// A unit whose keyed owner may be passivated. No deadline presses, so tasks and one-shot timers are awaited too.
    Idle,
}

impl Scope {
    /// The members whose work is awaited. In a unit that stops, supervisors and other built-in actors have their own ways.
    pub(super) fn workers_among(self, members: &Members) -> Members {
        let mut workers = members.clone();
        if matches!(self, Self::Owner | Self::Children) {
            workers.retain(|cell| {
                let core = cell.core();
                let is_killed = core.supervision.may_be_in_unit
                    && core.shutdown_time() == Some(Shutdown::Brutal);
                !is_killed && !cell.activity().is_none_or(Activity::is_built_in)
            });
        }
        workers
    }
}

impl Node {
    /// Tells a drain that the running actor has sent or taken work that passes through no mailbox, so that more may follow.
    pub(crate) fn note_more_work(&self) {
        self.report_for_running_actor(Incoming::Work);
    }

    /// Tells a drain that the running actor passes work to a new one, which may answer and exit before a round lists it.
    pub(crate) fn note_spawn(&self) {
        self.report_for_running_actor(Incoming::Local);
    }

    fn report_for_running_actor(&self, incoming: Incoming<'_>) {
        let may_be_watched = self.is_draining() || Arc::strong_count(self.quiet_waits()) > 1;
        if may_be_watched
            && let Some(record) = current_actor().and_then(|actor| self.cell(actor)?.into_record())
        {
            record.mailbox().report(incoming);
        }
    }

    /// Waits, without a time limit, until the actors are quiet. `list` names them after each round, or ends the wait with `None`.
    /// Casts for a child that is restarted only after `end` are not awaited.
    pub(crate) async fn until_quiet(
        &self,
        scope: Scope,
        list: &(dyn Fn() -> Option<Members> + Sync),
        end: Option<Instant>,
    ) {
        let _waiting = Arc::clone(self.quiet_waits());
        let watch = Watch::new(scope);
        watch.add(&scope.workers_among(&list().unwrap_or_default()));

        // The waits of a drain nest deeply, and each level would copy this future on the stack.
        let rounds = Box::pin(self.run_rounds(&watch, scope, list, end));
        if scope == Scope::Node {
            first(rounds, Box::pin(self.keep_withdrawing_busy_members(&watch))).await;
        } else {
            rounds.await;
        }
    }

    async fn run_rounds(
        &self,
        watch: &Arc<Watch>,
        scope: Scope,
        list: &(dyn Fn() -> Option<Members> + Sync),
        end: Option<Instant>,
    ) {
        loop {
            watch.run_round(self).await;

            // The routers are read before the members and their marks, because casts move from the former to the latter.
            let has_casts = if scope == Scope::Node {
                self.ports().routing.has_queued_casts(self)
            } else {
                self.has_casts_for(watch, &list().unwrap_or_default(), end)
            };
            let Some(members) = list() else { return };
            watch.add(&scope.workers_among(&members));

            let pause = match watch.end_round(has_casts) {
                Outcome::Waiting => RECHECK_INTERVAL,
                // The work may be on its way through a task, as the events of a topic are.
                Outcome::PassedOn => POLL_INTERVAL,
                Outcome::Quiet => continue,
                Outcome::Done => return,
            };
            self.timeout(pause, pending::<()>()).await;
        }
    }

    /// Whether `Ref`s hold casts for the members of a unit.
    pub(super) fn has_casts_for(
        &self,
        watch: &Watch,
        members: &Members,
        end: Option<Instant>,
    ) -> bool {
        let ports = self.ports();
        members.iter().any(|cell| ports.supervisors.has_casts_for_children(self, cell.core(), end))
            || ports.routing.is_routing_to(self, &|serial| watch.has_member(serial))
    }

    pub(crate) async fn until_members_are_quiet(
        &self,
        list: &(dyn Fn() -> Option<Members> + Sync),
    ) {
        self.until_quiet(Scope::Owner, list, self.instant_of(Schedule::end_of_work)).await;
    }
}

/// Names the types of the actors that have messages, a running handler, owed replies or tasks, for the log.
pub(crate) fn busy_types(members: &Members) -> Option<String> {
    types_where(members, |cell| {
        let (fill, owes_replies) =
            (cell.fill(), cell.activity().is_some_and(Activity::owes_replies));
        !fill.is_waiting || fill.postponed > 0 || owes_replies || cell.core().is_busy()
    })
}

/// Names the types of the actors for which a condition holds. Without any, the log omits the field.
pub(crate) fn types_where(members: &Members, holds: fn(&dyn AnyCell) -> bool) -> Option<String> {
    let types = type_names(members.iter().filter(|cell| holds(&***cell)));
    Some(types).filter(|types| !types.is_empty())
}

/// Names the types of these actors, each once.
pub(crate) fn type_names<'a>(actors: impl Iterator<Item = &'a Arc<dyn AnyCell>>) -> String {
    let types: OrdSet<_> = actors.map(|cell| cell.core().type_name()).collect();
    Vec::from_iter(types).join(", ")
}
