//! The actor that these tests address by key or by name, and the journal in which its instances record what they do.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::{TaskDone, until};
use starlings_fixtures::{DEADLINE, ms};
use tokio::time::{Instant, sleep};

use super::cluster::{SHARDS, workers};

/// The capacity of a worker's mailbox. It is small, so that a test can fill it cheaply.
pub(super) const CAPACITY: usize = <Worker as starlings::actors::Actor>::CAPACITY;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Entry {
    /// `init` has begun.
    Init,
    /// A message with this number was handled.
    Note(u64),
    /// A handler that makes its instance exit has begun.
    Ending,
    /// `terminate` has finished, after an exit reason of this kind.
    Exit(String),
}

#[derive(Debug, Default)]
struct Records {
    by_key: BTreeMap<String, Vec<Entry>>,
    starting: usize,
    starting_max: usize,
}

/// What the workers of all nodes have done, by key.
#[derive(Debug, Clone, Default)]
pub(super) struct Journal(Arc<Mutex<Records>>);

impl Journal {
    fn write(&self, key: &str, entry: Entry) {
        self.0.lock().unwrap().by_key.entry(key.to_owned()).or_default().push(entry);
    }

    fn begin_start(&self, key: &str) {
        self.write(key, Entry::Init);
        let mut records = self.0.lock().unwrap();
        records.starting += 1;
        records.starting_max = records.starting_max.max(records.starting);
    }

    fn end_start(&self) {
        self.0.lock().unwrap().starting -= 1;
    }

    pub(super) fn entries(&self, key: &str) -> Vec<Entry> {
        self.0.lock().unwrap().by_key.get(key).cloned().unwrap_or_default()
    }

    /// The numbers that the instances of a key have handled, in order.
    pub(super) fn notes(&self, key: &str) -> Vec<u64> {
        let number = |entry| if let Entry::Note(number) = entry { Some(number) } else { None };
        self.entries(key).into_iter().filter_map(number).collect()
    }

    pub(super) fn count(&self, key: &str, entry: &Entry) -> usize {
        self.entries(key).iter().filter(|it| *it == entry).count()
    }

    /// How often `init` has run, for all keys together.
    pub(super) fn starts(&self) -> usize {
        self.0.lock().unwrap().by_key.values().flatten().filter(|it| **it == Entry::Init).count()
    }

    /// The largest number of `init` methods that have run at the same time.
    pub(super) fn concurrent_starts(&self) -> usize {
        self.0.lock().unwrap().starting_max
    }

    pub(super) async fn until_has(&self, key: &str, entry: Entry) {
        let found = until(DEADLINE, async || self.count(key, &entry) > 0).await;
        assert!(found.is_ok(), "{key} has no {entry:?} in {:?}", self.entries(key));
    }

    /// Asserts that the instances of a key handle the numbers below `count`, each once and in order.
    pub(super) async fn expect_notes(&self, key: &str, count: u64) {
        let expected: Vec<_> = (0..count).collect();
        let _ = until(DEADLINE, async || self.notes(key).len() >= expected.len()).await;
        assert_eq!(self.notes(key), expected, "the notes of {key}");
    }
}

/// What `init` does with the key's [`partner`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Greeting {
    #[default]
    None,
    /// Casts the number 0 through a `Ref`.
    Cast,
    /// Casts the number 0 through `via`.
    CastVia,
    /// Calls the key with the next lower number, down to 0.
    CallLower,
}

/// How the workers of one test behave. Keys that begin with `broken` fail to start.
#[derive(Debug, Clone, Default)]
pub(super) struct Setup {
    pub(super) journal: Journal,
    pub(super) init_time: Duration,
    /// All keys fail to start before this moment.
    pub(super) broken_until: Option<Instant>,
    pub(super) terminate_time: Duration,
    pub(super) greeting: Greeting,
}

impl Setup {
    pub(super) fn keyed(&self) -> Keyed<Worker> {
        let setup = self.clone();
        Keyed::by(move |key| (key, setup.clone())).shards(SHARDS)
    }

    pub(super) fn singleton(&self, name: &str) -> ChildSpec {
        spec::<Worker>((name.to_owned(), self.clone())).cluster_name(name)
    }
}

/// Pairs the keys `0` and `1`, `2` and `3`, and so on.
fn partner(key: &str) -> String {
    (key.parse::<u64>().unwrap() ^ 1).to_string()
}

/// How a handler makes its instance exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum End {
    Stop,
    Passivate,
    Panic,
    /// The handler never returns, and the test kills the instance.
    Hang,
}

#[derive(Debug)]
struct Alarm(u64);

/// Another worker.
type Peer = Ref<Worker>;

/// The workers that a call passes through.
type Path = Vec<Ref<Worker>>;

#[derive(Debug)]
pub(super) struct Worker {
    key: String,
    setup: Setup,
    /// The number of notes of this instance and of those that have handed their state to it.
    count: u64,
    is_open: bool,
    friend: Option<Peer>,
}

#[actor(name = "test.routing.worker", spawnable = false, capacity = 512)]
impl Worker {
    async fn init(args: (String, Setup), cx: &mut Cx<Self>) -> Result<Self> {
        let (key, setup) = args;
        setup.journal.begin_start(&key);
        spend(setup.init_time).await;
        setup.journal.end_start();
        if key.starts_with("broken") || setup.broken_until.is_some_and(|it| Instant::now() < it) {
            return Err(ExitReason::error("no such customer"));
        }
        greet(cx.node(), &key, setup.greeting).await?;
        Ok(Self { key, setup, count: cx.handed_on_or_default()?, is_open: false, friend: None })
    }

    #[cast]
    fn note(&mut self, number: u64) {
        self.count += 1;
        self.setup.journal.write(&self.key, Entry::Note(number));
    }

    #[cast]
    async fn note_slowly(&mut self, number: u64, time: Duration) {
        spend(time).await;
        self.note(number);
    }

    /// Panics after this time if it runs on that node, and otherwise does nothing.
    #[cast]
    async fn panic_slowly_on(&self, node: NodeId, time: Duration, cx: &mut Cx<Self>) {
        if *cx.node().name() == node {
            sleep(time).await;
            panic!("this node is broken");
        }
    }

    #[cast]
    fn swallow(&self, _bytes: Bytes) {}

    /// Notes the number after this time, and returns the count of notes.
    #[call]
    async fn work(&mut self, number: u64, time: Duration) -> u64 {
        self.note_slowly(number, time).await;
        self.count
    }

    #[call]
    fn work_in_task(&self, time: Duration, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(time).await;
            reply.send(());
        });
    }

    /// Waits for 20 ms in a task, calls the other worker, and replies from that task.
    #[call]
    fn ask_in_task(&self, other: Peer, reply: Reply<Result<u64, RefError>>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(ms(20)).await;
            reply.send(other.count().await);
        });
    }

    /// Makes `terminate` call the other worker.
    #[call]
    fn befriend(&mut self, other: Peer) {
        self.friend = Some(other);
    }

    #[call]
    fn count(&self) -> u64 {
        self.count
    }

    #[call]
    fn home(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }

    /// Works for 20 ms, and then sends a cast to its partner through `via`, which can be awaited.
    #[call]
    async fn tell_partner(&mut self, number: u64, cx: &mut Cx<Self>) -> Result<(), String> {
        self.note_slowly(number, ms(20)).await;
        let partner = workers(cx.node()).via(partner(&self.key));
        partner.cast(|it| it.swallow(Bytes::new())).await.map_err(|error| error.to_string())
    }

    /// Works for 10 ms, and then calls the first worker of the path with the rest. The last worker notes the number.
    #[call]
    async fn pass(&mut self, number: u64, path: Path) -> Result<(), RefError> {
        sleep(ms(10)).await;
        let Some((next, rest)) = path.split_first() else {
            self.note(number);
            return Ok(());
        };
        next.pass(number, rest.to_vec()).await?
    }

    fn is_open(&self) -> bool {
        self.is_open
    }

    #[cast]
    fn open(&mut self) {
        self.is_open = true;
    }

    #[cast(when = is_open)]
    fn note_when_open(&mut self, number: u64) {
        self.note(number);
    }

    #[call(when = is_open)]
    fn wait_until_open(&self) {}

    #[call]
    fn note_by_timer(&self, number: u64, time: Duration, cx: &mut Cx<Self>) {
        cx.send_after(time, Alarm(number));
    }

    #[call]
    fn note_by_task(&self, number: u64, time: Duration, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(time).await;
            number
        });
    }

    #[call]
    fn note_periodically(&self, number: u64, period: Duration, cx: &mut Cx<Self>) {
        cx.send_every(period, move || Alarm(number));
    }

    #[info]
    fn alarm(&mut self, alarm: Alarm) {
        self.note(alarm.0);
    }

    #[info]
    fn task_done(&mut self, done: TaskDone<u64>) {
        self.note(done.result.unwrap());
    }

    /// Makes the instance exit after 100 ms, during which further messages can queue up.
    #[cast]
    async fn end(&mut self, end: End, cx: &mut Cx<Self>) {
        self.setup.journal.write(&self.key, Entry::Ending);
        sleep(ms(100)).await;
        match end {
            End::Stop => cx.stop(ExitReason::Normal),
            End::Passivate => cx.passivate(),
            End::Panic => panic!("the test asked for a panic"),
            End::Hang => pending().await,
        }
    }

    #[call]
    async fn end_in_call(&mut self, end: End, cx: &mut Cx<Self>) {
        self.end(end, cx).await;
    }

    async fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        spend(self.setup.terminate_time).await;
        if let Some(friend) = &self.friend {
            let answer = friend.count().await;
            assert!(matches!(answer, Ok(_) | Err(RefError::Unavailable(_))), "{answer:?}");
        }
        cx.hand_on(&self.count).unwrap();
        self.setup.journal.write(&self.key, Entry::Exit(reason.kind().to_owned()));
    }
}

/// Sleeps, unless the time is zero.
async fn spend(time: Duration) {
    if !time.is_zero() {
        sleep(time).await;
    }
}

async fn greet(node: &Node, key: &str, greeting: Greeting) -> Result<()> {
    match greeting {
        Greeting::None => {}
        Greeting::Cast => workers(node).get(partner(key)).note(0).map_err(ExitReason::error)?,
        Greeting::CastVia => {
            let partner = workers(node).via(partner(key));
            partner.cast(|it| it.note(0)).await.map_err(ExitReason::error)?;
        }
        Greeting::CallLower => {
            if let Some(lower) = key.parse::<u64>().unwrap().checked_sub(1) {
                workers(node).get(lower.to_string()).count().await.map_err(ExitReason::error)?;
            }
        }
    }
    Ok(())
}
