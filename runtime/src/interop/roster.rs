//! The ractor actors and relays of a node. Its shutdown waits for their work, which is in no mailbox, and then ends the relays.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use slab::Slab;

use super::lifeline::Lifeline;
use super::outbox::AnyOutbox;
use super::work::{Work, until_idle, until_quiet};
use crate::node::Node;
use crate::node::progress::Phase;
use crate::node::progress::schedule::SHUTDOWN_GRACE;
use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;

#[derive(Default)]
struct Roster(Mutex<Members>);

#[derive(Default)]
struct Members {
    guests: Slab<Arc<Work>>,
    relays: Slab<Weak<dyn AnyOutbox>>,
    /// Whether a task is waiting to end the relays with the node.
    is_watched: bool,
}

/// Keeps a ractor actor or a relay on the roster, until this is dropped.
pub(super) struct Listed {
    roster: Arc<Roster>,
    key: Key,
}

enum Key {
    Guest(usize),
    Relay(usize),
}

pub(super) fn add_guest(node: &Node, work: Arc<Work>) -> Listed {
    let roster = Roster::of(node);
    let key = Key::Guest(roster.0.lock().guests.insert(work));
    Listed { roster, key }
}

pub(super) fn add_relay(node: &Node, relay: Weak<dyn AnyOutbox>) -> Listed {
    let roster = Roster::of(node);
    let mut members = roster.0.lock();
    let key = Key::Relay(members.relays.insert(relay));
    let was_watched = std::mem::replace(&mut members.is_watched, true);
    drop(members);

    if !was_watched {
        node.run(Arc::clone(&roster).end_relays_with(node.clone()));
    }
    Listed { roster, key }
}

pub(super) fn count_relays(node: &Node) -> usize {
    node.find_extension::<Roster>().map_or(0, |roster| roster.0.lock().relays.len())
}

pub(super) fn outboxes(node: &Node) -> Vec<Arc<dyn AnyOutbox>> {
    node.find_extension::<Roster>().map(|roster| roster.outboxes()).unwrap_or_default()
}

impl Roster {
    fn of(node: &Node) -> Arc<Self> {
        node.extension(|| {
            // Work that arrives during `Tasks` is finished in `Refuse`.
            node.on_phase(Phase::Tasks, "ractor", drain);
            node.on_phase(Phase::Refuse, "ractor", drain);
            node.on_phase(Phase::Actors, "ractor", flush_relays);
            Self::default()
        })
    }

    async fn end_relays_with(self: Arc<Self>, node: Node) {
        // The node owns the sender, so this does not fail.
        let _ = node.0.is_shut_down.subscribe().wait_for(|is_over| *is_over).await;

        // A relay that is still starting gets another task.
        self.0.lock().is_watched = false;
        for relay in self.relays() {
            relay.end_with(ExitReason::Shutdown);
        }
    }

    fn guests(&self) -> Vec<Arc<Work>> {
        self.0.lock().guests.iter().map(|(_, work)| Arc::clone(work)).collect()
    }

    fn relays(&self) -> Vec<Arc<Lifeline>> {
        self.outboxes().iter().map(|outbox| Arc::clone(outbox.lifeline())).collect()
    }

    fn outboxes(&self) -> Vec<Arc<dyn AnyOutbox>> {
        self.0.lock().relays.iter().filter_map(|(_, outbox)| outbox.upgrade()).collect()
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut members = self.roster.0.lock();
        match self.key {
            Key::Guest(key) => drop(members.guests.remove(key)),
            Key::Relay(key) => drop(members.relays.remove(key)),
        }
    }
}

/// A step of the node's drain, which limits its time. The relays come last, because the actors cast to them.
fn drain(node: Node) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(roster) = node.find_extension::<Roster>() else { return };
        until_idle(roster.guests()).await;
        finish(roster.guests()).await;

        let relays = roster.relays();
        finish(relays.iter().map(|relay| Arc::clone(&relay.work)).collect()).await;
        for relay in relays {
            relay.until_sent().await;
        }
    })
}

async fn finish(actors: Vec<Arc<Work>>) {
    until_quiet(actors.clone()).await;
    for actor in actors {
        actor.finish_exit().await;
    }
}

/// Sends what the relays have accepted. It runs after the actors have stopped, whose last hooks may cast through a relay.
fn flush_relays(node: Node) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        node.timeout(node.grace_period(SHUTDOWN_GRACE), drain(node.clone())).await;
        stop_remote_children(&node).await;
    })
}

/// Lets the children of `spawn_linked` on other nodes run `post_stop`, before the end of the sessions kills them.
async fn stop_remote_children(node: &Node) {
    let time = node.grace_period(SHUTDOWN_GRACE);
    let mut stops = Vec::new();
    for outbox in outboxes(node) {
        let Some(child) = outbox.remote_child().cloned() else { continue };
        let parent = node.clone();
        stops.push(node.run(async move {
            if parent.is_draining() {
                parent.drain(&child, time).await;
            } else {
                parent.stop_within(&child, ExitReason::Shutdown, time).await;
            }
        }));
    }

    let all_stopped = async {
        for stop in stops {
            let _ = stop.await;
        }
    };
    node.timeout(time, all_stopped).await;
}
