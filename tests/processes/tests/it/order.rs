//! Message order between two actors on two in-process nodes, with several lanes and large messages.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde_bytes::ByteBuf;
use starlings::actors::{AnyPid, CallError, PendingCall};
use starlings::prelude::*;
use starlings::{TaskDone, until};
use starlings_fixtures::{DEADLINE, tcp};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The number of rounds for each concurrent pair, each with new actors. All pairs together have less in flight than a
/// session can buffer.
const ROUNDS: u32 = 40;
const PAIRS: u32 = 3;

/// The number of signals that the sender sends in a round, before those that its exit causes.
const SIGNALS: u32 = 42;

/// The size of a message that uses the bulk lane, and the most such messages in a round.
const LONG_BYTES: usize = 100 << 10;
const LONG_MAX: u32 = 7;

/// The sequence numbers of the message that is sent from `drop`, of the link's exit, and of the monitor's down.
const SENT_IN_DROP: u32 = SIGNALS;
const LINKED: u32 = SIGNALS + 1;
const DOWN: u32 = SIGNALS + 2;

/// How a sequence number is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    Pid,
    Name,
    Call,
    Exit,
    /// As the reply to a call that the recorder polls.
    AnswerPolled,
    /// As the reply to a call that a task of the recorder awaits.
    AnswerAwaited,
}

const ROUTES: [Route; 6] =
    [Route::Pid, Route::AnswerPolled, Route::Name, Route::Call, Route::AnswerAwaited, Route::Exit];

/// Varies the order of the ways by round, so that each way follows every other.
fn route(round: u32, number: u32) -> Route {
    ROUTES[(number * (1 + round % 5) + number / 6 + round) as usize % ROUTES.len()]
}

fn is_answer(round: u32, number: u32) -> bool {
    let is_told = number < SIGNALS;
    is_told && matches!(route(round, number), Route::AnswerPolled | Route::AnswerAwaited)
}

fn bytes(round: u32, number: u32) -> ByteBuf {
    let is_long = (number + round).is_multiple_of(SIGNALS / LONG_MAX);
    ByteBuf::from(vec![7; if is_long { LONG_BYTES } else { 9 }])
}

/// Sends sequence numbers to a recorder in every possible way, after the recorder has made the calls that need replies.
#[derive(Debug)]
struct NumberSender {
    round: u32,
    recorder: Pid<Recorder>,
    name: String,
    replies: BTreeMap<u32, Reply<ByteBuf>>,
}

#[actor(name = "it.order.sender", spawnable = false)]
impl NumberSender {
    fn init(round: u32, recorder: Pid<Recorder>, name: String) -> Self {
        Self { round, recorder, name, replies: BTreeMap::new() }
    }

    #[call]
    fn answer(&mut self, number: u32, reply: Reply<ByteBuf>) {
        self.replies.insert(number, reply);
    }

    /// Sends everything, and then exits by stopping, being killed or panicking.
    #[cast]
    fn tell(&mut self, cx: &mut Cx<Self>) {
        let place = cx.node().on(self.recorder.any().node());
        for number in 0..SIGNALS {
            let bytes = bytes(self.round, number);
            match route(self.round, number) {
                Route::Pid => self.recorder.hear(number, bytes).unwrap(),
                Route::Name => {
                    let message = RecorderMessage::Hear { number, bytes };
                    place.cast_named::<Recorder>(&self.name, message).unwrap();
                }
                // The reply is ignored.
                Route::Call => drop(self.recorder.take(number, bytes).send()),
                Route::Exit => {
                    cx.exit(&self.recorder, ExitReason::custom("Number", number.to_string()));
                }
                Route::AnswerPolled | Route::AnswerAwaited => {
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

impl Drop for NumberSender {
    fn drop(&mut self) {
        self.recorder.hear(SENT_IN_DROP, bytes(self.round, SENT_IN_DROP)).unwrap();
    }
}

/// Records the sequence numbers that arrive, and any violations of their order.
#[derive(Debug)]
struct Recorder {
    round: u32,
    /// The numbers that arrived through the mailbox.
    noted: Vec<u32>,
    polled: BTreeMap<u32, PendingCall<ByteBuf>>,
    awaited: u32,
    broken: Vec<String>,
}

#[actor(name = "it.order.recorder", spawnable = false)]
impl Recorder {
    fn init(round: u32, cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        let (noted, broken) = (Vec::new(), Vec::new());
        Self { round, noted, polled: BTreeMap::new(), awaited: 0, broken }
    }

    /// Links to and monitors the sender, and makes all calls that the sender must answer.
    #[call]
    fn begin(&mut self, sender: AnyPid, cx: &mut Cx<Self>) {
        let sender = cx.node().pid::<NumberSender>(&sender);
        cx.link(&sender);
        cx.monitor(&sender);
        for number in 0..SIGNALS {
            let answer = || sender.answer(number).timeout(DEADLINE).send();
            match route(self.round, number) {
                Route::AnswerPolled => drop(self.polled.insert(number, answer())),
                Route::AnswerAwaited => {
                    let answer = answer();
                    cx.task(async move { (number, answer.await.map(|bytes| bytes.len())) });
                    self.awaited += 1;
                }
                Route::Pid | Route::Name | Route::Call | Route::Exit => {}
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

impl Recorder {
    /// Whether this number arrives through the mailbox, rather than as a reply.
    fn has_place(&self, number: u32) -> bool {
        let is_answer =
            matches!(route(self.round, number), Route::AnswerPolled | Route::AnswerAwaited);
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
        for (before, answer) in self.polled.range_mut(..number) {
            let answer = Pin::new(answer).poll(&mut Context::from_waker(Waker::noop()));
            if !matches!(&answer, Poll::Ready(Ok(came)) if *came == bytes(self.round, *before)) {
                self.broken.push(format!("answer {before} is not there before {number}"));
            }
        }
        // Poll each reply only once, when it must already be there.
        self.polled = self.polled.split_off(&number);
    }
}

async fn round(a: &Node, b: &Node, pair: u32, round: u32) {
    let name = format!("recorder.{pair}.{round}");
    let recorder = b.spawn::<Recorder>(round).name(&name).await.unwrap();
    let far = a.pid::<Recorder>(recorder.any());
    let sender = a.spawn::<NumberSender>((round, far, name)).await.unwrap();
    recorder.begin(sender.any().clone()).await.unwrap();
    let asked = (0..SIGNALS).filter(|number| is_answer(round, *number)).count() as u64;
    let (node, pid) = (a.clone(), sender.any().clone());
    let has_all = async move || {
        let info = node.actor_info(&pid).unwrap();
        info.handled == asked && info.watchers == 1 && info.links.len() == 1
    };
    until(DEADLINE, has_all).await.expect("the sender should receive all calls");
    sender.tell().unwrap();
    let deadline = Instant::now() + DEADLINE;
    let complaints = loop {
        if let Some(complaints) = recorder.complaints().await.unwrap() {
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
    let start = async |name: &str| tcp::builder(name).user_lanes(5).start().await.unwrap();
    let (a, b) = (start("a@localhost").await, start("b@localhost").await);
    a.connect(b.name(), Some(&b.address().unwrap())).await.unwrap();
    until(DEADLINE, async || b.nodes().contains(a.name())).await.expect("both are connected");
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
