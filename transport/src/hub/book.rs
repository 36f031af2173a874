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

impl<R: Receiver> Hub<R> {
    /// Reads or changes the book. The hub is locked meanwhile, so `with` must not call it.
    pub(crate) fn book<T>(&self, with: impl FnOnce(&mut Book) -> T) -> T {
        with(&mut self.board.lock().book)
    }

    /// A dial has found the node at this address. If the program asked for this dial, it counts as the
    /// program's address.
    pub(crate) fn reached(&self, node: &NodeId, address: &str) {
        let board = &mut *self.board.lock();
        if board.dials.get(node).is_some_and(|dial| dial.borrow().has(address)) {
            board.book.give(node, address.to_owned());
        }
    }

    /// Another node names the address of a node.
    pub(crate) fn hear(&self, node: &NodeId, address: String) {
        if !self.board.lock().book.hear(node, address) {
            tracing::warn!(peer = %node,
                "cannot store this peer's address, so this node may be unable to connect to the peer: this node is already connected or connecting to {ADDRESSES_MAX} nodes, which is the limit; call `disconnect` for nodes that no longer exist");
        }
    }

    /// The address of the other end of a session.
    pub(crate) fn remote_of(&self, node: &NodeId) -> Option<String> {
        Some(self.board.lock().live.get(node)?.remote.clone())
    }

    /// How long a caller waits for a node that was found silent and is dialled.
    pub(crate) fn patience(&self, node: &NodeId) -> Option<Duration> {
        self.board.lock().book.patience(self.clock.now(), node)
    }

    /// Whether a message to the node may connect to it.
    pub(crate) fn may_connect(&self, node: &NodeId) -> bool {
        let book = &self.board.lock().book;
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

    /// The program wants to stay connected with the node. Returns whether `keep` has to be started for it.
    pub(crate) fn keep(&self, node: &NodeId) -> bool {
        let begins = self.board.lock().book.keep(node);
        self.wanted.notify_waiters();
        begins
    }

    /// Waits until the program asks again.
    pub(crate) async fn asked_again(&self, node: &NodeId, before: u32) {
        until(&self.wanted, || self.book(|book| book.asks(node)) != before).await;
    }

    /// The program disconnects from the node. Returns whether there was a session.
    pub(crate) fn part(self: &Arc<Self>, node: &NodeId) -> bool {
        let mut is_connected = false;
        self.change(|board| {
            is_connected = board.peers.is_connected(node);
            board.book.part(node);
            // This ends its dial loop.
            board.dials.remove(node);
            board.resolve(node, &Err(ConnectError::Disconnected(node.clone())));
            Input::Disconnect(node.clone())
        });
        is_connected
    }

    /// Waits for a turn among the dials that no caller waits for.
    pub(crate) async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.acquire().await.ok()
    }

    /// Waits until there is no session with the node.
    pub(crate) async fn lost(&self, node: &NodeId) {
        until(&self.ended, || !self.is_connected(node)).await;
    }
}
