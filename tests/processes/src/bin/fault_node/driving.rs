//! Sends streams of numbered messages for as long as the session lasts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use starlings::actors::{AnyPid, CallError, CastError};
use starlings::prelude::*;
use starlings_processes::faults::{PairId, SendLog, Sent, Workload, body};
use tokio::task::JoinSet;

use crate::asking::Asker;
use crate::in_order::in_order;
use crate::logger::{Logger, LoggerMessage, LoggerMethods as _};
use crate::paired_actor;
use crate::progress::Progress;
use crate::watcher::{Watcher, WatcherMethods as _};

/// After this many messages of a stream, the sender asks the logger how many have arrived.
const CONFIRM_EVERY: u64 = 2048;

/// The timeout of that call. It outlasts any fault, and the delivery of everything in flight on a slow network.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(120);

/// The number of monitors on each logger in each epoch.
const MONITORS: usize = 8;

/// Pairs of actors that are linked in each epoch.
const PAIRS: u32 = 12;

/// The most calls from each sender to each logger in each epoch.
const ASKS_MAX: u64 = 500;

/// The number of remote actors that are spawned and monitored in each epoch. Half are killed while messages are in
/// flight.
const VICTIMS: usize = 16;

/// Runs the workload of one epoch, and returns the log of what was sent.
pub(crate) async fn drive(
    node: Node,
    watcher: Pid<Watcher>,
    accepted: Arc<AtomicU64>,
    workload: Workload,
) -> SendLog {
    let (epoch, progress) = (workload.epoch, Progress::of(&node));
    let to: Vec<AnyPid> = workload.to.iter().map(|text| text.parse().unwrap()).collect();
    let watched = to.iter().flat_map(|pid| std::iter::repeat_n(node.bind(pid), MONITORS));
    let made = watcher.watch(watched.collect()).await.unwrap();
    if let Some(pid) = to.first() {
        let _open = progress.open(format!("the first call, to {pid:?}"));
        if node.pid::<Logger>(pid).count((u32::MAX, epoch)).await.is_ok() {
            watcher.settle(made).await.unwrap();
        }
    }
    let (mut tasks, mut asks, mut pairs) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
    for sender in 0..workload.senders {
        for (logger, pid) in (0..).zip(&to) {
            let incarnation = pid.incarnation().0;
            let stream = Stream { sender, epoch, incarnation, logger };
            let pid = node.pid(pid);
            let counts = (Arc::clone(&accepted), Arc::clone(&progress));
            tasks.spawn(stream.send(pid.clone(), workload.messages, counts));
            let asker = Asker { sender, epoch, incarnation, logger };
            asks.spawn(asker.ask(node.clone(), pid, workload.messages.min(ASKS_MAX)));
        }
    }
    if let Some(pid) = to.first() {
        for number in 0..PAIRS {
            let (node, there) = (node.clone(), pid.node().clone());
            let pair_id = PairId { incarnation: node.instance().incarnation.0, epoch, number };
            pairs.spawn(async move { paired_actor::make(&node, &there, pair_id).await });
        }
        spawn_and_kill(&node, &watcher, pid.node()).await;
    }
    let pairs = pairs.join_all().await.into_iter().flatten().collect();
    SendLog { epoch, streams: tasks.join_all().await, asks: asks.join_all().await, pairs }
}

/// Spawns actors on the node `there`, monitors them, and kills every second one.
async fn spawn_and_kill(node: &Node, watcher: &Pid<Watcher>, there: &NodeId) {
    let mut victims = Vec::new();
    for number in 0..VICTIMS {
        let _open = Progress::of(node).open(format!("the spawn of victim {number} on {there}"));
        if let Ok(victim) = node.on(there).spawn::<Logger>(()).await {
            victims.push(victim.any().clone());
            Progress::of(node).note();
        }
    }
    watcher.watch(victims.clone()).await.unwrap();
    victims.iter().step_by(2).for_each(|victim| node.kill(victim));
}

/// One sender's messages to one logger.
struct Stream {
    sender: u32,
    epoch: u32,
    incarnation: u64,
    logger: u32,
}

/// Why a stream ends early.
enum EarlyEnd {
    /// The session was lost.
    Failed(String),
    /// The session was not lost, so a guarantee was violated.
    Violation(String),
}

impl Stream {
    async fn send(
        self,
        to: Pid<Logger>,
        messages: u64,
        (accepted_in_all, progress): (Arc<AtomicU64>, Arc<Progress>),
    ) -> Sent {
        let (mut accepted, mut confirmed, mut early) = (0, 0, None);
        let (name, salt) =
            ((self.sender, self.epoch), body::stream(self.sender, self.epoch, self.incarnation));
        while accepted < messages && early.is_none() {
            let body = Bytes::from(body::body(salt, accepted));
            let (incarnation, stream, number) = (self.incarnation, name, accepted);
            let message = LoggerMessage::Take { life: incarnation, stream, number, bytes: body };
            match to.cast_wait(message).await {
                Ok(()) => {
                    accepted += 1;
                    accepted_in_all.fetch_add(1, Ordering::Relaxed);
                    progress.note();
                }
                Err(error @ (CastError::NoConnection(_) | CastError::NoProc)) => {
                    early = Some(EarlyEnd::Failed(error.kind().to_owned()));
                }
                Err(error) => panic!("{error:?}"),
            }
            if early.is_none() && (accepted % CONFIRM_EVERY == 0 || accepted == messages) {
                let Self { sender, logger, .. } = self;
                let what = format!("the count of {accepted} from {sender} to {logger}");
                let _open = progress.open(what);
                early = self.confirm(&to, accepted).await.err();
                confirmed = if early.is_none() { accepted } else { confirmed };
            }
        }
        let (failed, violation) = match early {
            None => (None, None),
            Some(EarlyEnd::Failed(why)) => (Some(why), None),
            Some(EarlyEnd::Violation(what)) => (None, Some(what)),
        };
        let Self { sender, logger, .. } = self;
        Sent { sender, logger, accepted, confirmed, failed, violation }
    }

    /// Checks that all messages so far have arrived. It calls twice, so that a reply to the second call exposes a lost
    /// reply to the first.
    async fn confirm(&self, to: &Pid<Logger>, accepted: u64) -> Result<(), EarlyEnd> {
        let violation = |what: &str| Err(EarlyEnd::Violation(what.to_owned()));
        let ask = || to.count((self.sender, self.epoch)).timeout(CONFIRM_TIMEOUT).into_future();
        loop {
            let mut outcomes = in_order(vec![ask(), ask()], CONFIRM_TIMEOUT).await;
            match outcomes.ended.swap_remove(0) {
                Some(Ok(count)) if count == accepted => return Ok(()),
                Some(Ok(count)) => return violation(&format!("{count} of {accepted} have come")),
                Some(Err(CallError::Overloaded)) => tokio::task::yield_now().await,
                Some(Err(CallError::Timeout)) => {
                    return violation("nobody says how many have come");
                }
                Some(Err(error)) => return Err(EarlyEnd::Failed(format!("{error:?}"))),
                None => return violation("the count is not answered, and a later call is"),
            }
        }
    }
}
