//! Actors and their tasks run in tokio tasks that outlive them. A program must not be able to tell.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings::timers::TaskDone;
use starlings_fixtures::seeds;
use tokio::runtime::Builder;
use tokio::sync::mpsc::{Sender, channel};
use tokio::task::{self, coop};
use tokio::time::sleep;
use tracing::Span;

/// More actors than there are idle tasks.
const BURST_LEN: usize = 3000;

tokio::task_local! {
    static TENANT: usize;
}

/// What a handler finds when it begins.
#[derive(Debug)]
struct Found {
    task: task::Id,
    has_tenant: bool,
    has_span: bool,
    has_budget: bool,
}

struct Visitor;

#[actor]
impl Visitor {
    fn init() -> Self {
        Self
    }

    /// Spends the budget, and is killed inside a task-local scope and a span, or exits at once.
    #[cast]
    async fn visit(&self, number: usize, found: Sender<Found>, cx: &mut Cx<Self>) {
        let has_tenant = TENANT.try_with(|_| ()).is_ok();
        let has_span = Span::current().metadata().is_some_and(|span| span.name() == "earlier");
        let mut units = 0;
        while coop::has_budget_remaining() {
            coop::consume_budget().await;
            units += 1;
        }
        found
            .try_send(Found { task: task::id(), has_tenant, has_span, has_budget: units > 100 })
            .unwrap();

        if number.is_multiple_of(100) {
            cx.node().kill(&cx.pid());
            let work = TENANT.scope(number, pending::<()>());
            tracing::Instrument::instrument(work, tracing::error_span!("earlier")).await;
        }
        cx.stop(ExitReason::Normal);
    }
}

#[tokio::test]
async fn an_actor_finds_no_task_local_value_span_or_budget_of_an_earlier_one() {
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry());
    let node = crate::fixture::node("a@h");
    let (sender, mut receiver) = channel(BURST_LEN);

    let mut all = Vec::new();
    for _round in 0..2 {
        for number in 0..BURST_LEN {
            node.spawn::<Visitor>(()).start().visit(number, sender.clone()).unwrap();
        }
        for _ in 0..BURST_LEN {
            all.push(receiver.recv().await.unwrap());
        }
    }

    assert!(all.iter().filter(|found| found.task == all[1].task).count() > 1, "no task was reused");
    let inherited =
        all.iter().find(|found| found.has_tenant || found.has_span || !found.has_budget);
    assert!(inherited.is_none(), "{inherited:?}");
}

type Log = Arc<Mutex<Vec<&'static str>>>;

/// Writes to a log when it is dropped.
#[derive(Debug)]
struct Mark(&'static str, Log);

impl Drop for Mark {
    fn drop(&mut self) {
        self.1.lock().push(self.0);
    }
}

#[derive(Clone, Copy, Debug)]
enum Fate {
    Stops,
    Fails,
    IsKilledWhileIdle,
    IsKilledInHandler,
    KillsItself,
    HasTask,
    CancelsTask,
    HasContinuation,
}

const FATES: [Fate; 8] = [
    Fate::Stops,
    Fate::Fails,
    Fate::IsKilledWhileIdle,
    Fate::IsKilledInHandler,
    Fate::KillsItself,
    Fate::HasTask,
    Fate::CancelsTask,
    Fate::HasContinuation,
];

struct Mortal(Mark);

#[actor]
impl Mortal {
    fn init(log: Log) -> Self {
        Self(Mark("state dropped", log))
    }

    fn mark(&self, text: &'static str) -> Mark {
        Mark(text, Arc::clone(&self.0.1))
    }

    #[cast]
    async fn meet(&self, fate: Fate, cx: &mut Cx<Self>) -> Result<()> {
        let work = self.mark("work dropped");
        let endless = async move {
            let _work = work;
            pending::<()>().await;
        };

        match fate {
            Fate::Stops => cx.stop(ExitReason::Normal),
            Fate::Fails => return Err(ExitReason::error("on purpose")),
            Fate::IsKilledWhileIdle => {}
            Fate::IsKilledInHandler => endless.await,
            Fate::KillsItself => {
                cx.node().kill(&cx.pid());
                drop(self.mark("ran until its await point"));
                task::yield_now().await;
                drop(self.mark("ran after its kill"));
            }
            Fate::HasTask => drop(cx.task(endless)),
            Fate::CancelsTask => assert!(cx.cancel_task(cx.task(endless))),
            Fate::HasContinuation => {
                cx.then(sleep(Duration::from_millis(1)), |this, (), cx| {
                    drop(this.mark("resumed"));
                    cx.stop(ExitReason::Normal);
                    Ok(())
                });
            }
        }
        Ok(())
    }

    #[info]
    fn done(&self, _: TaskDone<()>) {
        drop(self.mark("task reported"));
    }

    fn terminate(&mut self, _: &ExitReason) {
        drop(self.mark("terminated"));
    }
}

/// Lets actors meet each fate in turn, so that each inherits a task. Returns their exit reasons, with what had happened by then.
async fn fates(node: &Node) -> Vec<(ExitReason, Vec<&'static str>)> {
    let mut ends = Vec::new();
    for fate in FATES.into_iter().cycle().take(3 * FATES.len()) {
        let log = Log::default();
        let mortal = node.spawn::<Mortal>(Arc::clone(&log)).await.unwrap();
        let exit = node.monitor(&mortal);
        mortal.meet(fate).unwrap();

        sleep(Duration::from_secs(1)).await;
        node.kill(&mortal);
        let reason = exit.await.reason;
        ends.push((reason, log.lock().clone()));
    }
    ends
}

/// A `World` gives each actor a task of its own.
#[test]
fn actors_end_alike_in_a_world_and_in_production() {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let in_production = runtime.block_on(async { fates(&crate::fixture::node("a@h")).await });
    let killed = ["ran until its await point", "work dropped", "state dropped"];
    assert_eq!(in_production[4], (ExitReason::Killed, killed.to_vec()));

    seeds(4).run(async |world| {
        let [node] = world.start(["a"], async |builder: NodeBuilder| builder.start().await).await?;
        assert_eq!(fates(&node).await, in_production);
        Ok::<_, Box<dyn std::error::Error>>(())
    });
}

#[test]
fn a_runtime_that_is_dropped_drops_running_and_queued_actors_and_their_tasks() {
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let runtime = builder.enable_all().build().unwrap();
        let log = Log::default();
        let node = runtime.block_on(async {
            let node = crate::fixture::node("a@h");
            for number in 0..2 * BURST_LEN {
                node.spawn::<Mortal>(Arc::clone(&log)).start().meet(Fate::HasTask).unwrap();
                if number == BURST_LEN {
                    task::yield_now().await;
                }
            }
            node
        });

        drop(runtime);
        assert_eq!((Arc::strong_count(&log), node.actors_count()), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn the_tasks_of_an_idle_node_are_not_polled_and_end_with_the_node() {
    let metrics = tokio::runtime::Handle::current().metrics();
    let node = crate::fixture::node("a@h");
    for _ in 0..BURST_LEN {
        node.spawn::<Mortal>(Log::default()).start().meet(Fate::Stops).unwrap();
    }

    // A paused clock advances only while no task is ready, and a year of periodic wake-ups would not end.
    sleep(Duration::from_hours(24 * 365)).await;
    node.shutdown().await;
    sleep(Duration::from_secs(1)).await;
    assert!(metrics.num_alive_tasks() < 10, "{}", metrics.num_alive_tasks());
}

struct Sleeper;

#[actor]
impl Sleeper {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn stop_after(&self, time: Duration, cx: &mut Cx<Self>) {
        sleep(time).await;
        cx.stop(ExitReason::Shutdown);
    }

    #[call]
    fn ask_in_task(&self, other: Ref<Self>, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.task(async move { reply.forward(other.answer_after(Duration::ZERO)) });
    }

    #[info]
    fn done(&self, _: TaskDone<()>) {}

    #[call]
    async fn answer_after(&self, time: Duration) {
        sleep(time).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_a_running_instance_gives_back_has_one_timeout_for_all_instances() {
    const SECOND: Duration = Duration::from_secs(1);
    let node = crate::fixture::node("a@h");
    let (child, sleeper) = spec::<Sleeper>(()).with_ref::<Sleeper>(&node);
    Supervisor::one_for_one().child(child).start(&node).await.unwrap();

    for (answer_time, is_in_time) in [(3 * SECOND, true), (5 * SECOND, false)] {
        sleeper.answer_after(Duration::ZERO).await.unwrap();
        sleeper.stop_after(6 * SECOND).unwrap();
        let began = tokio::time::Instant::now();
        assert_eq!(sleeper.answer_after(answer_time).await.is_ok(), is_in_time);
        assert!(began.elapsed() < 10 * SECOND + SECOND / 2, "{:?}", began.elapsed());
    }
}

/// Only a later message of its own sender keeps a forwarded call from going to the next instance.
#[tokio::test(start_paused = true)]
async fn successive_tasks_are_separate_senders() {
    let node = crate::fixture::node("a@h");
    let (child, store) = spec::<Sleeper>(()).with_ref::<Sleeper>(&node);
    Supervisor::one_for_one().child(child).start(&node).await.unwrap();
    let front = node.spawn::<Sleeper>(()).await.unwrap();
    store.stop_after(Duration::from_secs(1)).unwrap();

    let mut calls = Vec::new();
    for _ in 0..5 {
        sleep(Duration::from_millis(10)).await;
        calls.push(front.ask_in_task(store.clone()).send());
    }
    for call in calls {
        assert_eq!(call.await, Ok(()));
    }
}
