//! A subscription bills the periods that it has missed, and a job store is asked whether a job was replaced.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_jobs::JobId;
use starlings_jobs::prelude::*;
use starlings_jobs::store::{Answer, QueueStore, Status};

#[derive(Default, Serialize, Deserialize)]
struct Subscription {
    periods: u64,
}

#[actor(name = "shop.subscription", durable = true)]
impl Subscription {
    #[call]
    fn renew(&mut self, reminder: Reminder) {
        self.periods += 1 + reminder.missed();
    }
}

fn current(store: &dyn QueueStore, id: JobId) -> Option<Answer<'_, Option<Status>>> {
    store.job_unless_replaced(id)
}

fn main() {}
