//! Tells the death of a peer's process from a fault of the network.
//!
//! A refused dial proves little, because a proxy that restarts and a firewall that rejects refuse dials too. So a peer *has died*
//! only on three signs together:
//!
//! | Sign | Rules out |
//! |---|---|
//! | both ends' sockets have the same addresses, on all lanes | a proxy, which has connections of its own |
//! | a connection was closed without a goodbye, and not reset | a firewall, which can only reset; a live peer, which always resets |
//! | the peer's address then refuses a dial | a peer that has lost only this session |
//!
//! What remains is the operating system, which closes the sockets of a process that has exited. This module keeps the first two
//! signs, and the [path](super::path) adds the third.
//!
//! The verdict only skips waits. A wrong one acts like a partition that is noticed sooner, so no lease may depend on it.

use crate::wire::SocketEnds;

/// How a connection has ended, without a goodbye.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The other end has closed it.
    Closed,
    /// It was reset, has timed out, or has carried bytes that were altered or cut short.
    Failed,
}

/// What one end knows about the sockets of the current path.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// In the order of the lanes. Empty if the pipe has no sockets.
    own: Vec<SocketEnds>,
    /// Those that the peer has announced last. They may belong to an earlier path, and then differ from `own`.
    peers: Vec<SocketEnds>,
    was_closed: bool,
}

impl Evidence {
    pub(super) fn on_new_path(&mut self) {
        self.own.clear();
        self.was_closed = false;
    }

    pub(super) fn on_own_sockets(&mut self, sockets: Vec<SocketEnds>) {
        self.own = sockets;
    }

    pub(super) fn on_peers_sockets(&mut self, sockets: Vec<SocketEnds>) {
        self.peers = sockets;
    }

    pub(super) fn on_ended(&mut self, ending: Ending) {
        self.was_closed |= ending == Ending::Closed;
    }

    /// The peer is alive, so something else has closed the connection.
    pub(super) const fn on_answered(&mut self) {
        self.was_closed = false;
    }

    pub(super) const fn was_closed(&self) -> bool {
        self.was_closed
    }

    /// Whether only a refused dial is missing to show that the peer has died.
    pub(super) fn suggests_death(&self) -> bool {
        self.was_closed && self.is_direct()
    }

    fn is_direct(&self) -> bool {
        let mirrored = self.peers.iter().map(|ends| ends.mirrored());
        !self.own.is_empty() && mirrored.eq(self.own.iter().copied())
    }
}
