//! One publisher, and 1,000 subscribers in three other processes.
//!
//! A client of NATS could also receive each event once for its process, by distributing the events itself.
//!
//! Neither Starlings nor NATS slows a publisher down for its subscribers. So each process confirms a round of events once all
//! its subscribers have them, and the publisher stays a few rounds ahead.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use starlings::prelude::*;
use starlings_pubsub::prelude::*;
use tokio::time::timeout;

use super::{EVENT_BYTES, start};
use crate::child::{Result, Server, payload, rate, serve_at};

/// The number of subscribers in each process.
pub const SUBSCRIBERS: [usize; 3] = [334, 333, 333];

pub const EVENTS_PER_ROUND: usize = 250;

/// The first round is not timed.
const ROUNDS: usize = 41;

const ROUNDS_AHEAD: usize = 3;

/// How long the publisher waits for a confirmation. A process that has missed an event sends none.
pub const WAIT_MAX: Duration = Duration::from_secs(30);

/// The progress of a publisher.
#[derive(Default)]
pub struct Pacing {
    sent: usize,
    confirmed: [usize; SUBSCRIBERS.len()],
    began: Option<Instant>,
}

impl Pacing {
    fn completed(&self) -> usize {
        self.confirmed.into_iter().min().unwrap_or_default()
    }

    /// Returns whether the publisher is to send another round now.
    pub fn take_round(&mut self) -> bool {
        let completed = self.completed();
        let limit = if completed == 0 {
            1
        } else {
            ROUNDS.min(completed + ROUNDS_AHEAD)
        };
        let is_due = self.sent < limit;
        self.sent += usize::from(is_due);
        is_due
    }

    /// Notes a confirmation. After the last one, returns the deliveries per second.
    pub fn confirm(&mut self, process: usize) -> Option<f64> {
        self.confirmed[process] += 1;
        if self.completed() == 0 {
            return None;
        }
        let began = *self.began.get_or_insert_with(Instant::now);
        let deliveries = (ROUNDS - 1) * EVENTS_PER_ROUND * SUBSCRIBERS.iter().sum::<usize>();
        (self.completed() == ROUNDS).then(|| rate(deliveries as u64, began))
    }
}

pub async fn publish() -> Result<f64> {
    let node = start("publisher@localhost").await?;
    let topic = node.topic::<Bytes>("data")?;
    let mut confirmations = node.topic::<usize>("confirmations")?.subscribe()?;
    let mut processes = Vec::new();
    for number in 0..SUBSCRIBERS.len() {
        let process = Server::start_self(&["topics-process", "starlings", &number.to_string()])?;
        node.connect(&name_of(number).parse()?, Some(&process.address()))
            .await?;
        processes.push(process);
    }
    confirmations.ready().await;
    let event = Bytes::from(payload(EVENT_BYTES));
    let mut pacing = Pacing::default();
    loop {
        while pacing.take_round() {
            (0..EVENTS_PER_ROUND).try_for_each(|_| topic.publish(event.clone()))?;
        }
        if let Some(TopicEvent::Published(process)) =
            timeout(WAIT_MAX, confirmations.next()).await?
            && let Some(rate) = pacing.confirm(*process)
        {
            return Ok(rate);
        }
    }
}

fn name_of(process: usize) -> String {
    format!("subscriber{process}@localhost")
}

/// Each subscriber is a task.
pub async fn subscribe(process: usize) -> Result<()> {
    let node = start(&name_of(process)).await?;
    let finished = Arc::new([const { AtomicUsize::new(0) }; ROUNDS]);
    for _ in 0..SUBSCRIBERS[process] {
        let mut events = node.topic::<Bytes>("data")?.subscribe()?;
        let confirmations = node.topic::<usize>("confirmations")?;
        let finished = Arc::clone(&finished);
        tokio::spawn(async move {
            for finished in finished.iter() {
                let mut received = 0;
                while received < EVENTS_PER_ROUND {
                    received +=
                        usize::from(matches!(events.next().await?, TopicEvent::Published(_)));
                }
                if finished.fetch_add(1, Ordering::Relaxed) + 1 == SUBSCRIBERS[process] {
                    confirmations.publish(process).ok()?;
                }
            }
            Some(())
        });
    }
    serve_at(node.address().ok_or("no address")?).await
}
