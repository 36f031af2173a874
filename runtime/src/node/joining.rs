//! The waits of a node for the data of its peers, and their effect on spawns.
//!
//! A spawn from another node waits until this node has *joined*: it has received the names and declared caches of its peers
//! for the first time. An `init` waits in the same way when it opens a cache. Neither wait is a fault of the actor, so it must
//! not make the spawn time out.
//!
//! While such a wait lasts, the node therefore says again and again that its starts are delayed, to itself and to its peers.
//! The timeout of a start is renewed if the actor's node has said so within that timeout. This applies to all starts on the
//! node, because an `init` may be waiting for a child or a task that waits for the data. The notices end when the data stops
//! arriving, or the node stops answering, and the timeouts then expire as usual.
//!
//! An `init` may also be waiting for a child on such a node. So a notice from a node on which this one has a pending spawn renews
//! the timeouts here too. It is not passed on, or two nodes with hung starts would renew each other's timeouts for ever.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use crate::identity::NodeId;
use crate::node::Node;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

/// The time between two notices. Most waits are over before the first, and the timeouts of starts are much longer.
pub const DELAY_NOTICE_INTERVAL: Duration = Duration::from_millis(250);

impl Node {
    /// Records whether spawns from other nodes must wait for the first data of this node's peers.
    pub(crate) fn set_joining(&self, is_joining: bool) {
        self.0.is_joining.store(is_joining, SeqCst);
        self.state_waiters().wake();
    }

    pub(crate) fn is_joining(&self) -> bool {
        self.0.is_joining.load(SeqCst)
    }

    /// Whether the node meets its peers in real time, even if the program has paused tokio's clock.
    #[must_use]
    pub(crate) fn joins_in_real_time(&self) -> bool {
        self.carrier().is_some_and(|carrier| carrier.has_own_threads())
    }

    /// Renews the timeouts of the starts on this node. A wait for the data of peers calls this at each [`DELAY_NOTICE_INTERVAL`].
    pub(crate) fn delay_starts(&self) {
        // Many waits share one notice.
        if self.own_peer().lifecycle.has_delayed_starts(DELAY_NOTICE_INTERVAL / 2) {
            return;
        }

        self.own_peer().lifecycle.note_delayed_starts();
        for peer in self.routing_peers() {
            peer.send_notice(LaneKey::RETURNS, &Header::StartsDelayed);
        }
    }

    pub(crate) fn on_starts_delayed(&self, peer: &Peer) {
        peer.lifecycle.note_delayed_starts();
        if peer.has_pending_spawn() {
            self.own_peer().lifecycle.note_held_up();
        }
    }

    /// Whether this node's starts have been delayed within the last `time`.
    pub(crate) fn has_delayed_starts(&self, time: Duration) -> bool {
        let lifecycle = &self.own_peer().lifecycle;
        lifecycle.has_delayed_starts(time) || lifecycle.was_held_up(time)
    }

    /// Like [`Node::has_delayed_starts`], for this node or a connected one.
    pub(crate) fn has_delayed_starts_on(&self, name: &NodeId, time: Duration) -> bool {
        if name == self.name() {
            return self.has_delayed_starts(time);
        }
        self.connected_peer(name).is_some_and(|peer| peer.lifecycle.has_delayed_starts(time))
    }
}
