//! The wait of a stopping node until its peers have what it has sent them.
//!
//! The node sends a `Flush` on every lane, and waits for the answers while the session's acknowledgements advance. The session is
//! open meanwhile, so it is resumed if a connection breaks.
//!
//! Only a peer that is *owed* something is asked: a cast, an answer, an exit or a command that it has not acknowledged, or a cast
//! through a `Ref` that it may still return. An idle node therefore waits for nobody, not even for a frozen peer.

use std::future::pending;
use std::sync::Arc;

use tokio::time::Instant;

use crate::node::Node;
use crate::proto::retry::{POLL_INTERVAL, RECHECK_INTERVAL};
use crate::proto::stop::Schedule;
use crate::remote::carrier::Backlog;
use crate::remote::peer::Peer;
use crate::remote::questions::STALL_TIMEOUT;
use crate::remote::returns::Receipt;
use crate::scheduling::BoxFuture;
use crate::scheduling::first::first;

impl Node {
    /// Waits until each peer has everything that it is owed, or has been given up for lack of progress.
    pub(crate) async fn deliver_to_peers(&self) {
        let mut deliveries = Vec::new();
        for peer in self.owed_peers() {
            let node = self.clone();
            deliveries.push(self.run(async move { peer.deliver_owed(&node).await }));
        }
        for delivery in deliveries {
            let _ = delivery.await;
        }
    }

    /// Runs a step that waits for deliveries. If the shutdown's time for them ends first, gives up the peers that are late.
    pub(crate) async fn deliver_in_time(&self, step: BoxFuture<'_, ()>) {
        let cut_off = async {
            self.until_limit(Schedule::end_of_delivery).await;
            self.owed_peers().iter().for_each(|peer| peer.flushes.give_up());
        };
        first(step, cut_off).await;
    }

    /// Returns the peers that the shutdown has not given up.
    pub(crate) fn responsive_peers(&self) -> Vec<Arc<Peer>> {
        let mut peers = self.routing_peers();
        peers.retain(|peer| !peer.flushes.is_given_up());
        peers
    }

    fn owed_peers(&self) -> Vec<Arc<Peer>> {
        // Those that are being dialled come first, because they may become connected meanwhile.
        let mut peers = self.dialled_peers();
        peers.extend(self.routing_peers());
        peers.retain(|peer| !peer.flushes.is_given_up() && peer.is_owed());
        peers
    }
}

impl Peer {
    /// Called when a stopping node loses a session. The casts among the envelopes are counted, as for any other session.
    pub(super) fn log_undelivered(&self, node: &Node) {
        let Some(session) = self.session() else { return };
        if self.session_backlog().is_none() && !self.route.has_owed() {
            return;
        }

        let peer = &self.instance().node;
        let (unconfirmed_casts, unsent) = (session.outlet.unconfirmed_casts(), self.queued());
        tracing::warn!(node = %node.name(), %peer, unconfirmed_casts, unsent, "the session ended during the shutdown before the peer had acknowledged all casts, replies and exits, so some may be lost: if the network is slow, allow the shutdown more time");
    }

    fn is_owed(self: &Arc<Self>) -> bool {
        // The checks follow an envelope's way, so that none is missed while it moves.
        self.flushes.has_unsent_exits()
            || self.route.has_owed()
            || self.session_backlog().is_some()
            || !Receipt::for_all(Arc::clone(self)).is_confirmed()
    }

    /// Returns the session's progress if something is owed. That may still be queued, behind requests that the session is sending.
    fn session_backlog(&self) -> Option<Backlog> {
        let backlog = self.session()?.outlet.backlog()?;
        if backlog.has_owed || self.route.has_owed() { Some(backlog) } else { None }
    }

    async fn deliver_owed(self: &Arc<Self>, node: &Node) {
        let flush = async {
            while self.flushes.has_unsent_exits() {
                node.timeout(POLL_INTERVAL, pending::<()>()).await;
            }
            self.route.until_owed_have_left().await;
            Receipt::for_next_flush(Arc::clone(self)).confirm(node).await;
        };
        let give_up = async {
            self.until_delivery_stalls(node).await;
            self.flushes.give_up();
        };
        first(flush, give_up).await;
    }

    /// Completes when the session's backlog has not advanced for a silent period. Without a backlog, only an answer or a session
    /// is missing, which gets [`STALL_TIMEOUT`].
    async fn until_delivery_stalls(&self, node: &Node) {
        let mut backlog = self.session_backlog();
        let mut advanced_at = Instant::now();
        while advanced_at.elapsed() < backlog.map_or(STALL_TIMEOUT, |backlog| backlog.silent_period)
        {
            node.timeout(RECHECK_INTERVAL, pending::<()>()).await;

            let before = std::mem::replace(&mut backlog, self.session_backlog());
            if before != backlog {
                advanced_at = Instant::now();
            }
        }
    }
}
