//! The addresses of other nodes, and which nodes may be dialled. See [`crate::proto::book`].

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{ConnectError, NodeId};
use tokio::sync::SemaphorePermit;

use super::Hub;
use crate::proto::book::{ADDRESSES_MAX, Book};
use crate::proto::peers::Input;
use crate::receiver::Receiver;
use crate::transport::AutoConnect;
use crate::until::until;

/// The words with which rustls and quinn describe an alert or a bad certificate. A `DialError` has only a text, and the same
/// variant for a connection that a proxy closes because the node behind it is down.
const TLS_REFUSALS: [&str; 3] = ["fatal alert", "peer certificate", "cryptographic handshake"];

impl<R: Receiver> Hub<R> {
    /// Reads or changes the address book. The hub is locked meanwhile, so `with` must not call the hub.
    pub(crate) fn book<T>(&self, with: impl FnOnce(&mut Book) -> T) -> T {
        let result = with(&mut self.state.lock().book);
        self.receiver().wake_waiters();
        result
    }

    /// Whether every node that is kept connected has been dialled. Waiters call this, so it must not wake them.
    pub(crate) fn has_tried_all(&self) -> bool {
        self.state.lock().book.has_tried_all()
    }

    /// Records that a dial has reached the node at this address. If the program asked for that address, it is stored as
    /// the address given by the program.
    pub(crate) fn reached(&self, node: &NodeId, address: &str) {
        let state = &mut *self.state.lock();
        if state.dials.get(node).is_some_and(|dial| dial.borrow().has(address)) {
            state.book.give(node, address.to_owned());
        }
    }

    /// Records how the latest attempt at an address has failed. That was a refusal if the other node has said so, or if TLS has.
    pub(crate) fn note_failure(&self, address: &str, why: &str, is_explicit: bool) {
        let is_refusal = is_explicit || TLS_REFUSALS.iter().any(|words| why.contains(words));
        let refusals = &mut self.state.lock().book.refusals;
        refusals.remove(address);
        if is_refusal && refusals.len() < ADDRESSES_MAX {
            refusals.insert(address.to_owned(), why.to_owned());
        }
    }

    /// Stores an address of `node` that was learned from another node.
    pub(crate) fn learn_address(&self, node: &NodeId, address: String) {
        if !self.state.lock().book.hear(node, address) {
            tracing::warn!(peer = %node,
                "cannot store this peer's address, so this node may be unable to connect to the peer: this node is already connected or connecting to {ADDRESSES_MAX} nodes, which is the limit; call `disconnect` for nodes that no longer exist");
        }
    }

    /// The address of the other end of a session.
    pub(crate) fn remote_address(&self, node: &NodeId) -> Option<String> {
        Some(self.state.lock().live.get(node)?.remote.clone())
    }

    /// How much longer a caller waits for the dial of a node that was last found silent. `None` for any other node.
    pub(crate) fn patience(&self, node: &NodeId) -> Option<Duration> {
        self.state.lock().book.patience(self.clock.now(), node)
    }

    /// Whether a message to the node may connect to it.
    pub(crate) fn may_connect(&self, node: &NodeId) -> bool {
        let book = &self.state.lock().book;
        book.knows(node)
            && match self.settings.auto_connect {
                AutoConnect::Never => false,
                AutoConnect::Once => !book.was_lost(node),
                AutoConnect::Always => true,
            }
    }

    pub(crate) fn allows(&self, node: &NodeId) -> bool {
        self.settings.allow_peers.as_ref().is_none_or(|allows| allows.allow(node))
    }

    /// Records that the program wants to keep the node connected. Returns whether a `keep` task must be started for it.
    pub(crate) fn keep(&self, node: &NodeId) -> bool {
        let needs_task = self.state.lock().book.keep(node);
        self.keep_requested.notify_waiters();
        needs_task
    }

    /// Waits until the program asks again to keep the node connected. `before` is the number of its requests so far.
    pub(crate) async fn wait_for_keep_request(&self, node: &NodeId, before: u32) {
        until(&self.keep_requested, || self.book(|book| book.asks(node)) != before).await;
    }

    /// Disconnects from the node at the program's request. Returns whether there was a session.
    pub(crate) fn disconnect(self: &Arc<Self>, node: &NodeId) -> bool {
        let mut is_connected = false;
        self.change(|state| {
            is_connected = state.peers.is_connected(node);
            state.book.part(node);
            // Dropping the sender stops the node's dial loop.
            state.dials.remove(node);
            state.resolve(node, &Err(ConnectError::Disconnected(node.clone())));
            Input::Disconnect(node.clone())
        });
        is_connected
    }

    /// Waits for a permit to dial a mesh node in the background.
    pub(crate) async fn mesh_dial_permit(&self) -> Option<SemaphorePermit<'_>> {
        self.mesh_dial_permits.acquire().await.ok()
    }

    /// Waits until there is no session with the node.
    pub(crate) async fn wait_until_disconnected(&self, node: &NodeId) {
        until(&self.ended, || !self.is_connected(node)).await;
    }
}
