//! Shorter forms of the mailbox's operations, for its unit tests and loom tests.

use super::Mailbox;
use crate::mailbox::queue::Queue;
use crate::mailbox::{Arrival, Arrived, Baggage, Dropped, Item, Origin, Refused, Verdict};

impl<M: Send + 'static> Mailbox<M> {
    pub(in crate::mailbox) fn push(
        &self,
        message: M,
        baggage: Option<Box<Baggage>>,
    ) -> Result<Dropped<M>, Refused<M>> {
        self.push_with_policy(message, baggage, Origin::Local)
    }

    pub(in crate::mailbox) fn push_all(
        &self,
        messages: impl Iterator<Item = Item<M>>,
        arrival: &Arrival<'_>,
    ) -> Result<Verdict, ()> {
        let mut arrived = Arrived::with_capacity(0);
        messages.for_each(|message| arrived.push(message));
        let verdict = self.push_arrived(&mut arrived, arrival);
        if arrived.len() == 0 { Ok(verdict) } else { Err(()) }
    }

    pub(in crate::mailbox) async fn push_wait(
        &self,
        message: M,
        baggage: Option<Box<Baggage>>,
    ) -> Result<(), M> {
        let method = (self.guarded_method_of)(&message);
        let mut unsent = Some(message);
        self.append_when_room(method, None, &mut |queue| {
            let queue: &mut dyn std::any::Any = queue;
            let queue = queue.downcast_mut::<Queue<Item<M>>>().expect("it is this mailbox's queue");
            queue
                .push_back(Item::new(unsent.take().expect("it is appended once"), baggage.clone()));
        })
        .await;
        match unsent {
            Some(message) => Err(message),
            None => Ok(()),
        }
    }

    pub(in crate::mailbox) fn close(&self) {
        self.close_with(|_| ());
    }
}
