//! The kinds of message, and the tasks that send them in rounds.

use std::time::Duration;

use starlings::actors::{ItemStream, StreamError};
use starlings::prelude::*;
use starlings_fixtures::ms;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::addresses::{Route, Target, through};
use crate::case::Case;
use crate::ledger::{Entry, Outcome, Phase};
use crate::pressure::Pressure;
use crate::random::Random;
use crate::worker::{STREAM_LEN, Shared, WorkerMethods as _};

/// The sizes of messages on a busy connection. The largest does not fit into one frame.
const MIXED_BYTES: &[usize] =
    &[0, 0, 0, 0, 10, 100, 1 << 10, 1 << 10, 16 << 10, 16 << 10, 300 << 10];

/// The rate of a burst. Without a limit, a simulated peer would send all of it before it could be paused.
const BURST_COUNT_PER_MS: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Cast,
    WaitingCast,
    /// A waiting cast with a short timeout.
    HastyCast,
    Call,
    /// A call with a short timeout.
    HastyCall,
    /// A call whose future is soon dropped.
    AbandonedCall,
    /// A call with `send()`, which further casts follow at once.
    SentCall,
    Stream,
}

/// All senders of a case.
pub(crate) struct Senders {
    case: Case,
    shared: Shared,
    random: Random,
    /// How many rounds each sender may have begun.
    rounds: watch::Sender<usize>,
    /// How many rounds each sender has finished.
    progress: Vec<watch::Receiver<usize>>,
}

struct Sender {
    number: usize,
    case: Case,
    shared: Shared,
    random: Random,
    route: Route,
}

/// A message that has an entry in the ledger.
struct Message {
    id: usize,
    padding: String,
    timeout: Duration,
    sent_at: Instant,
}

impl Kind {
    pub(crate) const ALL: [Self; 8] = [
        Self::Cast,
        Self::WaitingCast,
        Self::HastyCast,
        Self::Call,
        Self::HastyCall,
        Self::AbandonedCall,
        Self::Stream,
        Self::SentCall,
    ];

    pub(crate) fn is_cast(self) -> bool {
        matches!(self, Self::Cast | Self::WaitingCast | Self::HastyCast)
    }

    pub(crate) fn is_impatient(self) -> bool {
        matches!(self, Self::HastyCast | Self::HastyCall | Self::AbandonedCall)
    }
}

impl Senders {
    /// Starts a sender of each kind on each route, and two senders that mix all kinds.
    pub(crate) fn start(case: Case, shared: &Shared, routes: &[Route], random: Random) -> Self {
        let rounds = watch::Sender::new(0);
        let mut senders = Self { case, shared: shared.clone(), random, rounds, progress: vec![] };
        let kinds = Kind::ALL.to_vec();
        for route in routes {
            for &kind in &kinds {
                senders.add(route, vec![kind], if kind.is_cast() { 2 } else { 1 });
            }
            senders.add(route, kinds.clone(), 4);
            senders.add(&route.received(), kinds.clone(), 4);
        }
        senders
    }

    /// Lets each sender send a few more messages, once it has finished its earlier rounds.
    pub(crate) fn begin_round(&self) {
        self.rounds.send_modify(|rounds| *rounds += 1);
    }

    /// Waits until every message of the rounds so far has an outcome.
    pub(crate) async fn finish_rounds(&self) {
        let rounds = *self.rounds.borrow();
        for progress in &self.progress {
            progress.clone().wait_for(|finished| *finished >= rounds).await.unwrap();
        }
    }

    /// Adds a sender that sends one burst of waiting casts.
    pub(crate) fn burst(&mut self, route: &Route, count: usize) {
        let (mut sender, progress) = self.new_sender(route);
        route.from.task(async move {
            for sent in 1..=count {
                sender.send(Kind::WaitingCast).await;
                if sent.is_multiple_of(BURST_COUNT_PER_MS) {
                    sleep(ms(1)).await;
                }
            }
            progress.send_replace(usize::MAX);
        });
    }

    fn add(&mut self, route: &Route, kinds: Vec<Kind>, round_len: usize) {
        let (mut sender, progress) = self.new_sender(route);
        let mut rounds = self.rounds.subscribe();
        route.from.task(async move {
            while rounds.wait_for(|rounds| *rounds > *progress.borrow()).await.is_ok() {
                for _ in 0..round_len {
                    sender.random.pause().await;
                    let kind = sender.random.pick(&kinds);
                    sender.send(kind).await;
                }
                progress.send_modify(|finished| *finished += 1);
            }
        });
    }

    fn new_sender(&mut self, route: &Route) -> (Sender, watch::Sender<usize>) {
        let sender = Sender {
            number: self.progress.len(),
            case: self.case,
            shared: self.shared.clone(),
            random: self.random.fork(),
            route: route.clone(),
        };
        let progress = watch::Sender::new(0);
        self.progress.push(progress.subscribe());
        (sender, progress)
    }
}

impl Sender {
    async fn send(&mut self, kind: Kind) {
        let Message { id, padding, timeout: limit, sent_at } = self.enter(kind);
        let to = &match self.random.below(4) {
            0 => Target::Interface(self.route.converted()),
            1 => self.route.received().to,
            _ => self.route.to.clone(),
        };
        let mut answered_at = None;
        let outcome = match kind {
            Kind::Cast => of_cast(through!(to, |worker| worker.note(id, padding))),
            Kind::WaitingCast => {
                of_cast(through!(to, |worker| worker.waiting().note(id, padding).await))
            }
            Kind::HastyCast => through!(to, |worker| {
                of_cast(worker.waiting().note(id, padding).timeout(limit).await)
            }),
            Kind::Call | Kind::HastyCall => call(to, id, padding, limit).await,
            Kind::AbandonedCall => {
                let call = call(to, id, padding, self.case.patience());
                timeout(limit, call).await.unwrap_or(Outcome::Abandoned)
            }
            Kind::SentCall => through!(to, |worker| {
                let pending = worker.echo(id, padding).timeout(limit).send();
                Box::pin(self.send(Kind::Cast)).await;
                let answer = async {
                    let reply = pending.await;
                    answered_at = Some(Instant::now());
                    reply
                };
                let ((), reply) = tokio::join!(Box::pin(self.send(Kind::WaitingCast)), answer);
                of_call(id, reply)
            }),
            Kind::Stream => through!(to, |worker| {
                of_stream(id, worker.count_from(id, padding).timeout(limit).await).await
            }),
        };

        let entry = &mut self.shared.ledger.lock().entries[id];
        entry.outcome = outcome;
        entry.waited = answered_at.unwrap_or_else(Instant::now) - sent_at;
    }

    fn enter(&mut self, kind: Kind) -> Message {
        let timeout = if kind.is_impatient() { self.random.moment() } else { self.case.patience() };
        let mut ledger = self.shared.ledger.lock();
        let sent_in = ledger.phase;
        ledger.entries.push(Entry {
            sender: self.number,
            node: self.route.from.name().clone(),
            kind,
            sent_in,
            timeout,
            outcome: Outcome::Waiting,
            waited: Duration::ZERO,
            handled_by: Vec::new(),
        });

        let is_mixed = self.case.pressure == Pressure::BusyConnection
            && matches!(sent_in, Phase::Disturbed | Phase::Exited);
        let padding = "x".repeat(if is_mixed { self.random.pick(MIXED_BYTES) } else { 0 });
        Message { id: ledger.entries.len() - 1, padding, timeout, sent_at: Instant::now() }
    }
}

async fn call(to: &Target, id: usize, padding: String, limit: Duration) -> Outcome {
    through!(to, |worker| of_call(id, worker.echo(id, padding).timeout(limit).await))
}

fn of_cast(sent: Result<(), CastError>) -> Outcome {
    match sent {
        Ok(()) => Outcome::Ok,
        Err(error) => Outcome::Failed(CallError::from(error).into()),
    }
}

fn of_call(id: usize, reply: Result<usize, impl Into<RefError>>) -> Outcome {
    match reply {
        Ok(echo) if echo == id => Outcome::Ok,
        Ok(echo) => Outcome::WrongReply(echo.to_string()),
        Err(error) => Outcome::Failed(error.into()),
    }
}

async fn of_stream(id: usize, opened: Result<ItemStream<usize>, impl Into<RefError>>) -> Outcome {
    let mut stream = match opened {
        Ok(stream) => stream,
        Err(error) => return Outcome::Failed(error.into()),
    };

    let mut items = Vec::new();
    while let Some(item) = stream.next().await {
        match item {
            Ok(item) => items.push(item),
            Err(StreamError::Call(error)) => return Outcome::Failed(error.into()),
            Err(error) => return Outcome::WrongReply(error.to_string()),
        }
    }
    if items.iter().copied().eq(id..id + STREAM_LEN) {
        Outcome::Ok
    } else {
        Outcome::WrongReply(format!("{items:?}"))
    }
}
