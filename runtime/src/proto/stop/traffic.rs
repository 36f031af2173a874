//! Decides which members of groups keep a draining node busy, only because other nodes still find them there.
//!
//! The work of an actor cannot be told apart by its cause. So an actor counts as *reached* from its first message that comes from
//! outside to a member, or from another reached actor.

use super::Marks;
use crate::ordered::OrdSet;

/// The actors that the traffic to members has reached, by their serials.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    reached: OrdSet<u64>,
    /// Those among them that have passed work on, to a local actor or to a continuation.
    forwarders: OrdSet<u64>,
}

impl Traffic {
    pub(crate) fn on_message_to_member(&mut self, member: u64) {
        self.reached.insert(member);
    }

    pub(crate) fn on_local_message(&mut self, sender: u64, receiver: u64) {
        if self.reached.contains(&sender) {
            self.forwarders.insert(sender);
            self.reached.insert(receiver);
        }
    }

    /// Returns the actors that must leave their groups. None must while other work remains. A member that only handles its
    /// messages cannot prolong a drain, so it stays too.
    pub(crate) fn causes_of(&self, marks: &Marks) -> OrdSet<u64> {
        if marks.is_empty() || !marks.marked().all(|actor| self.reached.contains(actor)) {
            return OrdSet::new();
        }
        self.forwarders.iter().chain(marks.occupied()).copied().collect()
    }
}
