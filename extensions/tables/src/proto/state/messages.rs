//! Decodes and checks the messages that arrive, and addresses those that a member sends.

use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::Output;
use starlings_replication::internal::proto::batch::{self, Batch, Message, Need};
use starlings_runtime::NodeInstance;

use super::{Outbox, State};
use crate::proto::log::Outgoing;
use crate::proto::persistence::Incoming;
use crate::proto::replica::Replica;
use crate::proto::store::Snapshot;
use crate::proto::wire::{Body, FRAGMENT, GUEST, Group, HELLO, HelloTail, MEMBER, MemberId, Route};

impl State {
    pub(super) fn on_received(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outgoing: &mut Outgoing,
        outbox: &mut Outbox,
    ) {
        let is_read = match message.number {
            HELLO => message.read().map(|(hello, rest)| {
                let (tail, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
                let ((roster, flags), _later) = postcard::take_from_bytes(rest).unwrap_or_default();
                self.on_hello(now, from, &hello, HelloTail { roster, flags, ..tail }, outbox);
            }),
            MEMBER => message.read().map(|((route, body), _)| {
                self.on_member(now, from, route, body, outgoing);
            }),
            GUEST => message.read().map(|((route, message), _)| {
                self.on_guest_message(now, from, route, message, outgoing);
            }),
            FRAGMENT => message.read().map(|(fragment, _)| {
                let is_present = self.membership.hello(from).is_some();
                let joined = is_present.then(|| self.fragments.join(from, &fragment)).flatten();
                let messages =
                    batch::read(joined.as_deref().unwrap_or_default()).unwrap_or_default();
                for message in messages.iter().filter(|message| message.number != FRAGMENT) {
                    self.on_received(now, from, message, outgoing, outbox);
                }
            }),
            _ => return outbox.extend(Output::unknown(from, message)),
        };
        outbox.extend(
            is_read.is_none().then(|| Output::refusal(from, message, "the message is malformed")),
        );
    }

    pub(super) fn on_member(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        route: Route,
        body: Body,
        outgoing: &mut Outgoing,
    ) {
        if let Some(file) = self.file.as_mut().filter(|file| file.is_paused()) {
            file.hold(Incoming { from: from.clone(), route, body });
            return;
        }
        if !self.accepts(from, route) {
            return;
        }
        let is_for_client = matches!(body, Body::ReadAt { .. });
        if self.raft.is_none() && !is_for_client {
            self.enter(now, route.group, Replica::new(self.id, Snapshot::default()));
        }
        let group = if is_for_client { self.client_group() } else { self.group() };
        if group == Some(route.group) {
            self.deliver(now, route.from, body, outgoing);
        }
    }

    /// Whether a message is meant for this node, and comes from a node whose messages count.
    pub(super) fn accepts(&mut self, from: &NodeInstance, route: Route) -> bool {
        self.halt.is_none()
            && route.to == self.id
            && route.from != self.id
            && self.membership.admits(from, route.from, route.saves)
    }

    pub(super) fn deliver(
        &mut self,
        now: Duration,
        from: MemberId,
        body: Body,
        outgoing: &mut Outgoing,
    ) {
        if let Body::ReadAt { number, index } = body {
            return self.client.on_read_at(number, index);
        }
        if let Some(Err(halt)) =
            self.raft.as_mut().map(|raft| raft.on_message(now, from, body, &self.sizes, outgoing))
        {
            self.halt = Some(halt);
        }
    }

    pub(super) fn send(&mut self, outgoing: &mut Outgoing, outbox: &mut Outbox) {
        for (to, body) in outgoing.drain(..) {
            if let Some(route) = self.group().map(|group| self.route(group, to)) {
                self.transmit(to, Batch::of(MEMBER, Need::Required, &(route, body)), outbox);
            }
        }
    }

    pub(super) fn route(&self, group: Group, to: MemberId) -> Route {
        Route { group, from: self.id, to, saves: self.file.as_ref().map_or(0, |file| file.saves) }
    }

    /// Sends a batch to a connected node, in fragments if it is long.
    pub(super) fn transmit(&mut self, to: MemberId, batch: Bytes, outbox: &mut Outbox) {
        let Some(node) = self.membership.node_of(to) else { return };
        let send = |bytes| outbox.push(Output::Send { to: vec![node.clone()], bytes });
        self.fragments.cut(batch, &self.sizes, send);
    }
}
