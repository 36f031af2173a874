//! The register of the nodes that work with a database, and the roll call that tells which of them are alive.
//!
//! Each entry is a state of a reserved kind, so every [`Store`](crate::store::Store) can hold it. To ask whether a node is
//! alive, another node gives its entry an even owner. The node answers with an odd one. An entry that stays unanswered is
//! removed by a write of the even owner, which a late answer fences. Peers do not ask each other, so a healthy cluster only reads.
//!
//! Invariant: silence counts only while the asking node can use the database, so an outage or a restart of the database
//! removes no entry. That is why the entries are not locks.
//!
//! A starting node asks the database, because discovery lists stale addresses and misses other clusters. Cookies and node
//! names may change, so a database belongs to whichever nodes are alive in it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Problem};
use starlings_runtime::{Incarnation, Node, NodeInstance, report_error};
use tokio::time::{Instant, sleep};

use super::peers::{ROUNDS_MIN, connected_peers};
use super::verdict::Stranger;
use super::{Database, first_write, records};
use crate::proto::HEARTBEAT;
use crate::store::{DatabaseError, SESSION_TIME, StateChange, StateKey, StoredState};

/// No keyed actor type has a slash in its name.
const KIND: &str = "starlings/nodes";

/// Returns the members that a node knows by gossip. They are of its cluster, but need not be connected.
pub(crate) type GossipMembers = fn(&Node) -> Vec<NodeInstance>;

#[derive(Debug, Default)]
pub(super) struct Register {
    /// Set once the node has been admitted.
    gossip: OnceLock<GossipMembers>,
    may_have_entry: AtomicBool,
    questions: Mutex<OrdMap<NodeInstance, Question>>,
}

/// The latest question to a stranger.
#[derive(Debug, Clone, Copy)]
struct Question {
    owner: u64,
    /// The session in which this node has waited for the answer.
    session: Option<u64>,
    since: Instant,
    /// How many earlier questions the stranger has answered.
    answer_count: u32,
}

/// The other nodes in the register.
#[derive(Debug, Default)]
pub(super) struct Roll {
    pub(super) has_peer: bool,
    /// The stranger that has answered most often.
    pub(super) stranger: Option<Stranger>,
}

impl Database {
    /// Writes this node's entry if it is missing, and answers the roll call.
    pub(super) async fn enter_register(&self, node: &Node) -> Result<(), DatabaseError> {
        let key = key_of(node.instance());
        let entry = self.store.load(&key).await?;
        if entry.state.is_some() && !entry.owner.is_some_and(is_question) {
            return Ok(());
        }

        self.register.may_have_entry.store(true, Ordering::Relaxed);
        let owner = node.platform().random() | 1;
        if self.store.take_over(&key, entry.owner, owner).await?.state.is_none() {
            let state = StoredState { bytes: vec![0], form: 0 };
            self.store.write(&first_write(&key, owner, StateChange::Save(state))).await?;
        }
        Ok(())
    }

    pub(super) fn stay_registered(&self, gossip: GossipMembers) {
        let _ = self.register.gossip.set(gossip);
    }

    /// If this fails, the roll call of another node removes the entry.
    pub(super) async fn leave_register(&self, node: &Node) {
        if self.register.may_have_entry.load(Ordering::Relaxed) {
            let _ = records::update(&*self.store, node, key_of(node.instance()), |_| None).await;
        }
    }

    /// Keeps an admitted node registered, removes the entries of dead nodes, and reports a live node that is not a peer.
    pub(super) async fn drive_register(&self, node: &Node) {
        let mut call_at = Instant::now();
        let mut was_reported = false;
        loop {
            sleep(HEARTBEAT).await;
            let Some(gossip) = self.register.gossip.get() else { continue };
            // The renewals report a database that fails.
            let _ = self.enter_register(node).await;
            if Instant::now() < call_at || node.is_leaving() {
                continue;
            }

            let peers = [connected_peers(node), gossip(node)].concat();
            match self.call_roll(node, &peers).await.unwrap_or_default().stranger {
                // A peer that joins or leaves is a stranger for a moment.
                Some(stranger) if stranger.answer_count < ROUNDS_MIN => {}
                Some(stranger) => {
                    let error = stranger.fault();
                    report_error!(node, Problem::error("StoreShared", "store", &error), is_logged: !was_reported,
                        "a node of another cluster, or beyond a partition, uses this node's database", node = %node.name(), %error);
                    was_reported = true;
                }
                None => {
                    call_at = Instant::now() + SESSION_TIME / 2;
                    was_reported = false;
                }
            }
        }
    }

    /// Reads the register, and asks each node that is not a peer whether it is alive. An error starts all questions anew.
    pub(super) async fn call_roll(
        &self,
        node: &Node,
        peers: &[NodeInstance],
    ) -> Result<Roll, DatabaseError> {
        let earlier = std::mem::take(&mut *self.register.questions.lock());
        let mut entries = Vec::new();
        let add = |key: &str, _: &StoredState| {
            entries.extend(instance_in(key).filter(|entry| entry != node.instance()));
            true
        };
        records::scan(&*self.store, KIND, add).await?;

        let hidden = node.hidden_nodes();
        let hidden: Vec<_> =
            hidden.iter().filter_map(|peer| node.connected_instance(peer)).collect();
        let mut has_peer = false;
        let mut questions = OrdMap::new();
        for entry in entries {
            if peers.contains(&entry) || hidden.contains(&entry) {
                has_peer = true;
            } else if let Some(question) = self.ask(node, &entry, earlier.get(&entry)).await? {
                questions.insert(entry, question);
            }
        }

        // A stranger that has answered and then left may be restarting, so it counts for as long as if it had crashed.
        for (entry, question) in earlier {
            let is_recent = question.answer_count > 0 && question.since.elapsed() < SESSION_TIME;
            if is_recent && !has_peer && !questions.contains_key(&entry) {
                questions.insert(entry, question);
            }
        }

        let strangers = questions.iter().map(|(entry, question)| Stranger {
            node: entry.node.clone(),
            answer_count: question.answer_count,
        });
        let stranger = strangers.max_by_key(|stranger| stranger.answer_count);
        *self.register.questions.lock() = questions;
        Ok(Roll { has_peer, stranger })
    }

    /// Returns the open question to a stranger, or `None` if its entry is gone.
    async fn ask(
        &self,
        node: &Node,
        stranger: &NodeInstance,
        earlier: Option<&Question>,
    ) -> Result<Option<Question>, DatabaseError> {
        let (key, read_at) = (key_of(stranger), Instant::now());
        let Some(mut owner) = self.store.load(&key).await?.owner else { return Ok(None) };
        let session = self.session_id();

        if let Some(open) = earlier
            && open.owner == owner
            && is_question(owner)
            && open.session.is_some_and(|id| session == Some(id))
        {
            // A node whose name is in use here has almost certainly restarted, unless it answers.
            let has_successor =
                stranger.node == *node.name() || node.connected_instance(&stranger.node).is_some();
            let is_replaced = has_successor && open.answer_count == 0;
            let patience = if is_replaced { ROUNDS_MIN * HEARTBEAT } else { SESSION_TIME };
            if read_at >= open.since + patience {
                // The next roll call shows whether an answer has come first.
                self.store.write(&first_write(&key, owner, StateChange::Remove)).await?;
            }
            return Ok(Some(*open));
        }

        let answer_count = earlier
            .map_or(0, |open| open.answer_count.saturating_add((open.owner != owner).into()));
        if !is_question(owner) {
            let question = node.platform().random() & !1;
            owner = self.store.take_over(&key, Some(owner), question).await?.owner.unwrap_or(owner);
        }
        Ok(Some(Question { owner, session, since: Instant::now(), answer_count }))
    }
}

const fn is_question(owner: u64) -> bool {
    owner & 1 == 0
}

fn key_of(NodeInstance { node, incarnation }: &NodeInstance) -> StateKey {
    StateKey { kind: KIND.into(), key: format!("{} {incarnation}", node.as_str()).into() }
}

fn instance_in(key: &str) -> Option<NodeInstance> {
    let (node, incarnation) = key.rsplit_once(' ')?;
    let incarnation = Incarnation(incarnation.parse().ok()?);
    Some(NodeInstance { node: node.parse().ok()?, incarnation })
}
