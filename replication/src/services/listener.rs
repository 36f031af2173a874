//! Passes the node's events to its services: sessions that open or close, and the exits of remote actors.
//!
//! The node calls the listener before it tells any actor, so a program that has received a `Down` finds the names of that
//! actor free.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use starlings_runtime::internal::services::{DownReasonForServices, Follower, NodeForServices};
use starlings_runtime::{AnyPid, DownReason, NodeEvent, NodeInstance};

use super::{Services, home_of};
use crate::driver::Service;
use crate::proto::{Input, SessionLoss};
use crate::server::Server;

/// Listens for session events and for the exits of remote actors.
#[derive(Debug)]
pub(super) struct Listener {
    /// The reference is weak, because the node holds the listener for as long as it runs, and the services hold the node.
    pub(super) services: Weak<Services>,
}

impl Services {
    /// Subscribes to the node's events, and keeps the sessions open that a service needs.
    pub(super) fn listen(self: &Arc<Self>) {
        let services = Arc::downgrade(self);
        self.node.hold_while(move |peer| {
            services.upgrade().is_some_and(|services| services.need_session_with(peer))
        });
        self.node.follow(Arc::new(Listener { services: Arc::downgrade(self) }));
    }

    fn need_session_with(&self, peer: &NodeInstance) -> bool {
        self.opened().iter().any(|service| service.needs(peer))
    }

    fn on_session_up(&self, peer: &NodeInstance, is_hidden: bool) {
        if !is_hidden && self.node.knows_methods_of::<Server>(peer) {
            self.directory.handle(Input::Up { home: home_of(&self.node, peer), version: 1 });
            self.meetings.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn on_session_down(&self, peer: &NodeInstance, is_hidden: bool, reason: &DownReason) {
        self.remote_servers.lock().remove(&peer.node);

        if reason.is_failure() {
            let loss = SessionLoss {
                peer: if is_hidden { None } else { Some(peer) },
                present: 1 + self.node.nodes().len(),
                was_paused: self.node.was_paused_before(reason),
            };
            for service in self.opened() {
                service.on_session_lost(&loss);
            }
        }

        if !is_hidden {
            self.directory.handle(Input::Down(peer));
        }
    }
}

impl Follower for Listener {
    fn on_node(&self, event: &NodeEvent) {
        let Some(services) = self.services.upgrade() else { return };
        match event {
            NodeEvent::Up { peer, hidden } => services.on_session_up(peer, *hidden),
            NodeEvent::Down { peer, hidden, reason } => {
                services.on_session_down(peer, *hidden, reason);
            }
        }
    }

    fn on_end(&self, pid: &AnyPid) {
        let Some(services) = self.services.upgrade() else { return };
        for service in services.directory.effects().followers() {
            service.handle(Input::Ended(pid));
        }
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.services.upgrade().is_some_and(|services| services.awaits_data_of(peer))
    }

    fn is_ready(&self) -> bool {
        self.services.upgrade().is_none_or(|services| services.is_ready())
    }
}
