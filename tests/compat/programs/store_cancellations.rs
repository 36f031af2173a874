//! A store is asked for the change that cancels an actor's reminders.

use starlings::store::{Attachment, Store};

fn cancellation(store: &dyn Store, key_prefix: &[u8]) -> Option<Attachment> {
    store.jobs_cancellation("starlings.reminders", key_prefix)
}

fn main() {}
