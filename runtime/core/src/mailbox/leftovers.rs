//! The messages that an actor has taken from its mailbox and not begun, when its loop ends.

use crate::actor::cell::{ActorRecord, Unhandled};
use crate::actor::context::Common;
use crate::hosting::backlog::{Inherit, Part};
use crate::mailbox::Item;
use crate::mailbox::postponed::Postponed;
use crate::message::erased::AnyItem;

pub(crate) struct Leftovers<'a> {
    pub(crate) cell: &'a dyn ActorRecord,
    pub(crate) common: &'a Common,
    pub(crate) postponed: Option<&'a mut Postponed>,
    pub(crate) batch: Unhandled<'a>,
}

impl Leftovers<'_> {
    fn take_oldest(&mut self) -> Option<AnyItem> {
        self.postponed.as_mut().and_then(|it| it.take_oldest()).or_else(&mut *self.batch)
    }

    /// Fails the unhandled calls, so that their callers can retry elsewhere. This is for an actor that stops on a draining node.
    pub(crate) fn reject(mut self) {
        let cell = self.cell;
        cell.reject(&mut || self.take_oldest());
        cell.reject_queued();
    }

    /// Leaves the messages to the next instance, as far as that is possible.
    pub(crate) fn leave(mut self) {
        let (cell, node, mailbox) = (self.cell, &self.common.node, self.cell.mailbox());
        let Some(handoff) = self.common.handoff() else {
            let returned = cell.leave(Part::Taken, &mut || self.take_oldest());
            return (0..returned).for_each(|_| mailbox.note_handled());
        };
        handoff.note_terminating();
        if handoff.is_settling() {
            mailbox.shut();
            handoff.end_settling(node);
        }
        if self.common.any_gate().is_some_and(|gate| gate.is_replaced()) {
            handoff.note_superseded(node);
        }
        let (handled, postponed) = (mailbox.handled(), self.postponed.as_deref());
        let begun = handled.saturating_sub(postponed.map_or(0, Postponed::len));
        let mut was_inheriting = postponed.is_some_and(|it| it.is_running_inherited(handled));
        // An `Inherit` marker follows each inherited chunk, so finding one means that the actor exits within a chunk.
        cell.leave(Part::Taken, &mut || {
            let item = self.take_oldest();
            was_inheriting |= matches!(&item, Some(Item::Info(info)) if info.is::<Inherit>());
            item
        });
        if was_inheriting && begun > 0 {
            handoff.note_exit_on_inherited_cast(begun);
        }
    }
}
