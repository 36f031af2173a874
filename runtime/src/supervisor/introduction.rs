//! Holds back a new candidate for a cluster singleton until the connected nodes have acknowledged it.
//!
//! A node sends its own candidacies before it acknowledges another. So of two candidates that begin together, at least one
//! learns of the other before it decides, whatever the delay between them.
//!
//! A supervisor that knows no other candidate waits within the child's start, so that the child runs when the supervisor has
//! started. Any other supervisor waits as a standby. Both wait at most [`INTRODUCTION_MAX`].

use std::time::Duration;

use tokio::sync::oneshot;

use super::Supervisor;
use super::reports::Report;
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::node::Node;
use crate::proto::supervision::{ChildKey, Standing, Turns};
use crate::proto::timeouts::INTRODUCTION_MAX;
use crate::scheduling::first::first;

/// How far a candidate is from being known to its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Introduction {
    /// The child's first start waits for [`Report::Introduced`].
    WithinStart,
    /// The child is a standby, which waits for the peers until this time at most.
    Until(Duration),
    Over,
}

fn are_candidacies_known(node: &Node) -> bool {
    node.registry().is_none_or(|names| names.are_candidacies_known(node))
}

impl Supervisor {
    /// Makes the first start of a singleton wait for the peers, and returns whether it waits. The initial children share one
    /// time limit, so that a silent peer does not delay each of them.
    pub(super) fn introduce_before_start(&mut self, key: ChildKey, cx: &Cx<Self>) -> bool {
        if !self.needs_introduction(key, cx.node()) {
            return false;
        }

        let now = self.driver.now();
        let end = *self.introductions_end_at.get_or_insert(now + INTRODUCTION_MAX);
        if end <= now || !self.become_candidate(key, cx) {
            return false;
        }
        let Some(watched) = self.watched_names.get_mut(&key) else { return false };
        watched.introduction = Introduction::WithinStart;
        watched.candidacy.publish(Turns::STARTING);

        let (cancel, cancelled) = oneshot::channel();
        self.starts_in_progress.insert(key, cancel);
        let node = cx.node().clone();
        let reports = self.reports.clone();
        cx.node().run(async move {
            let known = node.state_waiters().within(end - now, || are_candidacies_known(&node));
            first(known, async { cancelled.await.is_ok() }).await;
            reports.push(Report::Introduced(key));
        });
        true
    }

    /// Whether a start that no other candidate opposes could still race with one on a connected node. A strong name decides
    /// such a race by itself.
    fn needs_introduction(&self, key: ChildKey, node: &Node) -> bool {
        let Some(record) = self.records.get(&key) else { return false };
        record.spec.name_in_cluster().is_some()
            && !record.spec.has_strong_name()
            && self.driver.state.is_initializing()
            && self.driver.state.needs_election(key)
            && !node.nodes().is_empty()
    }

    /// Continues a first start if this supervisor is the first of the candidates. Otherwise the child becomes a standby.
    pub(super) fn on_introduced(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if let Some(watched) = self.watched_names.get_mut(&key) {
            watched.introduction = Introduction::Over;
        }

        let is_wanted = self.starts_in_progress.remove(&key).is_some() && !cx.node().is_leaving();
        let name = self.cluster_name_of(key).unwrap_or_default();
        let is_first = cx.node().registry().is_some_and(|names| {
            let all = names.candidates(cx.node(), &name);
            names.owner(cx.node(), &name).is_none()
                && Turns::rank_with(&name, cx.pid().any(), Turns::STARTING, &all) == 0
        });
        if is_wanted && is_first && !self.has_finished_elsewhere(key, cx) {
            return self.place_and_start(key, cx);
        }

        if let Some(watched) = self.watched_names.get_mut(&key) {
            watched.candidacy.publish(Standing::Ready as u8);
        }
        self.reports.reporter(key).report(Err(SpawnError::NameTaken(name)));
    }

    /// Ends the introduction of a standby if its peers have answered or its time is up. Returns whether it is over.
    pub(super) fn check_introduction(&mut self, key: ChildKey, cx: &Cx<Self>) -> bool {
        let Some(watched) = self.watched_names.get_mut(&key) else { return true };
        if let Introduction::Until(end) = watched.introduction
            && let Some(standing) = self.election.standing(key)
        {
            watched.candidacy.publish(standing as u8);
            if end <= self.driver.now() || are_candidacies_known(cx.node()) {
                watched.introduction = Introduction::Over;
            }
        }
        watched.introduction == Introduction::Over
    }

    /// Whether the child's first start is waiting for the peers.
    pub(super) fn is_start_held(&self, key: ChildKey) -> bool {
        let watched = self.watched_names.get(&key);
        watched.is_some_and(|watched| watched.introduction == Introduction::WithinStart)
    }
}
