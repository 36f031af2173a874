//! Follows the work that a draining node sends to other nodes, because it may come back to that node's actors.
//!
//! Each such message carries a [`WorkToken`]. Its handler passes the token on to its own messages and continuations, and the
//! last holder on a node acknowledges the message to the node that sent it. So an acknowledgement means that everything which
//! the message has caused is done, on every node. It waits for no other traffic and for no drain, so there are no cycles.
//!
//! A token expires at its drain's deadline, because actors on other nodes may pass it around for ever.
//!
//! Tasks, timers, streams and the library's own actors take no token. [`remote`] passes tokens between nodes.
//!
//! Source: Dijkstra and Scholten, "Termination detection for diffusing computations".

mod remote;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
pub(crate) use remote::UnfollowedCasts;
use tokio::sync::{oneshot, watch};

use crate::node::Node;
use crate::proto::retry::RECHECK_INTERVAL;
use crate::remote::peer::Peer;
use crate::scheduling::running::current_actor;

tokio::task_local! {
    /// The token of the message that is being delivered or handled.
    static CURRENT: Option<WorkToken>;
}

/// A node's state for following work. All its peers share it.
#[derive(Debug, Default)]
pub(crate) struct Following {
    /// The acknowledgements that the node owes, plus one while it drains. At 0, no sender looks for a token.
    reason_count: AtomicUsize,
    /// The tokens of the node's own drain are receivers of these. New work joins the last generation.
    generations: Mutex<Vec<watch::Sender<()>>>,
}

/// Keeps a drain waiting until all its clones are dropped.
#[derive(Debug, Clone)]
pub(crate) struct WorkToken(Arc<Creditor>);

/// Who waits for a token.
#[derive(Debug)]
enum Creditor {
    OwnDrain { _generation: watch::Receiver<()> },
    Peer(remote::OwedAck),
    Several(Vec<WorkToken>),
}

/// The token of a cast that waits in a router.
pub(crate) struct QueuedToken {
    token: Weak<Creditor>,
    _queued: oneshot::Sender<()>,
}

impl Following {
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.reason_count.load(Ordering::Relaxed) > 0
    }

    /// Returns a token of the node's own drain, if it drains.
    fn own_token(&self) -> Option<WorkToken> {
        let generation = self.generations.lock().last()?.subscribe();
        Some(WorkToken(Arc::new(Creditor::OwnDrain { _generation: generation })))
    }
}

impl WorkToken {
    /// Returns the token of the running code. `home` is any peer of its node.
    #[inline]
    pub(crate) fn current(home: &Peer) -> Option<Self> {
        if home.following.is_active() { Self::find_current(home) } else { None }
    }

    #[cold]
    #[inline(never)]
    fn find_current(home: &Peer) -> Option<Self> {
        if let Ok(Some(token)) = CURRENT.try_with(Clone::clone) {
            return Some(token);
        }

        // A drain that began after the message arrived may have lent it a token.
        let serial = current_actor()?;
        let record = home.owner()?.cell(serial)?.into_record()?;
        if record.activity()?.is_handling_event() {
            return None;
        }
        Self::join(record.mailbox().tokens_of_latest())
    }

    fn join(mut tokens: Vec<Self>) -> Option<Self> {
        if tokens.len() <= 1 {
            return tokens.pop();
        }
        Some(Self(Arc::new(Creditor::Several(tokens))))
    }

    /// Returns how much longer a drain may wait for this token.
    pub(crate) fn time_left(&self, node: &Node) -> Duration {
        match &*self.0 {
            Creditor::OwnDrain { .. } => node.drain_time_left(),
            Creditor::Peer(ack) => ack.time_left(),
            Creditor::Several(tokens) => Self::most_time_left(tokens, node),
        }
    }

    fn most_time_left(tokens: &[Self], node: &Node) -> Duration {
        tokens.iter().map(|token| token.time_left(node)).max().unwrap_or_default()
    }

    /// Runs a future whose messages carry the token.
    pub(crate) fn scope<F: Future>(
        token: Option<Self>,
        work: F,
    ) -> impl Future<Output = F::Output> {
        CURRENT.scope(token, work)
    }

    /// Runs a closure whose messages carry the token.
    pub(crate) fn sync_scope<T>(token: Option<Self>, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(token, work)
    }

    /// Whether the message that is being delivered is followed work that would be lost if its receiver moved.
    pub(crate) fn is_delivering_to_pid() -> bool {
        let Ok(Some(token)) = CURRENT.try_with(Clone::clone) else { return false };
        matches!(&*token.0, Creditor::Peer(ack) if ack.is_cast_to_pid)
    }

    /// Holds the token until the result is dropped, or the cast has no receiver in sight. That receiver might start only when
    /// the draining node is back.
    pub(crate) fn hold_while_deliverable(
        self,
        node: &Node,
        is_deliverable: impl Fn() -> bool + Send + 'static,
    ) -> QueuedToken {
        let (queued, mut dequeued) = oneshot::channel();
        let token = Arc::downgrade(&self.0);
        node.run(async move {
            let _held = self;
            while tokio::time::timeout(RECHECK_INTERVAL, &mut dequeued).await.is_err() {
                if !is_deliverable() {
                    return;
                }
            }
        });
        QueuedToken { token, _queued: queued }
    }
}

impl QueuedToken {
    pub(crate) fn upgrade(&self) -> Option<WorkToken> {
        self.token.upgrade().map(WorkToken)
    }
}

// The draining node's side.
impl Node {
    /// Follows what the program sends from here on, and its earlier casts that their receivers have not handled yet.
    pub(crate) fn begin_following(&self) {
        let following = &self.own_peer().following;
        following.generations.lock().push(watch::Sender::default());
        following.reason_count.fetch_add(1, Ordering::SeqCst);

        for peer in self.routing_peers() {
            if peer.unfollowed.has_any()
                && let Some(token) = following.own_token()
            {
                peer.follow_earlier_casts(token);
            }
        }
    }

    pub(crate) fn end_following(&self) {
        let following = &self.own_peer().following;
        following.generations.lock().clear();
        following.reason_count.fetch_sub(1, Ordering::SeqCst);
    }

    pub(crate) fn has_remote_work(&self) -> bool {
        let generations = self.own_peer().following.generations.lock();
        generations.iter().any(|generation| !generation.is_closed())
    }

    /// Waits for the work that was sent so far, and for all that it causes. Other work joins a new generation, so steady
    /// traffic cannot prolong the wait.
    pub(crate) async fn finish_remote_work(&self) {
        let generations = &self.own_peer().following.generations;
        let earlier = generations.lock().clone();
        generations.lock().push(watch::Sender::default());

        for generation in earlier {
            generation.closed().await;
        }
    }
}
