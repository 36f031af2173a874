//! The children of all supervisors of a node that wait for a place for one actor type.
//!
//! An offer wakes one child, so the work for a free place does not grow with the number of waiting children. A child that is
//! woken has left the queue, and enters it again with the same ticket if it still finds no room.

use super::{Addressed, PlaceNotice};
use crate::identity::NodeId;
use crate::ordered::{OrdMap, OrdSet};

/// A child's position in the queue, which it keeps for its restarts and moves. The lowest ticket is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(pub(crate) u64);

/// `W` is whatever the driver needs to wake a child.
#[derive(Debug)]
pub(crate) enum QueueInput<W> {
    /// A child waits for a place on any of these nodes. Without nodes, it waits only for `Changed`.
    Entered {
        ticket: Ticket,
        hosts: Vec<NodeId>,
        waker: W,
    },
    Left(Ticket),
    /// A node has offered a place, or a child has not used such an offer.
    Offered(NodeId),
    Expired(NodeId),
    /// A node has connected, has disconnected, or has begun or ended an evacuation.
    Changed,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum QueueOutput<W> {
    Send(Addressed),
    /// The child must look for a node again. `offered_by` keeps a place for it.
    Wake {
        waker: W,
        offered_by: Option<NodeId>,
    },
}

#[derive(Debug)]
pub(crate) struct Queue<W> {
    /// The children, by the nodes that they can use. Most children of a type have the same placement, so there are few classes.
    classes: OrdMap<Vec<NodeId>, OrdMap<Ticket, W>>,
    /// The nodes that have been told that places are wanted.
    asked: OrdSet<NodeId>,
}

impl<W> Default for Queue<W> {
    fn default() -> Self {
        Self { classes: OrdMap::new(), asked: OrdSet::new() }
    }
}

impl<W> Queue<W> {
    pub(crate) fn handle(&mut self, input: QueueInput<W>, outbox: &mut Vec<QueueOutput<W>>) {
        match input {
            QueueInput::Entered { ticket, hosts, waker } => {
                self.classes.entry(hosts).or_default().insert(ticket, waker);
            }
            QueueInput::Left(ticket) => drop(self.remove(ticket)),
            QueueInput::Offered(host) => self.on_offered(host, outbox),
            QueueInput::Expired(host) => drop(self.asked.remove(&host)),
            QueueInput::Changed => self.wake_all(outbox),
        }
        self.tell_hosts(outbox);
    }

    /// Whether children wait for a place on this node. A new child must not overtake them.
    pub(crate) fn waits_for(&self, host: &NodeId) -> bool {
        self.asked.contains(host)
    }

    fn remove(&mut self, ticket: Ticket) -> Option<W> {
        let waker = self.classes.values_mut().find_map(|class| class.remove(&ticket))?;
        self.classes.retain(|_, class| !class.is_empty());
        Some(waker)
    }

    fn on_offered(&mut self, host: NodeId, outbox: &mut Vec<QueueOutput<W>>) {
        let interested = self.classes.iter().filter(|(hosts, _)| hosts.contains(&host));
        let oldest = interested.filter_map(|(_, class)| class.keys().next().copied()).min();

        outbox.push(match oldest.and_then(|ticket| self.remove(ticket)) {
            Some(waker) => QueueOutput::Wake { waker, offered_by: Some(host) },
            None => QueueOutput::Send(Addressed { to: host, notice: PlaceNotice::Declined }),
        });
    }

    /// Only its supervisor can evaluate a child's placement, so each child looks again, the oldest first.
    fn wake_all(&mut self, outbox: &mut Vec<QueueOutput<W>>) {
        let all: OrdMap<Ticket, W> =
            std::mem::take(&mut self.classes).into_values().flatten().collect();
        outbox.extend(all.into_values().map(|waker| QueueOutput::Wake { waker, offered_by: None }));
    }

    /// Tells the nodes for which the first child has begun to wait, or the last has ceased to.
    fn tell_hosts(&mut self, outbox: &mut Vec<QueueOutput<W>>) {
        let wanted: OrdSet<NodeId> = self.classes.keys().flatten().cloned().collect();
        let send = |to: &NodeId, notice| QueueOutput::Send(Addressed { to: to.clone(), notice });
        outbox.extend(wanted.difference(&self.asked).map(|to| send(to, PlaceNotice::Wanted)));
        outbox.extend(self.asked.difference(&wanted).map(|to| send(to, PlaceNotice::Unwanted)));
        self.asked = wanted;
    }
}
