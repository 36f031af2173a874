//! The leader's side of guests, which are nodes without a replica.
//!
//! A member learns the outcomes of its requests by applying the log. A guest is told them instead: the leader sends it a
//! [`Report`] when its sessions change, and when the entry that one of its reads waits for is applied. A lost report is
//! replaced when the guest repeats its request.

use std::time::Duration;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::SESSION_TIME;
use super::replica::Replica;
use super::wire::{MemberId, Report, Session, Sessions};

#[derive(Debug, Default)]
pub(super) struct GuestReports {
    /// When each guest was last heard from. Bounded by the connected nodes.
    guests: OrdMap<MemberId, Duration>,
    /// The guests that get a report once an entry is applied, by the index of that entry.
    due: OrdSet<(u64, MemberId)>,
}

impl GuestReports {
    /// A guest has sent a request.
    pub(super) fn on_request(&mut self, now: Duration, guest: MemberId) {
        self.guests.insert(guest, now);
    }

    /// Schedules a report for when an entry is applied. Does nothing for a node that is not a guest.
    pub(super) fn schedule(&mut self, id: MemberId, index: u64) {
        if self.guests.contains_key(&id) {
            self.due.insert((index, id));
        }
    }

    /// Forgets the guests that have been silent for so long that their sessions are over.
    pub(super) fn forget_silent(&mut self, now: Duration) {
        self.guests.retain(|_, heard| now < *heard + 2 * SESSION_TIME);
    }

    /// Takes the reports that are due.
    pub(super) fn take(&mut self, replica: &Replica) -> Vec<(MemberId, Report)> {
        let mut guests = OrdSet::new();
        while self.due.first().is_some_and(|(index, _)| *index <= replica.last_applied()) {
            guests.extend(self.due.pop_first().map(|(_, guest)| guest));
        }
        guests.into_iter().map(|guest| (guest, report(guest, replica))).collect()
    }
}

fn report(guest: MemberId, replica: &Replica) -> Report {
    let Sessions { begun, open, ended } = replica.store().sessions();
    let is_own = |session: &Session| session.member == guest;
    let open = open.iter().filter(|(_, session)| is_own(session));
    let sessions = Sessions {
        begun: *begun,
        open: open.map(|(id, session)| (*id, session.clone())).collect(),
        ended: ended.iter().filter(|session| is_own(session)).cloned().collect(),
    };
    let may_have_forgotten = replica.store().may_have_forgotten();
    Report { index: replica.last_applied(), sessions, may_have_forgotten }
}
