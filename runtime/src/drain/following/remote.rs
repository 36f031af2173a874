//! Passes a [`WorkToken`] to another node. The sender keeps the token in a reply slot, so the loss of the session releases it.
//!
//! A message that leaves at once is wrapped in [`Header::Followed`]. A cast that was sent before the drain, or that had to wait
//! for its session, has no wrapper. [`Header::AwaitCasts`] then gives a token to those that the peer has not finished handling.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Creditor, WorkToken};
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::drain::DrainMarker;
use crate::error::CallError;
use crate::node::Node;
use crate::node::timers::saturating_add;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::Source;
use crate::remote::peer::Peer;
use crate::remote::pending_requests::ReplySlot;
use crate::remote::questions::STALL_TIMEOUT;
use crate::remote::wire::{CallRef, Header};
use crate::scheduling::running::current_actor;

/// The casts that were sent to one peer without their tokens.
#[derive(Debug, Default)]
pub(crate) struct UnfollowedCasts {
    /// Whether the program has ever cast to the peer, other than from a periodic timer.
    has_any: AtomicBool,
    /// The tokens that wait for the next [`Header::AwaitCasts`].
    tokens: Mutex<Vec<WorkToken>>,
}

/// Acknowledges a peer's work when it is dropped, or expires.
#[derive(Debug)]
pub(super) struct OwedAck {
    _held: oneshot::Sender<()>,
    expires_at: Instant,
    pub(super) is_cast_to_pid: bool,
}

impl OwedAck {
    pub(super) fn time_left(&self) -> Duration {
        self.expires_at.saturating_duration_since(Instant::now())
    }
}

impl UnfollowedCasts {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }
}

impl ReplySlot for WorkToken {
    fn fill(self: Box<Self>, _: Source<'_>, _: Result<&[u8], CallError>) -> Option<Waker> {
        None
    }
}

/// The sender's side.
impl Peer {
    /// Returns the token for a cast or call of the running code. If this node drains, its own drain awaits the message too.
    pub(crate) fn token_to_send(&self, is_cast: bool) -> Option<WorkToken> {
        if self.is_sender_background() {
            return None;
        }
        if is_cast {
            self.unfollowed.has_any.store(true, Ordering::Relaxed);
        }

        let mut tokens = Vec::from_iter(WorkToken::current(self));
        tokens.extend(self.following.own_token());
        WorkToken::join(tokens)
    }

    /// Whether the running code is a built-in actor, or the handler of a periodic timer.
    fn is_sender_background(&self) -> bool {
        let sender = current_actor().and_then(|serial| self.owner()?.cell(serial));
        let activity = sender.as_ref().and_then(|sender| sender.activity());
        activity.is_some_and(|activity| activity.is_built_in() || activity.is_handling_tick())
    }

    /// Holds a token until the peer has done the work of the casts that were sent to it so far.
    pub(crate) fn follow_earlier_casts(self: &Arc<Self>, token: WorkToken) {
        let Some(node) = self.owner() else { return };

        let mut tokens = self.unfollowed.tokens.lock();
        let is_first = tokens.is_empty();
        tokens.push(token);
        drop(tokens);

        if is_first {
            node.run(Arc::clone(self).ask_about_casts(node.clone()));
        }
    }

    async fn ask_about_casts(self: Arc<Self>, node: Node) {
        // This waits for a session that is being opened. The tokens that are added meanwhile share one question.
        if self.queued() > 0 {
            let connected = self.ask(&node, LaneKey::RETURNS, |call| Header::Flush { call });
            node.timeout(STALL_TIMEOUT, connected).await;
        }
        let tokens = std::mem::take(&mut *self.unfollowed.tokens.lock());

        // The question must not overtake the casts.
        let is_flushed = node.timeout(STALL_TIMEOUT, self.flush_lanes(&node)).await.is_some();
        if is_flushed && self.has_session() {
            let time_left = WorkToken::most_time_left(&tokens, &node);
            let answer =
                self.ask(&node, LaneKey::RETURNS, |call| Header::AwaitCasts { call, time_left });
            let _ = answer.await;
        }
    }
}

/// The receiver's side.
impl Peer {
    /// Returns a token whose last holder answers `call`. After `time_left`, it is answered in any case.
    pub(crate) fn accept_token(
        self: &Arc<Self>,
        node: &Node,
        call: CallRef,
        time_left: Duration,
        is_cast_to_pid: bool,
    ) -> WorkToken {
        self.following.reason_count.fetch_add(1, Ordering::SeqCst);

        // A task sends the answer, because a token may be dropped under the lock of a mailbox or a route.
        let (held, dropped) = oneshot::channel();
        let released = node.timeout(time_left, dropped);
        let peer = Arc::clone(self);
        node.run(async move {
            released.await;
            peer.following.reason_count.fetch_sub(1, Ordering::SeqCst);
            peer.acknowledge(call);
        });

        let expires_at = saturating_add(Instant::now(), time_left);
        let ack = OwedAck { _held: held, expires_at, is_cast_to_pid };
        WorkToken(Arc::new(Creditor::Peer(ack)))
    }

    /// Handles [`Header::AwaitCasts`].
    pub(crate) fn on_await_casts(
        self: &Arc<Self>,
        node: &Node,
        call: CallRef,
        time_left: Duration,
    ) {
        let token = self.accept_token(node, call, time_left, false);
        let peer = Arc::clone(self);
        let own = node.clone();
        node.run(async move {
            for cell in own.actors() {
                peer.await_casts_in(cell, &token);
                tokio::task::coop::consume_budget().await;
            }

            // The answer must not overtake what the handlers of earlier casts have sent back.
            peer.flush_lanes(&own).await;
        });
    }

    /// If an actor has not finished this peer's casts, queues a marker behind them that holds the token.
    fn await_casts_in(self: &Arc<Self>, cell: Arc<dyn AnyCell>, token: &WorkToken) {
        let Some(record) = cell.into_record() else { return };
        let Some(activity) = record.activity() else { return };
        if let Some(lent) = record.mailbox().lend_token(self, token, activity) {
            record.mailbox().push_info(Info::new(DrainMarker::Followed { _token: lent }));
        }
    }
}
