//! A guest: a node that has no replica, because its group is full.
//!
//! It has a session like any member, and sends its writes, reads and renewals to the leader, whom it finds by its hellos.
//! Instead of applying the log, it gets [reports](Report) about its own sessions.
//!
//! Invariant: the states that the client observes never go back. A node that lost its place as a replica ignores reports from
//! before its last entry, and a guest that gets a place stays a guest until its replica has passed the last report.

use std::time::Duration;

use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_runtime::{NodeId, NodeInstance};

use super::{Outbox, State};
use crate::proto::client::Applied;
use crate::proto::log::Outgoing;
use crate::proto::wire::{
    Body, Config, GUEST, Group, GuestMessage, Leadership, MemberId, Report, Route,
};

#[derive(Debug)]
pub(super) struct Guest {
    pub(super) group: Group,
    /// The last entry that the client has observed.
    index: u64,
    report: Option<Report>,
    /// The members, as a leader has last announced them.
    pub(super) config: Config,
}

/// Where a guest fetches rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestStatus {
    /// The group that it uses.
    pub group: Group,
    /// The last entry that it has heard of. Rows as of this entry include all its own writes.
    pub index: u64,
    /// The leader, if one is connected.
    pub leader: Option<NodeId>,
}

impl Guest {
    pub(super) fn applied(&self) -> Option<Applied<'_>> {
        let Report { index, ref sessions, may_have_forgotten } = *self.report.as_ref()?;
        Some(Applied { index, sessions, may_have_forgotten, is_sole_voter: false })
    }
}

impl State {
    /// Whether this node works without a replica, because its group is full.
    #[must_use]
    pub const fn is_guest(&self) -> bool {
        self.guest.is_some()
    }

    /// Returns `None` unless this node is a guest.
    #[must_use]
    pub fn guest_status(&self) -> Option<GuestStatus> {
        let Guest { group, index, .. } = *self.guest.as_ref()?;
        let leader = self.leader().and_then(|id| self.node_of(id)).cloned();
        Some(GuestStatus { group, index, leader })
    }

    /// The connected leader of a group with the latest term.
    pub(super) fn announced_leader(&self, group: Group) -> Option<(MemberId, &Leadership)> {
        let leaders = self.membership.leaders().filter(|(_, led, _)| *led == group);
        leaders.map(|(id, _, leadership)| (id, leadership)).max_by_key(|(_, it)| it.term)
    }

    /// Makes this node a guest if the leader has no room for it, and a member again when its replica has caught up.
    pub(super) fn choose_role(&mut self, now: Duration, outbox: &mut Outbox) {
        let Some(guest) = &self.guest else {
            let group = self.group().or_else(|| Some(self.membership.leaders().next()?.1));
            if let Some(group) = group.filter(|group| self.is_excluded_from(*group)) {
                let index = self.raft.as_ref().map_or(0, |raft| raft.replica.last_applied());
                self.guest = Some(Guest { group, index, report: None, config: Config::default() });
                self.shown = None;
            }
            return;
        };
        let is_replaced = match self.group() {
            Some(group) => group != guest.group,
            None => {
                self.membership.leaders().any(|(_, group, _)| group != guest.group)
                    && !self.membership.has_member_of(guest.group)
            }
        };
        if is_replaced {
            self.guest = None;
            self.with_client(outbox, |client, events| client.reset(now, events));
            return self.choose_role(now, outbox);
        }
        let has_caught_up =
            self.raft.as_ref().is_some_and(|it| it.replica.last_applied() >= guest.index);
        let announced =
            self.announced_leader(guest.group).map(|(_, leadership)| &leadership.config);
        let config = announced.filter(|config| **config != guest.config).cloned();
        if has_caught_up && !self.is_excluded_from(guest.group) {
            self.guest = None;
        } else if let Some((guest, config)) = self.guest.as_mut().zip(config) {
            guest.config = config;
        }
    }

    fn is_excluded_from(&self, group: Group) -> bool {
        let term = self.raft.as_ref().map_or(0, |raft| raft.replica.log.term());
        let excludes = |it: &Leadership| {
            it.is_full && it.term >= term && it.config.members().all(|id| id != self.id)
        };
        self.announced_leader(group).is_some_and(|(_, leadership)| excludes(leadership))
            && !self.list().contains(&self.me.node)
    }

    pub(super) fn on_guest_message(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        route: Route,
        message: GuestMessage,
        outgoing: &mut Outgoing,
    ) {
        if !self.accepts(from, route) {
            return;
        }
        match message {
            GuestMessage::Request(body @ (Body::Submit(_) | Body::Read { .. })) => {
                if let Some(raft) = self.raft.as_mut().filter(|raft| raft.group == route.group) {
                    raft.on_guest(now, route.from);
                    self.on_member(now, from, route, body, outgoing);
                }
            }
            GuestMessage::Request(_) => {}
            GuestMessage::Report(report) => {
                let is_news = |it: &&mut Guest| it.group == route.group && it.index <= report.index;
                if let Some(guest) = self.guest.as_mut().filter(is_news) {
                    guest.index = report.index;
                    guest.report = Some(report);
                }
            }
        }
    }

    pub(super) fn send_guest_message(
        &mut self,
        to: MemberId,
        message: &GuestMessage,
        outbox: &mut Outbox,
    ) {
        if let Some(route) = self.client_group().map(|group| self.route(group, to)) {
            self.transmit(to, Batch::of(GUEST, Need::Required, &(route, message)), outbox);
        }
    }
}
