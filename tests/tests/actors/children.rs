//! Tests of the children that an actor owns, and of `Ref`s to local names and to supervised children.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::{
    AnyPid, CallError, CastError, Cx, ExitReason, Placement, Ref, RefError, StartChildError,
    Supervisor, SupervisorMethods as _, actor, spec, spec_on, spec_once,
};
use tokio::time::{Instant, sleep};

use crate::bridge::Bridge;
use crate::fixture::{Counter, empty_parts, eventually, node};

type Log = Arc<Mutex<Vec<&'static str>>>;

struct Writer(Log);

#[actor(crate = starlings_runtime)]
impl Writer {
    fn init(log: Log) -> Self {
        log.lock().push("writer starts");
        Self(log)
    }

    #[cast]
    async fn crash(&self) -> Result<(), &'static str> {
        sleep(Duration::from_millis(1)).await;
        Err("crashed")
    }

    #[cast]
    async fn write(&self, line: &'static str) {
        sleep(Duration::from_millis(1)).await;
        self.0.lock().push(line);
    }

    #[cast]
    async fn call_owner(&self, cx: &mut Cx<Self>) {
        sleep(Duration::from_millis(1)).await;
        let answer = cx.node().get::<Owner>("owner").writer().await;
        self.0.lock().push(if answer == Err(CallError::NoProc.into()) {
            "no owner"
        } else {
            "owner"
        });
    }

    #[call]
    fn write_now(&self, line: &'static str) {
        self.0.lock().push(line);
    }

    #[call]
    fn instance(&self, cx: &mut Cx<Self>) -> AnyPid {
        cx.pid().into()
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(Duration::from_millis(20)).await;
        self.0.lock().push("writer stops");
    }
}

struct Owner(Log, Ref<Writer>);

#[actor(crate = starlings_runtime)]
impl Owner {
    async fn init(log: Log, traps: bool, cx: &mut Cx<Self>) -> Result<Self, StartChildError> {
        cx.trap_exits(traps);
        let writer = cx.child(Arc::clone(&log), |child| child.name("writer")).await?;
        Ok(Self(log, writer))
    }

    #[call]
    fn writer(&self) -> Ref<Writer> {
        self.1.clone()
    }

    async fn terminate(&mut self, _: &ExitReason) {
        let has_writer = self.1.instance().await.is_ok();
        self.0.lock().push(if has_writer { "owner stops first" } else { "owner stops alone" });
    }
}

#[tokio::test(start_paused = true)]
async fn children_stop_gracefully_before_their_owner_restarts() {
    for reason in [ExitReason::Normal, ExitReason::error("failed"), ExitReason::Killed] {
        let (node, log) = (node("a@h"), Log::default());
        let owner = spec::<Owner>((Arc::clone(&log), false)).name("owner");
        Supervisor::one_for_one().child(owner).start(&node).await.unwrap();
        let (owner, first) = (node.get::<Owner>("owner"), node.whereis("owner").unwrap());
        let old_writer = owner.writer().await.unwrap();
        let mut expected = vec!["writer starts", "writer stops", "writer starts"];
        if reason == ExitReason::Killed {
            node.kill(&first);
        } else {
            node.stop(&first, reason);
            expected.insert(1, "owner stops first");
        }
        assert_ne!(owner.writer().await.unwrap(), old_writer);
        assert_eq!(*log.lock(), expected);

        let began = Instant::now();
        assert_eq!(old_writer.instance().await, Err(RefError::Call(CallError::NoProc)));
        assert_eq!(old_writer.crash(), Err(CastError::NoProc));
        assert!(began.elapsed() < Duration::from_secs(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_finishes_its_mailbox_and_does_not_wait_for_its_exiting_owner() {
    let (node, log) = (node("a@h"), Log::default());
    let owner = node.spawn::<Owner>((Arc::clone(&log), false)).name("owner").await.unwrap();
    let writer = owner.writer().await.unwrap();
    writer.call_owner().unwrap();
    writer.write("last line").unwrap();
    node.kill(&owner);
    node.monitor(&owner).await;
    assert_eq!(*log.lock(), ["writer starts", "no owner", "last line", "writer stops"]);
}

struct Parser(Ref<Writer>);

#[actor(crate = starlings_runtime)]
impl Parser {
    fn init(writer: Ref<Writer>) -> Self {
        Self(writer)
    }

    #[cast]
    async fn parse(&self) {
        sleep(Duration::from_millis(1)).await;
        self.0.write("cast").unwrap();
        self.0.write_now("call").await.unwrap();
    }
}

/// Owns a writer, and a parser that sends to the writer.
struct Pipeline(Ref<Parser>);

#[actor(crate = starlings_runtime)]
impl Pipeline {
    async fn init(log: Log, is_nested: bool, cx: &mut Cx<Self>) -> Result<Self, StartChildError> {
        let (first, writer) = spec::<Writer>(log).with_ref::<Writer>(cx.node());
        let (second, parser) = spec::<Parser>(writer).with_ref::<Parser>(cx.node());
        if is_nested {
            let inner = Supervisor::one_for_one().child(first).child(second).into_child("inner");
            cx.start_child(Supervisor::one_for_one().child(inner).into_child("outer")).await?;
        } else {
            cx.start_child(first).await?;
            cx.start_child(second).await?;
        }
        Ok(Self(parser))
    }

    #[call]
    fn submit(&self, count: usize) {
        (0..count).for_each(|_| self.0.parse().unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn work_that_a_child_passes_to_an_earlier_sibling_survives_the_exit_of_their_owner() {
    for (is_nested, shuts_down) in [(false, false), (false, true), (true, false), (true, true)] {
        let (node, log) = (node("a@h"), Log::default());
        let owner = node.spawn::<Pipeline>((Arc::clone(&log), is_nested)).await.unwrap();
        owner.submit(10).await.unwrap();
        if shuts_down {
            node.shutdown().await;
        } else {
            node.stop(&owner, ExitReason::error("failed"));
            node.monitor(&owner).await;
        }
        let expected = [vec!["writer starts"], ["cast", "call"].repeat(10), vec!["writer stops"]];
        assert_eq!(*log.lock(), expected.concat(), "{is_nested} {shuts_down}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_with_more_backlog_than_shutdown_time_still_runs_terminate() {
    let (node, log) = (node("a@h"), Log::default());
    let owner = node.spawn::<Owner>((Arc::clone(&log), false)).await.unwrap();
    let writer = owner.writer().await.unwrap();
    writer.instance().await.unwrap();
    (0..6000).for_each(|_| writer.write("line").unwrap());
    node.kill(&owner);
    node.monitor(&owner).await;
    let log = log.lock();
    assert!((1000..6000).contains(&log.len()), "{}", log.len());
    assert_eq!(log.last(), Some(&"writer stops"));
}

#[tokio::test(start_paused = true)]
async fn a_call_behind_a_lost_cast_fails() {
    let owner = node("a@h").spawn::<Owner>((Log::default(), false)).await.unwrap();
    let writer = owner.writer().await.unwrap();
    writer.crash().unwrap();
    writer.write("lost").unwrap();
    assert!(matches!(writer.instance().await, Err(RefError::Call(CallError::Down(_)))));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_stops_an_owner_before_its_children() {
    let (node, log) = (node("a@h"), Log::default());
    node.spawn::<Owner>((Arc::clone(&log), false)).await.unwrap();
    node.shutdown().await;
    assert_eq!(*log.lock(), ["writer starts", "owner stops first", "writer stops"]);
}

#[tokio::test(start_paused = true)]
async fn queued_calls_reach_the_next_instance_and_too_many_crashes_fail_the_owner() {
    for traps in [false, true] {
        let (node, log) = (node("a@h"), Log::default());
        let owner = node.spawn::<Owner>((Arc::clone(&log), traps)).await.unwrap();
        let (writer, exit) = (owner.writer().await.unwrap(), node.monitor(&owner));
        for _ in 0..3 {
            let before = writer.instance().await.unwrap();
            writer.crash().unwrap();
            assert_ne!(writer.instance().await.unwrap(), before);
        }
        assert_eq!(node.counters().read().discarded, 0);
        writer.crash().unwrap();
        assert!(exit.await.reason.message().unwrap().contains("more than three restarts"));
        assert_eq!(log.lock().last(), Some(&"owner stops alone"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_ref_to_a_local_name_waits_for_its_actor_and_is_encoded_with_its_node() {
    let node = node("a@h");
    let counter = node.get::<Counter>("counter");
    counter.add(2).unwrap();
    assert!(matches!(counter.get().await, Err(RefError::Unavailable(_))));
    node.spawn::<Counter>(1).name("counter").await.unwrap();
    assert_eq!(counter.get().await, Ok(3));
    assert!(serde_json::to_string(&counter).unwrap().contains("a@h/counter"));
    assert!(matches!(node.get::<Writer>("counter").instance().await, Err(RefError::Mismatch(_))));
    assert!(matches!(node.get::<Counter>("").get().await, Err(RefError::BadAddress(_))));
}

#[tokio::test(start_paused = true)]
async fn a_ref_follows_a_child_to_another_node() {
    let (a, b, c) = (empty_parts("a@h", 1).start(), node("b@h"), node("c@h"));
    let to_b = Bridge::between(&a, &b);
    let placement = Placement::Spread;
    let (child, counter) = spec_on::<Counter>(placement, 1).with_ref::<Counter>(&a);
    Supervisor::one_for_one().child(child).start(&a).await.unwrap();
    assert_eq!(counter.pid().await.unwrap().any().node(), b.name());
    let _to_c = Bridge::between(&a, &c);
    to_b.cut();
    counter.add(4).unwrap();
    assert_eq!(counter.get().await, Ok(5));
    assert_eq!(counter.pid().await.unwrap().any().node(), c.name());
}

struct Socket;

struct Session;

#[actor(crate = starlings_runtime)]
impl Session {
    fn init(_: Socket) -> Self {
        Self
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_with_an_argument_that_cannot_be_cloned_starts_once() {
    let node = node("a@h");
    let session = spec_once::<Session>(Socket).name("session");
    let branch = Supervisor::one_for_one().name("branch").child(session.clone());
    let top = Supervisor::one_for_one().child(branch.into_child("branch"));
    let top = top.start(&node).await.unwrap();
    assert!(node.whereis("session").is_some());

    let first = node.whereis("branch").unwrap();
    node.kill(&first);
    eventually("a restart", async || node.whereis("branch").is_some_and(|it| it != first)).await;
    assert_eq!(top.count_children().await.unwrap().specs, 1);
    assert_eq!(node.whereis("session"), None);
    let again = top.start_child(session).await.unwrap_err();
    assert!(again.to_string().contains("only once"), "{again}");
}
