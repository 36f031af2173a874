//! Connects the tables' protocol to the rest of the node.
//!
//! The protocol is a pure state machine (`State`), which only emits events. This module acts on the events: it answers
//! callers, starts saves to the tables file, and reports problems. It also publishes each new *view*, a snapshot of the
//! rows that readers use without locking the state machine.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use starlings_replication::internal::proto::batch;
use starlings_replication::{Driver, Effects};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{Lasting, NodeForServices, Problem, Topic};
use starlings_runtime::{Node, NodeId, NodeInstance, report_error};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::lock::Holders;
use crate::lock::waiters::Waiters;
use crate::proto::{Answer, Event, State, View};
use crate::replica::set_voters::{self, SET_VOTERS};
use crate::replica::write_window::WriteWindow;
use crate::table::fetch::{FETCH, Serving};
use crate::table::index::Declared;
use crate::table::watch::Watches;
use crate::transaction::RowQueues;

/// What the caller of a write gets.
#[derive(Debug)]
pub(crate) enum Reply {
    Now(Answer),
    /// The write has timed out, but may still be committed. The final answer arrives on this channel.
    Later(oneshot::Receiver<Self>),
}

/// A write that has no final outcome yet.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) reply_to: oneshot::Sender<Reply>,
    /// The write's share of the [`WriteWindow`], which limits the number and size of this node's pending writes.
    pub(crate) permit: OwnedSemaphorePermit,
}

/// Lets the layer above follow the rows. It is called under the lock of the state machine.
pub(crate) trait ViewListener: std::fmt::Debug + Send + Sync {
    fn on_view(&self, node: &Node, before: Option<&View>, view: &View);
}

#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// The latest view. It is `None` until the replica first catches up, and after the node halts or loses its replica.
    pub(crate) view: ArcSwapOption<View>,
    /// The callers that wait for writes, by request number.
    pub(crate) writers: Mutex<OrdMap<u64, Writer>>,
    pub(crate) write_window: WriteWindow,
    /// The callers that wait for linearizable reads, oldest first. Each has a *ticket*, the number that the state
    /// machine gave to its read.
    pub(crate) readers: Mutex<std::collections::VecDeque<(u64, oneshot::Sender<bool>)>>,
    pub(crate) watches: Watches,
    pub(crate) listener: Option<Arc<dyn ViewListener>>,
    pub(crate) holders: Holders,
    pub(crate) waiters: Waiters,
    pub(crate) serving: Serving,
    pub(crate) row_queues: RowQueues,
    pub(crate) indexes: Declared,
    /// Set once the node has begun to ask its peers whether they use an external database as their store.
    pub(crate) looks_for_stores: OnceLock<()>,
    #[cfg(feature = "durable")]
    pub(crate) file: Option<Arc<crate::file::File>>,
}

impl Effects<State> for Shared {
    const ON_SERVICE_THREAD: bool = true;
    const HAS_FLOW_CONTROL: bool = true;

    fn on_event(&self, node: &Node, state: &mut State, event: Event) {
        match event {
            Event::View(view) => self.publish(node, view),
            Event::Answer(number, answer) => self.on_answer(number, answer),
            Event::Read { ticket, is_fresh } => self.on_read(ticket, is_fresh),
            Event::Lease(until) => self.holders.on_lease(node, until),
            Event::Lost(number) => self.holders.on_lost(node, number),
            #[cfg(feature = "durable")]
            Event::Save(save) => {
                if let Some(file) = &self.file {
                    let may_defer_snapshot = state.may_defer_snapshot();
                    file.begin(node, crate::file::DueSave { save: *save, may_defer_snapshot });
                }
            }
            #[cfg(not(feature = "durable"))]
            Event::Save(_) => {}
            Event::Halted(why) => {
                self.watches.withdraw(node, &self.view);
                self.waiters.wake_all();
                let problem =
                    Problem::error("TablesHalted", "tables", &why).lasting(Lasting::UntilRestart);
                report_error!(node, problem, "the tables of this node have halted", node = %node.name(), %why);
                node.journal().note((Topic::Tables, "Halted"), node.name(), None, &why);
            }
            Event::Leader(Ok(leader)) => {
                tracing::info!(node = %node.name(), %leader, "the tables have a leader");
                node.journal().note((Topic::Tables, "Leader"), &leader, None, &"");
            }
            Event::Leader(Err(why)) => {
                tracing::warn!(node = %node.name(), %why, "the tables have no leader");
                node.journal().note((Topic::Tables, "NoLeader"), node.name(), None, &why);
            }
            Event::Leaving => {
                self.waiters.wake_all();
                if state.expects_to_stay() {
                    tracing::warn!(node = %node.name(),
                        "the shutdown is waiting for other voters: this voter keeps its tables only in memory, and they would lose their quorum if it stopped now");
                }
            }
            Event::Apart(peer) if state.list().is_empty() => {
                tracing::warn!(node = %node.name(), %peer,
                "this node and a peer each have their own tables: to share them, pass the same `TablesConfig::voters` to `tables` on both node builders, or set STARLINGS_VOTERS for the runner");
            }
            Event::Apart(peer) => report_apart(node, &peer),
            Event::OtherGroup(peer) => report_other_group(node, &peer),
        }
    }

    fn on_handled(&self, node: &Node, state: &mut State) {
        if state.is_guest() && self.view.load().is_some() {
            self.watches.withdraw(node, &self.view);
            self.waiters.wake_all();
            tracing::warn!(node = %node.name(),
                "this node has lost its replica of the tables to another node: it can still write, lock and fetch rows, but local reads and watches fail");
        }
        crate::replica::voters::log_changes(node, state);
        if let Some(trees) = state.take_retired_trees() {
            drop(node.platform().spawn_blocking(move || drop(trees)));
        }
        if state.take_bootstrapped() && !state.list().is_empty() {
            tracing::info!(node = %node.name(), "the tables start empty: no voter had any rows, so this node has created a new Raft group");
        }
    }

    fn on_left(&self, node: &Node, state: &State) {
        if state.breaks_quorum() {
            report_error!(node, Problem::error("TablesQuorumLost", "tables", &""),
                "this in-memory voter is stopping, which leaves the tables without a quorum: to avoid losing the data, run `reform` on a node that still has it",
                node = %node.name());
        }
    }

    fn on_question(
        &self,
        driver: &Arc<Driver<State, Self>>,
        from: &NodeInstance,
        question: &[u8],
        reply: starlings_runtime::Reply<Bytes>,
    ) {
        for message in &batch::read(question).unwrap_or_default() {
            match message.number {
                FETCH => return crate::table::fetch::on_question(driver, message, reply),
                SET_VOTERS => return set_voters::on_question(driver.node(), message, reply),
                _ => {}
            }
        }

        let Some(reply) = crate::backup::on_question(driver, from, question, reply) else { return };
        crate::replica::reform::on_question(driver, from, question, reply);
    }
}

impl Shared {
    /// Publishes a view to readers, and notifies everything that waits for changes of the rows. The caller must hold
    /// the lock of the state machine.
    pub(crate) fn publish(&self, node: &Node, view: View) {
        let view = Arc::new(view);
        let before = self.watches.publish(node, &self.view, &view);
        if let Some(listener) = &self.listener {
            listener.on_view(node, before.as_deref(), &view);
        }

        match before {
            Some(before) => {
                self.waiters.on_view(&before, &view);
                self.indexes.on_view(&before, &view);
            }
            None => self.waiters.wake_all(),
        }
    }

    /// Answers the linearizable reads up to and including `ticket`. `is_fresh` is `false` if they have timed out.
    fn on_read(&self, ticket: u64, is_fresh: bool) {
        let mut readers = self.readers.lock();
        while let Some((_, reader)) = readers.pop_front_if(|(awaited, _)| *awaited <= ticket) {
            let _ = reader.send(is_fresh);
        }
    }

    fn on_answer(&self, number: u64, answer: Answer) {
        let mut writers = self.writers.lock();
        let Some(Writer { reply_to, permit }) = writers.remove(&number) else { return };
        if matches!(answer, Answer::Done(_)) {
            self.write_window.note_outcome();
        }

        let reply = if answer == Answer::Unknown {
            // The outcome is still to come, so the write keeps its room in the window.
            let (later, outcome) = oneshot::channel();
            writers.insert(number, Writer { reply_to: later, permit });
            Reply::Later(outcome)
        } else {
            Reply::Now(answer)
        };
        let _ = reply_to.send(reply);
    }
}

/// An error that lasts for as long as the peer is connected.
fn problem_with<'a>(node: &Node, kind: &'static str, peer: &'a NodeId) -> Problem<'a> {
    let problem = Problem::error(kind, peer.as_str(), &"");
    match node.connected_instance(peer) {
        Some(peer) => problem.lasting(Lasting::WhileConnected(peer)),
        None => problem,
    }
}

fn report_apart(node: &Node, peer: &NodeId) {
    report_error!(node, problem_with(node, "TablesNotShared", peer),
        "the peer does not share this node's tables: the two lists of voters have no node in common",
        node = %node.name(), %peer);
}

fn report_other_group(node: &Node, peer: &NodeId) {
    report_error!(node, problem_with(node, "TablesSplit", peer),
        "the peer's tables belong to a different Raft group: decide which node's data to keep, and restart the other node without its tables file",
        node = %node.name(), %peer);
}

/// Converts a time to microseconds, so that it fits in an `AtomicU64`.
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
