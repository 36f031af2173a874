//! Tests of actors and nodes that finish their pending work before they stop. The clock is paused.

use std::future::pending;
use std::time::Duration;

use starlings_runtime::{
    CallError, ChildState, Cx, ExitReason, Node, Pid, Placement, Reply, SpawnError, Supervisor,
    SupervisorMethods as _, TaskDone, actor, spec_on,
};
use tokio::time::{Instant, sleep};

use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods as _, eventually, node, parts};

const SECOND: Duration = Duration::from_secs(1);
const TIME: Duration = Duration::from_secs(20);

/// Runs a task that never finishes, in addition to the tasks that answer calls.
struct Clerk(Vec<Reply<u32>>);

#[actor(name = "test.clerk", crate = starlings_runtime)]
impl Clerk {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.task(pending::<()>());
        Self(Vec::new())
    }
    #[call]
    fn by_task(&mut self, seconds: u32, reply: Reply<u32>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(seconds * SECOND).await;
            reply.send(seconds);
            pending::<()>().await;
        });
    }
    /// Replies after `steps` tasks have run, one after another.
    #[call]
    fn in_steps(&mut self, steps: u32, reply: Reply<u32>, cx: &mut Cx<Self>) {
        self.0.push(reply);
        cx.task(step(steps));
    }
    #[info]
    fn stepped(&mut self, done: TaskDone<u32>, cx: &mut Cx<Self>) {
        match done.result.unwrap() {
            0 => self.0.drain(..).for_each(|reply| reply.send(0)),
            left => drop(cx.task(step(left))),
        }
    }
    /// After a delay, calls both an existing actor and a newly spawned one.
    #[call]
    async fn with_help(&mut self, other: Pid<Counter>, cx: &mut Cx<Self>) -> i64 {
        sleep(2 * SECOND).await;
        let helper = cx.spawn::<Counter>(2).await.unwrap();
        other.get().await.unwrap() + helper.get().await.unwrap()
    }
    #[call]
    fn coordinate(&self, cx: u32) -> u32 {
        cx
    }
}

async fn step(left: u32) -> u32 {
    sleep(SECOND).await;
    left - 1
}

/// Returns two nodes, of which the second drains on shutdown, and a clerk on the second node.
async fn pair() -> (Node, Node, Pid<Clerk>, Bridge) {
    let mut parts = parts("b@h", 1);
    parts.drain_within(TIME);
    let (a, b) = (node("a@h"), parts.start());
    let bridge = Bridge::between(&a, &b);
    let clerk = a.pid(b.spawn::<Clerk>(()).await.unwrap().any());
    (a, b, clerk, bridge)
}

// promise: end.drain: A drained actor accepts no more messages and handles those in its mailbox. It then waits until
// its tasks have answered the calls that were left to them, and exits with `Shutdown`.
#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_calls_that_tasks_answer_and_for_no_other_task() {
    for is_local in [true, false] {
        let (a, b, clerk, _bridge) = pair().await;
        let (from, began) = (if is_local { b } else { a }, Instant::now());
        let clerk = from.pid::<Clerk>(clerk.any());
        let calls = (clerk.by_task(4).send(), clerk.in_steps(3).send());
        assert_eq!(from.drain(&clerk, TIME).await, ExitReason::Shutdown);
        assert_eq!((calls.0.await, calls.1.await), (Ok(4), Ok(0)));
        assert_eq!(began.elapsed().as_secs(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_does_not_come_has_no_drained_actor_killed() {
    let (a, _b, clerk, _bridge) = pair().await;
    let (counter, began) = (a.spawn::<Counter>(0).await.unwrap(), Instant::now());
    let parked = counter.get_later().send();
    assert_eq!(a.drain(&counter, TIME).await, ExitReason::Shutdown);
    assert_eq!(parked.await, Err(CallError::Down(ExitReason::Shutdown)));
    assert!(began.elapsed() < SECOND, "the actor has no task to wait for");
    let slow = clerk.by_task(99).timeout(2 * TIME).send();
    assert_eq!(a.drain(&clerk, TIME).await, ExitReason::Shutdown);
    assert_eq!(slow.await, Err(CallError::Down(ExitReason::Shutdown)));
}

// promise: supervisor.drained: A drained child is not restarted, until `restart_child` or the restart of a sibling
// under `one_for_all` or `rest_for_one` starts it again.
#[tokio::test(start_paused = true)]
async fn a_drained_child_is_not_started_again_until_that_is_asked_for() {
    let (a, b, _, _bridge) = pair().await;
    for (place, hangs) in [(&a, false), (&b, false), (&a, true), (&b, true)] {
        let child = spec_on::<Counter>(Placement::FirstOf(vec![place.name().clone()]), 1).id("c");
        let supervisor = Supervisor::one_for_one().child(child).start(&a).await.unwrap();
        let child = async || supervisor.which_children().await.unwrap().remove(0);
        let pid = b.pid::<Counter>(&child().await.pid.unwrap());
        let _call = hangs.then(|| pid.hang().send());
        b.drain(&pid, SECOND).await;
        eventually("it is stopped", async || child().await.state == ChildState::Stopped).await;
        a.kill(&supervisor.restart_child("c".to_owned()).await.unwrap().unwrap());
        eventually("its next instance is restarted", async || child().await.restarts == 1).await;
    }
}

// promise: shutdown.drain
#[tokio::test(start_paused = true)]
async fn a_node_that_drains_takes_no_spawns_and_finishes_its_calls_with_all_its_actors() {
    let (a, b, clerk, _bridge) = pair().await;
    let (counter, began) = (a.on(b.name()).spawn::<Counter>(1).await.unwrap(), Instant::now());
    let calls = (clerk.by_task(4).send(), clerk.with_help(counter.clone()).send());
    counter.get().await.unwrap();
    let meanwhile = async {
        eventually("it leaves", async || b.is_leaving()).await;
        let refused = a.on(b.name()).spawn::<Counter>(1).await;
        assert_eq!(refused.unwrap_err(), SpawnError::ShuttingDown);
        assert_eq!(calls.1.await, Ok(3));
        let late = clerk.by_task(4).send();
        assert_eq!(calls.0.await, Ok(4));
        eventually("it refuses", async || counter.get().await == Err(CallError::NoProc)).await;
        assert!(b.is_alive(counter.any()));
        assert_eq!(late.await, Ok(4));
    };
    tokio::join!(b.shutdown(), meanwhile);
    assert_eq!(began.elapsed().as_secs(), 6);
}

#[tokio::test(start_paused = true)]
async fn work_that_never_ends_holds_up_a_shutdown_for_its_time_and_calls_for_one_timeout() {
    let (_a, b, clerk, _bridge) = pair().await;
    let (endless, began) = (clerk.by_task(99).timeout(2 * TIME).send(), Instant::now());
    assert_eq!(clerk.coordinate(7).await, Ok(7));
    let served = async {
        while clerk.by_task(0).await.is_ok() {
            sleep(SECOND / 10).await;
        }
        began.elapsed().as_secs()
    };
    assert_eq!(tokio::join!(b.shutdown(), served).1, 15);
    assert_eq!(began.elapsed().as_secs(), 20);
    assert_eq!(endless.await, Err(CallError::Down(ExitReason::Shutdown)));
}

#[tokio::test(start_paused = true)]
async fn shutdown_within_leaves_actors_time_to_stop_after_a_drain() {
    let (_a, b, clerk, _bridge) = pair().await;
    let (_endless, began) = (b.pid::<Clerk>(clerk.any()).by_task(99).send(), Instant::now());
    let ended = b.monitor(&clerk);
    b.shutdown_within(3 * SECOND).await;
    assert_eq!((ended.await.reason, began.elapsed().as_secs()), (ExitReason::Shutdown, 2));
}

/// Opens after some seconds.
struct Door(bool);

#[derive(Debug)]
struct Open(Option<Reply<()>>);

#[actor(crate = starlings_runtime)]
impl Door {
    fn init(seconds: u32, cx: &mut Cx<Self>) -> Self {
        cx.send_after(seconds * SECOND, Open(None));
        Self(false)
    }
    fn is_open(&self) -> bool {
        self.0
    }
    #[call(when = is_open)]
    fn enter(&self) {}
    #[call]
    fn ring(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.send_after(SECOND, Open(Some(reply)));
    }
    #[info]
    fn open(&mut self, open: Open) {
        self.0 = true;
        open.0.into_iter().for_each(|reply| reply.send(()));
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_for_a_timer_or_a_guard_are_answered_or_safe_to_repeat() {
    let (_a, b, _, _bridge) = pair().await;
    let door = async |seconds| b.spawn::<Door>(seconds).await.unwrap();
    let drained = door(99).await;
    let rung = drained.ring().send();
    b.drain(&drained, TIME).await;
    assert_eq!(rung.await, Ok(()));
    let [soon, never] = [door(2).await, door(99).await].map(|it| it.enter().timeout(TIME).send());
    b.shutdown().await;
    assert_eq!((soon.await, never.await), (Ok(()), Err(CallError::NoProc)));
}
