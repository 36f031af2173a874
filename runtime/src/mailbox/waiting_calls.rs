//! Keeps local messages behind the calls that wait for room.
//!
//! A waiting cast holds up its sender, but the sender of a call may go on to send more.

use super::AnyMailbox;
use super::typed::State;
use crate::mailbox::Baggage;
use crate::message::erased::AnyMessage;

/// The place of a waiting call.
struct Place<'a> {
    mailbox: &'a AnyMailbox,
    number: u64,
}

impl State {
    /// Whether a call waits ahead of the sender with this number, or of a new sender. A call whose method is full does not
    /// count, because a later message may satisfy its guard.
    pub(super) fn has_call_before(&self, number: Option<u64>) -> bool {
        let mut earlier = self.pressure.calls.range(..number.unwrap_or(u64::MAX));
        earlier.any(|(_, method)| !self.is_full(*method))
    }
}

impl AnyMailbox {
    /// Like [`AnyMailbox::push_when_room`], but no later message overtakes this one.
    pub(crate) async fn push_call_when_room(
        &self,
        call: &mut dyn AnyMessage,
        baggage: Option<Box<Baggage>>,
    ) -> bool {
        let method = call.guarded();
        let place = self.take_place(method);
        self.append_when_room(method, Some(place.number), &mut |queue| {
            call.append_to(queue, baggage.clone());
        })
        .await
    }

    fn take_place(&self, method: Option<usize>) -> Place<'_> {
        let state = &mut self.locked.lock().state;
        let number = state.pressure.waiting.next_number();
        state.pressure.calls.insert(number, method);
        self.recheck_room(state);
        Place { mailbox: self, number }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.mailbox.locked.lock().state.pressure.calls.remove(&self.number);
        // The next sender may have waited only for this call.
        self.mailbox.make_room();
    }
}
