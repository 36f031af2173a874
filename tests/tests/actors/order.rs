//! Tests that everything one actor sends to another stays in order across lanes, however it is addressed and whichever
//! thread sends it. The bridge preserves order only within each key, and shuffles the keys.

mod by_hand;

use std::fmt;
use std::future::Future;
use std::pin::{Pin as Pinned, pin};
use std::task::{Context, Poll, Waker};

use serde::{Deserialize, Serialize};
use starlings_runtime::{CallError, Cx, Down, Exit, ExitReason, Pid, Reply, actor};

use crate::fixture::eventually;
use crate::puppet::{NodePair, links, on, puppet, two_nodes};

/// How many different shuffles of the lanes each test tries.
const SHUFFLES: u64 = 20;

type Doing = Box<dyn FnOnce(&mut NumberSender, &mut Cx<NumberSender>) + Send>;

/// An action that a test makes an actor perform. It is not serialized.
#[derive(Default, Serialize, Deserialize)]
struct Act {
    #[serde(skip)]
    act: Option<Doing>,
}

impl fmt::Debug for Act {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Act")
    }
}

fn act(act: impl FnOnce(&mut NumberSender, &mut Cx<NumberSender>) + Send + 'static) -> Act {
    Act { act: Some(Box::new(act)) }
}

/// Sends numbers to another actor in every possible way.
#[derive(Debug)]
struct NumberSender {
    asked: Vec<Reply<u32>>,
    on_drop: Option<(Pid<Recorder>, u32)>,
}

#[actor(name = "test.order.sender", spawnable = false, crate = starlings_runtime)]
impl NumberSender {
    fn init() -> Self {
        Self { asked: Vec::new(), on_drop: None }
    }

    #[cast]
    fn play(&mut self, act: Act, cx: &mut Cx<Self>) {
        act.act.unwrap()(self, cx);
    }

    #[call]
    fn ask(&mut self, reply: Reply<u32>) {
        self.asked.push(reply);
    }

    #[call]
    fn forget(&mut self, reply: Reply<u32>) {
        drop(reply);
    }
}

impl Drop for NumberSender {
    fn drop(&mut self) {
        if let Some((recorder, number)) = self.on_drop.take() {
            recorder.hear(number).unwrap();
        }
    }
}

/// Sends numbers from a thread of its own.
#[derive(Debug)]
struct ThreadSender;

#[actor(thread = true, name = "test.order.thread_sender", spawnable = false, crate = starlings_runtime)]
impl ThreadSender {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn tell(&mut self, recorder: Pid<Recorder>, cx: &mut Cx<Self>) {
        tell_six(&recorder, cx);
        panic!("done");
    }
}

/// Records the numbers that it receives.
#[derive(Debug)]
struct Recorder(Vec<u32>);

/// The numbers that a recorder records for a `Down` and for the exit of a linked actor.
const DOWN: u32 = 1000;
const LINKED: u32 = 1001;

#[actor(name = "test.order.recorder", spawnable = false, crate = starlings_runtime)]
impl Recorder {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        Self(Vec::new())
    }

    #[cast]
    fn hear(&mut self, number: u32) {
        self.0.push(number);
    }

    /// Monitors an actor, and links itself with it.
    #[call]
    fn bond(&mut self, with: starlings_runtime::AnyPid, cx: &mut Cx<Self>) {
        cx.monitor(&with);
        cx.link(&with);
    }

    #[call]
    fn noted(&self) -> Vec<u32> {
        self.0.clone()
    }

    #[info]
    fn down(&mut self, _: Down) {
        self.0.push(DOWN);
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.0.push(if let ExitReason::Custom { message, .. } = exit.reason {
            message.parse().unwrap()
        } else {
            LINKED
        });
    }
}

const NAME: &str = "the.recorder";

fn tell_six<A: starlings_runtime::Actor>(recorder: &Pid<Recorder>, cx: &Cx<A>) {
    let place = cx.node().on(recorder.any().node());
    for number in [0, 3] {
        recorder.hear(number).unwrap();
        place.cast_named::<Recorder>(NAME, RecorderMessage::Hear { number: number + 1 }).unwrap();
        cx.exit(recorder, ExitReason::custom("number", (number + 2).to_string()));
    }
}

/// Two nodes whose actors have different serials, so that no key is right by accident.
async fn apart() -> NodePair {
    let nodes = two_nodes();
    for _ in 0..10 {
        puppet(&nodes.b).await;
    }
    nodes
}

/// A sender on the first node, a recorder on the second, and the pid of each as the other node sees it.
struct Pair {
    nodes: NodePair,
    sender: Pid<NumberSender>,
    recorder: Pid<Recorder>,
    far_teller: Pid<NumberSender>,
    far_scribe: Pid<Recorder>,
}

async fn pair() -> Pair {
    let nodes = apart().await;
    let sender = nodes.a.spawn::<NumberSender>(()).await.unwrap();
    let recorder = nodes.b.spawn::<Recorder>(()).name(NAME).await.unwrap();
    let (far_teller, far_scribe) = (nodes.b.pid(sender.any()), nodes.a.pid(recorder.any()));
    Pair { nodes, sender, recorder, far_teller, far_scribe }
}

impl Pair {
    /// Makes the sender send six numbers and exit, and waits until it has exited.
    async fn tell_six_and_end(&self) {
        let (ended, far_scribe) = (self.nodes.a.monitor(&self.sender), self.far_scribe.clone());
        let speak = act(move |_, cx| {
            tell_six(&far_scribe, cx);
            cx.stop(ExitReason::Normal);
        });
        self.sender.play(speak).unwrap();
        ended.await;
    }

    /// Waits until this many envelopes of the sender's node are held back.
    async fn held(&self, envelopes: usize) {
        let held = async || self.nodes.bridge().held(&self.nodes.a) == envelopes;
        eventually("all is sent", held).await;
    }

    /// Delivers the held envelopes with their lanes shuffled, and returns what the recorder has recorded.
    async fn release_shuffled(&self, seed: u64) -> Vec<u32> {
        let (bridge, a) = (self.nodes.bridge(), &self.nodes.a);
        bridge.shuffle_lanes(a, seed);
        bridge.release(a);
        self.recorder.noted().await.unwrap()
    }

    /// Like `release_shuffled`, but delivers one envelope at a time until `answer` is ready.
    fn release_until<F: Future>(&self, seed: u64, mut answer: Pinned<&mut F>) -> F::Output {
        let (bridge, a) = (self.nodes.bridge(), &self.nodes.a);
        bridge.shuffle_lanes(a, seed);
        loop {
            if let Poll::Ready(answer) = poll(answer.as_mut()) {
                return answer;
            }
            assert!(bridge.held(a) > 0, "the call was never answered");
            bridge.release_one(a);
        }
    }
}

// promise: message.order
#[tokio::test(start_paused = true)]
async fn numbers_keep_their_order_whatever_way_they_are_told() {
    for seed in 0..SHUFFLES {
        let pair = pair().await;
        pair.recorder.bond(pair.far_teller.any().clone()).await.unwrap();
        let asked: Vec<_> = (0..2).map(|_| pair.far_teller.ask().send()).collect();
        pair.nodes.bridge().hold(&pair.nodes.a);
        let far_scribe = pair.far_scribe.clone();
        let speak = act(move |me, cx| {
            tell_six(&far_scribe, cx);
            me.asked.remove(0).send(6);
            far_scribe.hear(7).unwrap();
            // The other reply is dropped with the actor that keeps it.
            me.on_drop = Some((far_scribe, 8));
            panic!("done");
        });
        pair.sender.play(speak).unwrap();
        pair.held(12).await;

        // Deliver one envelope at a time, and after each one check everything that has arrived.
        let (bridge, a) = (pair.nodes.bridge(), &pair.nodes.a);
        bridge.shuffle_lanes(a, seed);
        let (mut came, mut noted, mut asked) = (Vec::new(), 0, asked);
        while bridge.held(a) > 0 {
            bridge.release_one(a);
            let all = pair.recorder.noted().await.unwrap();
            came.extend_from_slice(&all[noted..]);
            noted = all.len();
            asked.retain_mut(|answer| match poll(Pinned::new(answer)) {
                Poll::Ready(answer) => {
                    came.push(answer.unwrap_or(9));
                    false
                }
                Poll::Pending => true,
            });
        }
        assert_eq!(came, [0, 1, 2, 3, 4, 5, 6, 7, 8, LINKED, DOWN, 9], "seed {seed}");
    }
}

fn poll<F: Future>(future: Pinned<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

#[tokio::test(start_paused = true)]
async fn what_an_actor_sends_as_it_is_killed_keeps_its_order() {
    for seed in 0..SHUFFLES {
        let pair = pair().await;
        pair.recorder.bond(pair.far_teller.any().clone()).await.unwrap();
        pair.nodes.bridge().hold(&pair.nodes.a);
        let far_scribe = pair.far_scribe.clone();
        let speak = act(move |me, cx| {
            tell_six(&far_scribe, cx);
            me.on_drop = Some((far_scribe, 6));
        });
        pair.sender.play(speak).unwrap();
        pair.held(6).await;
        pair.nodes.a.kill(&pair.sender);
        pair.held(9).await;
        let noted = pair.release_shuffled(seed).await;
        assert_eq!(noted, [0, 1, 2, 3, 4, 5, 6, LINKED, DOWN], "seed {seed}");
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn an_actor_on_a_thread_of_its_own_keeps_its_order() {
    for seed in 0..SHUFFLES {
        let pair = pair().await;
        let thread_sender = pair.nodes.a.spawn::<ThreadSender>(()).await.unwrap();
        pair.recorder.bond(pair.nodes.b.bind(thread_sender.as_ref())).await.unwrap();
        pair.nodes.bridge().hold(&pair.nodes.a);
        thread_sender.tell(pair.far_scribe.clone()).unwrap();
        pair.held(8).await;
        let noted = pair.release_shuffled(seed).await;
        assert_eq!(noted, [0, 1, 2, 3, 4, 5, LINKED, DOWN], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn that_an_actor_is_dead_comes_after_what_it_sent() {
    for seed in 0..SHUFFLES {
        let pair = pair().await;
        pair.nodes.bridge().hold(&pair.nodes.a);
        pair.tell_six_and_end().await;
        // The sender has already exited when the recorder links to it, monitors it and calls it.
        pair.recorder.bond(pair.far_teller.any().clone()).await.unwrap();
        let mut call = pin!(pair.far_teller.ask().send());
        assert!(poll(call.as_mut()).is_pending());
        pair.held(9).await;
        assert_eq!(pair.release_until(seed, call), Err(CallError::NoProc));
        let noted = pair.recorder.noted().await.unwrap();
        assert_eq!(noted, [0, 1, 2, 3, 4, 5, DOWN, LINKED], "seed {seed}");
    }
}

/// Goal: callers learn of an actor's exit only after the messages that the actor sent, even if another task drops the
/// reply later.
#[tokio::test(start_paused = true)]
async fn an_exit_that_another_task_tells_comes_after_what_the_actor_sent() {
    for seed in 0..SHUFFLES {
        let pair = pair().await;
        let call = pin!(pair.far_teller.ask().send());
        let asked = async || {
            let (asks, asked) = tokio::sync::oneshot::channel();
            pair.sender.play(act(|me, _| drop(asks.send(me.asked.pop())))).unwrap();
            asked.await.unwrap()
        };
        let reply = asked().await.unwrap();
        pair.nodes.bridge().hold(&pair.nodes.a);
        pair.tell_six_and_end().await;
        drop(reply);
        pair.held(7).await;
        let answer = pair.release_until(seed, call);
        assert_eq!(answer, Err(CallError::Down(ExitReason::Normal)));
        assert_eq!(pair.recorder.noted().await, Ok((0..6).collect()), "seed {seed}");
    }
}

/// Goal: a link that is remade right after the other side's unlink exists on both sides, even though a session reader
/// sends the acknowledgement on the actor's behalf while the actor itself sends the link.
#[tokio::test(start_paused = true)]
async fn what_a_reader_answers_for_an_actor_keeps_its_place() {
    for seed in 0..SHUFFLES {
        let nodes = apart().await;
        let (x, y) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
        let (to_y, to_x) = (nodes.a.bind(y.as_ref()), nodes.b.bind(x.as_ref()));
        let far = to_y.clone();
        on(&x, move |cx| cx.link(&far)).await;
        eventually("they are linked", async || links(&nodes.b, &y).len() == 1).await;
        nodes.bridge().hold(&nodes.a);
        // The acknowledgement of this unlink is held back, and so is the link that follows.
        on(&y, move |cx| cx.unlink(&to_x)).await;
        eventually("it is unlinked", async || links(&nodes.a, &x).is_empty()).await;
        on(&x, move |cx| cx.link(&to_y)).await;
        nodes.bridge().shuffle_lanes(&nodes.a, seed);
        nodes.bridge().release(&nodes.a);
        on(&y, |_| ()).await;
        assert_eq!((links(&nodes.a, &x).len(), links(&nodes.b, &y).len()), (1, 1), "seed {seed}");
    }
}
