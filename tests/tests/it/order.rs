//! Message order between two actors on two in-process nodes, with several lanes and large messages.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde_bytes::ByteBuf;
use starlings::prelude::*;
use starlings::{AnyPid, CallError, PendingCall, TaskDone, until};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const PATIENCE: Duration = Duration::from_secs(60);

/// The number of rounds for each concurrent pair, each with new actors. All pairs together have less in flight than a
/// session can buffer.
const ROUNDS: u32 = 40;
const PAIRS: u32 = 3;

/// The number of signals that the teller sends in a round, before those that its exit causes.
const SIGNALS: u32 = 42;

/// The size of a message that uses the bulk lane, and the most such messages in a round.
const LONG_BYTES: usize = 100 << 10;
const LONG_MAX: u32 = 7;

/// The sequence numbers of the message that the teller sends from `drop`, of the link's exit, and of the monitor's down.
const LAST_WORDS: u32 = SIGNALS;
const LINKED: u32 = SIGNALS + 1;
const DOWN: u32 = SIGNALS + 2;

/// How a sequence number is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Pid,
    Name,
    Call,
    Exit,
    /// As the reply to a call that the scribe polls.
    AnswerLookedAt,
    /// As the reply to a call that a task of the scribe awaits.
    AnswerAwaited,
}

const WAYS: [Way; 6] =
    [Way::Pid, Way::AnswerLookedAt, Way::Name, Way::Call, Way::AnswerAwaited, Way::Exit];

/// Varies the order of the ways by round, so that each way follows every other.
fn way(round: u32, number: u32) -> Way {
    WAYS[(number * (1 + round % 5) + number / 6 + round) as usize % WAYS.len()]
}

fn is_answer(round: u32, number: u32) -> bool {
    let is_told = number < SIGNALS;
    is_told && matches!(way(round, number), Way::AnswerLookedAt | Way::AnswerAwaited)
}

fn bytes(round: u32, number: u32) -> ByteBuf {
    let is_long = (number + round).is_multiple_of(SIGNALS / LONG_MAX);
    ByteBuf::from(vec![7; if is_long { LONG_BYTES } else { 9 }])
}

/// Sends sequence numbers to a scribe in every possible way, after the scribe has made the calls that need replies.
#[derive(Debug)]
struct Teller {
    round: u32,
    scribe: Pid<Scribe>,
    name: String,
    replies: BTreeMap<u32, Reply<ByteBuf>>,
}

#[actor(name = "it.order.teller", spawnable = false)]
impl Teller {
    fn init(round: u32, scribe: Pid<Scribe>, name: String) -> Self {
        Self { round, scribe, name, replies: BTreeMap::new() }
    }

    #[call]
    fn answer(&mut self, number: u32, reply: Reply<ByteBuf>) {
        self.replies.insert(number, reply);
    }

    /// Sends everything, and then exits by stopping, being killed or panicking.
    #[cast]
    fn tell(&mut self, cx: &mut Cx<Self>) {
        let place = cx.node().on(self.scribe.any().node());
        for number in 0..SIGNALS {
            let bytes = bytes(self.round, number);
            match way(self.round, number) {
                Way::Pid => self.scribe.hear(number, bytes).unwrap(),
                Way::Name => {
                    let message = ScribeMessage::Hear { number, bytes };
                    place.cast_named::<Scribe>(&self.name, message).unwrap();
                }
                // The reply is ignored.
                Way::Call => drop(self.scribe.take(number, bytes).send()),
                Way::Exit => {
                    cx.exit(&self.scribe, ExitReason::custom("Number", number.to_string()));
                }
                Way::AnswerLookedAt | Way::AnswerAwaited => {
                    self.replies.remove(&number).unwrap().send(bytes);
                }
            }
        }
        match self.round % 3 {
            0 => cx.stop(ExitReason::Shutdown),
            1 => cx.node().kill(&cx.pid()),
            _ => panic!("done"),
        }
    }
}

impl Drop for Teller {
    fn drop(&mut self) {
        self.scribe.hear(LAST_WORDS, bytes(self.round, LAST_WORDS)).unwrap();
    }
}

/// Records the sequence numbers that arrive, and any violations of their order.
#[derive(Debug)]
struct Scribe {
    round: u32,
    /// The numbers that arrived through the mailbox.
    noted: Vec<u32>,
    looked_at: BTreeMap<u32, PendingCall<ByteBuf>>,
    awaited: u32,
    broken: Vec<String>,
}

#[actor(name = "it.order.scribe", spawnable = false)]
impl Scribe {
    fn init(round: u32, cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        let (noted, broken) = (Vec::new(), Vec::new());
        Self { round, noted, looked_at: BTreeMap::new(), awaited: 0, broken }
    }

    /// Links to and monitors the teller, and makes all calls that the teller must answer.
    #[call]
    fn begin(&mut self, teller: AnyPid, cx: &mut Cx<Self>) {
        let teller = cx.node().pid::<Teller>(&teller);
        cx.link(&teller);
        cx.monitor(&teller);
        for number in 0..SIGNALS {
            let answer = || teller.answer(number).timeout(PATIENCE).send();
            match way(self.round, number) {
                Way::AnswerLookedAt => drop(self.looked_at.insert(number, answer())),
                Way::AnswerAwaited => {
                    let answer = answer();
                    cx.task(async move { (number, answer.await.map(|bytes| bytes.len())) });
                    self.awaited += 1;
                }
                Way::Pid | Way::Name | Way::Call | Way::Exit => {}
            }
        }
    }

    #[cast]
    fn hear(&mut self, number: u32, bytes: ByteBuf) {
        self.note(number, Some(&bytes));
    }

    #[call]
    fn take(&mut self, number: u32, bytes: ByteBuf) {
        self.note(number, Some(&bytes));
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        if let ExitReason::Custom { message, .. } = exit.reason {
            self.note(message.parse().unwrap(), None);
        } else {
            self.note(LINKED, None);
        }
    }

    #[info]
    fn down(&mut self, _: Down) {
        self.note(DOWN, None);
    }

    #[info]
    fn answered(&mut self, done: TaskDone<(u32, Result<usize, CallError>)>) {
        let (number, answer) = done.result.unwrap();
        self.awaited -= 1;
        let due = (0..number).filter(|before| self.has_place(*before)).count();
        if self.noted.len() < due || answer != Ok(bytes(self.round, number).len()) {
            let noted = &self.noted;
            self.broken.push(format!("answer {number} is {answer:?} after {noted:?}"));
        }
    }

    /// Returns the violations, once everything has arrived.
    #[call]
    fn complaints(&self) -> Option<Vec<String>> {
        let is_over = self.noted.contains(&LINKED) && self.noted.contains(&DOWN);
        (is_over && self.awaited == 0).then(|| self.broken.clone())
    }
}

impl Scribe {
    /// Whether this number arrives through the mailbox, rather than as a reply.
    fn has_place(&self, number: u32) -> bool {
        let is_answer = matches!(way(self.round, number), Way::AnswerLookedAt | Way::AnswerAwaited);
        number >= SIGNALS || !is_answer
    }

    fn note(&mut self, number: u32, came: Option<&ByteBuf>) {
        let next = self.noted.last().map_or(0, |last| last + 1);
        let due = (next..).find(|number| self.has_place(*number));
        if due != Some(number) {
            self.broken.push(format!("{number} in place of {due:?}"));
        }
        if came.is_some_and(|came| *came != bytes(self.round, number)) {
            self.broken.push(format!("{number} has other bytes"));
        }
        self.noted.push(number);
        for (before, answer) in self.looked_at.range_mut(..number) {
            let answer = Pin::new(answer).poll(&mut Context::from_waker(Waker::noop()));
            if !matches!(&answer, Poll::Ready(Ok(came)) if *came == bytes(self.round, *before)) {
                self.broken.push(format!("answer {before} is not there before {number}"));
            }
        }
        // Poll each reply only once, when it must already be there.
        self.looked_at = self.looked_at.split_off(&number);
    }
}

async fn round(a: &Node, b: &Node, pair: u32, round: u32) {
    let name = format!("scribe.{pair}.{round}");
    let scribe = b.spawn::<Scribe>(round).name(&name).await.unwrap();
    let far = a.pid::<Scribe>(scribe.any());
    let teller = a.spawn::<Teller>((round, far, name)).await.unwrap();
    scribe.begin(teller.any().clone()).await.unwrap();
    let asked = (0..SIGNALS).filter(|number| is_answer(round, *number)).count() as u64;
    let (node, pid) = (a.clone(), teller.any().clone());
    let has_all = async move || {
        let info = node.actor_info(&pid).unwrap();
        info.handled == asked && info.watchers == 1 && info.links.len() == 1
    };
    until(PATIENCE, has_all).await.expect("the teller should receive all calls");
    teller.tell().unwrap();
    let deadline = Instant::now() + PATIENCE;
    let complaints = loop {
        if let Some(complaints) = scribe.complaints().await.unwrap() {
            break complaints;
        }
        assert!(Instant::now() < deadline, "round {round} of pair {pair} did not finish");
        sleep(Duration::from_millis(1)).await;
    };
    assert_eq!(complaints, <[String; 0]>::default(), "round {round} of pair {pair}");
}

/// Goal: everything that one actor sends to another arrives in order: casts by pid and by name, calls, replies, explicit
/// exit signals, messages sent from `drop`, a link's exit and a monitor's down.
/// Method: two nodes over loopback TCP with five user lanes. Three pairs run concurrently for 40 rounds each, and every
/// sixth message is longer than a frame.
// promise: message.order
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn all_that_an_actor_sends_to_another_comes_in_order() {
    let start = async |name: &str| {
        let builder = Node::builder(name).listen("127.0.0.1:0").cookie("it");
        builder.user_lanes(5).start().await.unwrap()
    };
    let (a, b) = (start("a@localhost").await, start("b@localhost").await);
    a.connect(b.name(), Some(&b.address().unwrap())).await.unwrap();
    until(PATIENCE, async || b.nodes().contains(a.name())).await.expect("both are connected");
    let mut pairs = JoinSet::new();
    for pair in 0..PAIRS {
        let (a, b) = (a.clone(), b.clone());
        pairs.spawn(async move {
            for number in 0..ROUNDS {
                round(&a, &b, pair, number).await;
            }
        });
    }
    pairs.join_all().await;
    a.shutdown().await;
    b.shutdown().await;
}
