//! Tests of the waits of one actor for another: their record, the report of cycles, and casts that wait for room.

use std::future::{Future, IntoFuture, pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use starlings_runtime::internal::hosting::{
    Location, Locator, Namespace, Need, NodeForHosting, RefForHosting,
};
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_runtime::{AnyPid, BoxFuture, CastError, Cx, Node, Pid, Ref, RefError, Reply, actor};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tracing::Level;

use crate::bridge::Bridge;
use crate::captured_log::{Log, lines_containing};
use crate::fixture::{Counter, CounterMethods, node};

const HOUR: Duration = Duration::from_secs(3600);

/// Long enough for a cycle to be reported, and shorter than a call's default timeout.
const SOON: Duration = Duration::from_secs(2);

/// A future that a [`Runner`] awaits. It is never sent to another node.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Job {
    #[serde(skip)]
    future: Option<BoxFuture<'static, ()>>,
}

struct Runner(u32);

#[actor(name = "test.runner", capacity = 2, spawnable = false, crate = starlings_runtime)]
impl Runner {
    async fn init(job: Job) -> Self {
        if let Some(job) = job.future {
            job.await;
        }
        Self(0)
    }

    #[cast]
    async fn run(&mut self, job: Job) {
        job.future.unwrap().await;
    }

    #[cast]
    fn add(&mut self, k: u32) {
        self.0 += k;
    }

    #[call]
    fn total(&self) -> u32 {
        self.0
    }

    #[call]
    fn later(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(HOUR).await;
            reply.send(());
        });
    }
}

/// Finds one fixed actor.
#[derive(Debug)]
struct Fixed(AnyPid);

impl Locator for Fixed {
    fn check(&self, _: &str) -> Result<(), RefError> {
        Ok(())
    }

    fn locate_now(&self, _: &str) -> Option<Location> {
        Some(Location { pid: self.0.clone(), has_started: true, version: 0, until: None })
    }

    fn locate<'a>(&'a self, key: &'a str, _: Need) -> BoxFuture<'a, Result<Location, RefError>> {
        Box::pin(async { Ok(self.locate_now(key).unwrap()) })
    }

    fn is_current(&self, _: &str, _: &Location) -> bool {
        true
    }

    fn changed<'a>(&'a self, _: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(pending())
    }

    fn has_candidates(&self, _: &str) -> bool {
        true
    }
}

fn ref_to(node: &Node, pid: &Pid<Runner>) -> Ref<Runner> {
    let locator = || Arc::new(Fixed(pid.any().clone())) as _;
    let space = node.address_space::<Runner>(Namespace::Kind(pid.to_string()), locator);
    Ref::from_address(space.address("key"))
}

fn job(future: impl Future<Output: Sized> + Send + 'static) -> Job {
    Job { future: Some(Box::pin(async { drop(future.await) })) }
}

async fn runner(node: &Node) -> Pid<Runner> {
    node.spawn::<Runner>(Job::default()).await.unwrap()
}

async fn flood(to: Pid<Runner>) -> Result<(), CastError> {
    loop {
        to.waiting().add(1).await?;
    }
}

async fn flood_ref(to: Ref<Runner>) -> Result<(), CastError> {
    loop {
        to.waiting().add(1).await?;
    }
}

async fn call(to: Pid<Runner>, timeout: Duration) {
    let _ = to.total().timeout(timeout).await;
}

/// Returns the callee and the method of each of an actor's waits.
fn waits_of(node: &Node, actor: &Pid<Runner>) -> Vec<String> {
    let waits = node.visit_actor(actor.any().serial(), |seen| seen.awaited_calls(8)).unwrap();
    let describe = |wait: starlings_runtime::internal::inspection::AwaitedCall| {
        let callee = wait.pid.map(|pid| pid.to_string()).or(wait.key).unwrap();
        format!("{callee} {}", wait.method.unwrap())
    };
    waits.into_iter().map(describe).collect()
}

fn has_problem(node: &Node, kind: &str) -> bool {
    node.problems().iter().any(|problem| problem.kind == kind)
}

fn warnings(log: &Log) -> Vec<String> {
    lines_containing(log, "deadlock")
}

#[tokio::test(start_paused = true)]
async fn a_cycle_of_waits_for_room_is_logged_once_with_its_actors_and_methods() {
    let (node, log) = (node("a@h"), Log::default());
    let _listening = log.listen_at(Level::WARN);
    let [one, other, victim] = [runner(&node).await, runner(&node).await, runner(&node).await];
    one.run(job(flood(other.clone()))).unwrap();
    other.run(job(flood(one.clone()))).unwrap();
    victim.run(job(flood(one.clone()))).unwrap();
    sleep(SOON).await;
    assert_eq!(waits_of(&node, &one), [format!("{other} add")]);
    assert!(has_problem(&node, "WaitCycle"));
    sleep(HOUR).await;
    let [warning] = &warnings(&log)[..] else { panic!("{}", log.text()) };
    let step = |from, to| format!("{from} in test.runner::run waits for room for `add` of {to}");
    assert!(warning.ends_with(&format!("{}; {}", step(&one, &other), step(&other, &one))));
}

#[tokio::test(start_paused = true)]
async fn a_cycle_of_a_call_a_ref_and_a_spawn_is_reported() {
    let (node, log) = (node("a@h"), Log::default());
    let _listening = log.listen_at(Level::WARN);
    let [caller, sender, parent] = [runner(&node).await, runner(&node).await, runner(&node).await];
    parent.run(job(node.spawn::<Runner>(job(flood(caller.clone()))).into_future())).unwrap();
    sender.run(job(flood_ref(ref_to(&node, &parent)))).unwrap();
    caller.run(job(call(sender, HOUR))).unwrap();
    sleep(SOON).await;
    let [warning] = &warnings(&log)[..] else { panic!("{}", log.text()) };
    for part in ["awaits `total`", "awaits `init`", "in test.runner::init waits for room"] {
        assert!(warning.contains(part), "{warning}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cycle_through_a_wait_for_an_exit_is_reported() {
    let (node, log) = (node("a@h"), Log::default());
    let _listening = log.listen_at(Level::WARN);
    let [watcher, sender] = [runner(&node).await, runner(&node).await];
    watcher.run(job(node.monitor(&sender))).unwrap();
    sender.run(job(flood(watcher))).unwrap();
    sleep(SOON).await;
    let [warning] = &warnings(&log)[..] else { panic!("{}", log.text()) };
    assert!(warning.contains(&format!("awaits `terminate` of {sender}")), "{warning}");
}

#[tokio::test(start_paused = true)]
async fn cycles_that_form_again_and_again_are_logged_seldom() {
    let (node, log) = (node("a@h"), Log::default());
    let _listening = log.listen_at(Level::WARN);
    let [one, other] = [runner(&node).await, runner(&node).await];
    for _ in 0..100 {
        let timeout = SOON.saturating_sub(Duration::from_millis(100));
        one.run(job(call(other.clone(), timeout))).unwrap();
        other.run(job(call(one.clone(), timeout))).unwrap();
        sleep(2 * SOON).await;
    }
    assert_eq!(warnings(&log).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_queued_call_to_a_method_that_answers_later_is_part_of_a_cycle() {
    let node = node("a@h");
    let [one, other] = [runner(&node).await, runner(&node).await];
    let callee = other.clone();
    one.run(job(async move { callee.later().await })).unwrap();
    other.run(job(call(one, HOUR))).unwrap();
    sleep(SOON).await;
    assert!(has_problem(&node, "WaitCycle"));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_call_that_a_task_will_answer_is_not_part_of_a_cycle() {
    let node = node("a@h");
    let [one, other] = [runner(&node).await, runner(&node).await];
    let callee = other.clone();
    one.run(job(async move { callee.later().timeout(2 * HOUR).await })).unwrap();
    sleep(SOON).await;
    other.run(job(call(one, 2 * HOUR))).unwrap();
    assert_eq!(other.total().timeout(2 * HOUR).await, Ok(0));
    assert!(!has_problem(&node, "WaitCycle"));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_was_polled_and_then_stored_is_not_part_of_a_cycle() {
    let node = node("a@h");
    let [one, other] = [runner(&node).await, runner(&node).await];
    let callee = other.clone();
    let store = async move {
        let mut stored = callee.total().timeout(HOUR).send();
        assert!(poll_fn(|cx| Poll::Ready(Pin::new(&mut stored).poll(cx))).await.is_pending());
        sleep(10 * SOON).await;
    };
    one.run(job(store)).unwrap();
    other.run(job(call(one, HOUR))).unwrap();
    sleep(HOUR).await;
    assert!(!has_problem(&node, "WaitCycle"));
}

#[tokio::test(start_paused = true)]
async fn a_new_wait_that_closes_a_cycle_of_old_waits_is_reported_as_soon() {
    let node = node("a@h");
    let [first, second, last] = [runner(&node).await, runner(&node).await, runner(&node).await];
    let callee = first.clone();
    last.run(job(async move {
        sleep(5 * SOON).await;
        call(callee, HOUR).await;
    }))
    .unwrap();
    second.run(job(call(last, HOUR))).unwrap();
    first.run(job(call(second, HOUR))).unwrap();

    sleep(5 * SOON).await;
    assert!(!has_problem(&node, "WaitCycle"));
    sleep(SOON).await;
    assert!(has_problem(&node, "WaitCycle"));
}

/// The cycle closes when an actor awaits a call that it had stored, so no wait is new.
#[tokio::test(start_paused = true)]
async fn a_cycle_that_forms_among_old_waits_is_reported() {
    let node = node("a@h");
    let [one, other] = [runner(&node).await, runner(&node).await];
    let callee = other.clone();
    let store = async move {
        let mut stored = callee.total().timeout(HOUR).send();
        assert!(poll_fn(|cx| Poll::Ready(Pin::new(&mut stored).poll(cx))).await.is_pending());
        sleep(5 * SOON).await;
        stored.await
    };
    other.run(job(call(one.clone(), HOUR))).unwrap();
    one.run(job(store)).unwrap();

    sleep(4 * SOON).await;
    assert!(!has_problem(&node, "WaitCycle"));
    sleep(6 * SOON).await;
    assert!(has_problem(&node, "WaitCycle"));
}

#[tokio::test(start_paused = true)]
async fn a_call_is_no_wait_after_its_answer_or_in_another_task() {
    let node = node("a@h");
    let [caller, callee] = [runner(&node).await, runner(&node).await];
    callee.run(job(async { sleep(2 * SOON).await })).unwrap();
    sleep(Duration::from_millis(1)).await;
    let to = callee.clone();
    let calling = async move {
        let mut passed = to.later().timeout(HOUR).into_future();
        assert!(poll_fn(|cx| Poll::Ready(Pin::new(&mut passed).poll(cx))).await.is_pending());
        tokio::spawn(passed);
        let mut kept = to.total().timeout(HOUR).into_future();
        (&mut kept).await.unwrap();
        sleep(HOUR).await;
    };
    caller.run(job(calling)).unwrap();

    sleep(Duration::from_millis(1)).await;
    assert_eq!(waits_of(&node, &caller), [format!("{callee} total")]);
    sleep(3 * SOON).await;
    assert_eq!(waits_of(&node, &caller), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_long_chain_of_waits_is_no_problem() {
    let node = node("a@h");
    let [first, second, last] = [runner(&node).await, runner(&node).await, runner(&node).await];
    last.run(job(pending::<()>())).unwrap();
    second.run(job(flood(last))).unwrap();
    first.run(job(flood(second))).unwrap();
    sleep(HOUR).await;
    assert!(node.problems().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_long_wait_for_room_on_another_node_is_logged_once() {
    let (a, b, log) = (node("a@h"), node("b@h"), Log::default());
    let _listening = log.listen_at(Level::WARN);
    let _bridge = Bridge::between(&a, &b);
    let [sender, receiver] = [runner(&a).await, runner(&b).await];
    receiver.run(job(pending::<()>())).unwrap();
    let receiver = a.pid::<Runner>(receiver.any());
    sender.run(job(flood(receiver.clone()))).unwrap();
    sleep(10 * SOON).await;
    assert_eq!(waits_of(&a, &sender), [format!("{receiver} add")]);
    assert_eq!(warnings(&log).len(), 0);
    sleep(HOUR).await;
    assert_eq!(warnings(&log).len(), 1);
    assert!(has_problem(&a, "LongWaitForRoom"));
}

#[tokio::test(start_paused = true)]
async fn a_spawn_on_another_node_is_a_wait() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let parent = runner(&a).await;
    parent.run(job(a.on(b.name()).spawn::<Counter>(-3).into_future())).unwrap();
    sleep(SOON).await;
    assert_eq!(waits_of(&a, &parent), ["b@h init"]);
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_would_wait_for_its_own_mailbox_fails_at_once() {
    let node = node("a@h");
    for is_by_ref in [false, true] {
        let actor = runner(&node).await;
        let (pid, by_ref) = (actor.clone(), ref_to(&node, &actor));
        let (tell, told) = oneshot::channel();
        let sending =
            async move { if is_by_ref { flood_ref(by_ref).await } else { flood(pid).await } };
        actor.run(job(async { tell.send(sending.await) })).unwrap();
        let error = tokio::time::timeout(SOON, told).await.unwrap().unwrap().unwrap_err();
        assert!(matches!(&error, CastError::BadMessage(why) if why.contains("own mailbox")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_cast_waits_without_a_limit_unless_it_has_a_timeout() {
    let node = node("a@h");
    let actor = runner(&node).await;
    let by_ref = ref_to(&node, &actor);
    actor.run(job(async { sleep(HOUR).await })).unwrap();
    for _ in 0..2 + 256 {
        by_ref.waiting().add(1).await.unwrap();
    }
    let began = Instant::now();
    assert_eq!(actor.waiting().add(1000).timeout(SOON).await, Err(CastError::Overloaded));
    assert_eq!(by_ref.waiting().add(1000).timeout(SOON).await, Err(CastError::Overloaded));
    assert!((2 * SOON..3 * SOON).contains(&began.elapsed()));
    actor.waiting().add(1).await.unwrap();
    sleep(SOON).await;
    assert_eq!(actor.total().await, Ok(259));
    let counter = node.spawn::<Counter>(0).await.unwrap();
    counter.waiting().add(1).timeout(Duration::ZERO).await.unwrap();
    assert_eq!(counter.get().await, Ok(1));
}
