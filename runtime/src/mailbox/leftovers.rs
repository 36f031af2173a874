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
        if let Some(postponed) = &mut self.postponed
            && let Some(item) = postponed.take_oldest()
        {
            return Some(item);
        }
        (self.batch)()
    }

    /// Fails the unhandled calls, so that their callers can retry elsewhere. This is for an actor that stops on a draining node.
    pub(crate) fn reject(mut self) {
        let cell = self.cell;
        cell.reject(&mut || self.take_oldest());
        cell.reject_queued();
    }

    /// Leaves the messages to the next instance, as far as that is possible.
    pub(crate) fn leave(mut self) {
        let cell = self.cell;
        let mailbox = cell.mailbox();
        let Some(handoff) = self.common.handoff() else {
            let returned = cell.leave(Part::Taken, &mut || self.take_oldest());
            // The calls that went back to their `Ref` must not be reported as lost.
            for _ in 0..returned {
                mailbox.note_handled();
            }
            return;
        };

        let node = &self.common.node;
        handoff.note_terminating();
        if handoff.is_settling() {
            mailbox.shut();
            handoff.end_settling(node);
        }
        if self.common.any_gate().is_some_and(|gate| gate.is_replaced()) {
            handoff.note_superseded(node);
        }

        // The mailbox counts a postponed message as handled, although its handler has not begun.
        let handled = mailbox.handled();
        let mut begun = handled;
        let mut was_inheriting = false;
        if let Some(postponed) = &self.postponed {
            begun = handled.saturating_sub(postponed.len());
            was_inheriting = postponed.is_running_inherited(handled);
        }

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
