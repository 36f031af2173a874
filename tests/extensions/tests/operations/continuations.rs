//! `cx.then` continues on an actor's state, and every planned stop waits for it.

mod conflicts;
mod order;

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_fixtures::{ms, secs};
use tokio::time::{Instant, sleep, timeout};

type Steps = Arc<AtomicU32>;

struct Config {
    version: u64,
    steps: Steps,
    is_working: bool,
}

#[actor(name = "test.config", spawnable = false)]
impl Config {
    fn init(steps: Steps) -> Self {
        Self { version: 0, steps, is_working: false }
    }

    #[call]
    fn write(&self, version: u64, reply: Reply<u64>, cx: &mut Cx<Self>) {
        let store = async move {
            sleep(ms(100)).await;
            assert_ne!(version, 0, "on purpose");
            version
        };
        cx.then(store, |config, version, _| {
            config.version = version;
            reply.send(version);
            Ok(())
        });
    }

    #[call]
    fn version(&self) -> u64 {
        self.version
    }

    /// Takes the steps one after another, each in 100 ms.
    #[cast]
    fn work(&mut self, count: u32, cx: &mut Cx<Self>) {
        self.is_working = count > 0;
        if self.is_working {
            cx.then(sleep(ms(100)), move |config, (), cx| {
                config.steps.fetch_add(1, SeqCst);
                config.work(count - 1, cx);
                Ok(())
            });
        }
    }

    /// Takes 10 ms, and leaves one step to a closure.
    #[cast]
    async fn mail(&mut self, cx: &mut Cx<Self>) {
        sleep(ms(10)).await;
        cx.then(async {}, |config, (), _| {
            config.steps.fetch_add(1, SeqCst);
            Ok(())
        });
    }

    fn is_free(&self) -> bool {
        !self.is_working
    }

    #[cast(when = is_free)]
    fn work_next(&mut self, count: u32, cx: &mut Cx<Self>) {
        self.work(count, cx);
    }

    #[cast]
    fn fail(&self, cx: &mut Cx<Self>) {
        cx.then(async {}, |_, (), _| Err(ExitReason::error("refused")));
    }

    #[cast]
    fn hang(&self, cancels: bool, cx: &mut Cx<Self>) {
        let task = cx.then(pending(), |_, (), _| Ok(()));
        if cancels {
            cx.cancel_task(task);
        }
    }

    #[call]
    async fn pause(&self, seconds: u64) {
        sleep(secs(seconds)).await;
    }

    #[call]
    async fn start_helper(&self, cx: &mut Cx<Self>) -> Pid<Self> {
        cx.spawn::<Self>(Steps::default()).linked().await.unwrap()
    }

    #[call]
    fn ask_all(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        let named = cx.node().get::<Self>("slow");
        let absent = cx.node().get::<Self>("absent");
        let asking = async move { tokio::join!(other.pause(9), named.pause(9), absent.pause(9)) };
        cx.then(asking, |config, _, _| {
            config.steps.fetch_add(1, SeqCst);
            Ok(())
        });
    }

    #[call]
    fn keep_asking(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        cx.then(async move { while other.pause(9).await.is_err() {} }, |_, (), _| Ok(()));
    }

    #[cast]
    fn quit(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[cast]
    fn rest(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }

    #[call]
    async fn add_child(&self, cx: &mut Cx<Self>) -> Pid<Self> {
        let child = spec::<Self>(Arc::clone(&self.steps));
        let child = cx.start_child(child).await.unwrap();
        cx.node().pid(&child)
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuation_changes_the_state_and_the_actor_serves_meanwhile() {
    let config = Node::local().await.unwrap().spawn::<Config>(Steps::default()).await.unwrap();
    let written = config.write(7).send();
    assert_eq!(config.version().await, Ok(0));
    assert_eq!(written.await, Ok(7));
    assert_eq!(config.version().await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_the_future_or_an_error_of_the_closure_is_the_exit_reason() {
    let node = Node::local().await.unwrap();
    let config = node.spawn::<Config>(Steps::default()).await.unwrap();
    let answer = config.write(0).await;
    assert!(matches!(answer, Err(CallError::Down(ExitReason::Panic { .. }))), "{answer:?}");

    let config = node.spawn::<Config>(Steps::default()).await.unwrap();
    let down = node.monitor(&config);
    config.fail().unwrap();
    assert_eq!(down.await.reason, ExitReason::error("refused"));
}

#[tokio::test(start_paused = true)]
async fn drains_finish_chained_and_postponed_continuations() {
    for stopped in ["actor", "owner", "node"] {
        let node = Node::builder("a@h").drain_within(secs(20)).start().await.unwrap();
        let steps = Steps::default();
        let root = node.spawn::<Config>(Arc::clone(&steps)).await.unwrap();
        let config =
            if stopped == "owner" { root.add_child().await.unwrap() } else { root.clone() };
        config.work(2).unwrap();
        config.work_next(8).unwrap();
        config.hang(true).unwrap();

        let began = Instant::now();
        if stopped == "node" {
            node.shutdown().await;
        } else {
            node.drain(&root, secs(20)).await;
        }
        assert_eq!(steps.load(SeqCst), 10, "{stopped}");
        assert!(began.elapsed() < secs(2), "{stopped}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_that_runs_out_of_time_runs_the_closures_behind_the_backlog() {
    let node = Node::local().await.unwrap();
    let steps = Steps::default();
    let config = node.spawn::<Config>(Arc::clone(&steps)).await.unwrap();
    for _ in 0..2000 {
        config.mail().unwrap();
    }

    assert_eq!(node.drain(&config, secs(5)).await, ExitReason::Killed);
    let steps = steps.load(SeqCst);
    assert!(steps >= 495, "{steps} of 500 closures have run");
}

#[tokio::test(start_paused = true)]
async fn an_endless_future_is_cut_off_in_time_for_terminate() {
    let node = Node::local().await.unwrap();
    let config = node.spawn::<Config>(Steps::default()).await.unwrap();
    config.hang(false).unwrap();
    assert_eq!(node.drain(&config, secs(1)).await, ExitReason::Shutdown);
    assert_eq!(count_dropped(&node), 1);
}

#[tokio::test(start_paused = true)]
async fn an_immediate_exit_counts_the_continuations_that_were_not_cancelled() {
    for cause in ["kill", "crash", "own stop"] {
        let node = Node::local().await.unwrap();
        let config = node.spawn::<Config>(Steps::default()).await.unwrap();
        for cancels in [false, false, true] {
            config.hang(cancels).unwrap();
        }
        config.version().await.unwrap();

        let down = node.monitor(&config);
        match cause {
            "kill" => node.kill(&config),
            "crash" => config.fail().unwrap(),
            _ => config.quit().unwrap(),
        }
        down.await;
        assert_eq!(count_dropped(&node), 2);
    }
}

// promise: end.stop
#[tokio::test(start_paused = true)]
async fn stops_finish_continuations_and_cut_off_an_endless_one_before_the_kill() {
    for stopped in ["actor", "supervisor", "node"] {
        for is_endless in [false, true] {
            let node = Node::local().await.unwrap();
            let steps = Steps::default();
            let child = spec::<Config>(Arc::clone(&steps)).name("config");
            let top = Supervisor::one_for_one().child(child).start(&node).await.unwrap();
            let config = node.get::<Config>("config").pid().await.unwrap();
            let down = node.monitor(&config);
            config.work(30).unwrap();
            config.hang(!is_endless).unwrap();
            let written = config.write(7).send();
            config.version().await.unwrap();

            match stopped {
                "actor" => node.stop(&config, ExitReason::Shutdown),
                "supervisor" => node.stop(&top, ExitReason::Shutdown),
                _ => node.shutdown().await,
            }
            assert_eq!(written.await, Ok(7));
            assert_eq!(config.version().await, Err(CallError::NoProc));
            assert_eq!(down.await.reason, ExitReason::Shutdown);
            assert_eq!(steps.load(SeqCst), 30, "{stopped}");
            assert_eq!(count_dropped(&node), u64::from(is_endless));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_without_a_limit_cuts_off_endless_continuations() {
    let node = Node::local().await.unwrap();
    let config = node.spawn::<Config>(Steps::default()).await.unwrap();
    config.hang(false).unwrap();
    config.work(u32::MAX).unwrap();
    config.version().await.unwrap();

    node.stop(&config, ExitReason::Shutdown);
    timeout(secs(5), node.monitor(&config)).await.unwrap();
    assert_eq!(count_dropped(&node), 2);
}

#[tokio::test(start_paused = true)]
async fn a_running_handler_counts_towards_the_time_of_a_stop() {
    for stopped in ["supervisor", "signal", "actor", "node", "parent"] {
        let node = Node::local().await.unwrap();
        let top = Supervisor::dynamic().start(&node).await.unwrap();
        let root = node.spawn::<Config>(Steps::default()).await.unwrap();
        let config: Pid<Config> = match stopped {
            "supervisor" | "signal" => {
                node.pid(&top.start_child(spec::<Config>(Steps::default())).await.unwrap())
            }
            "parent" => root.start_helper().await.unwrap(),
            _ => root,
        };
        let down = node.monitor(&config);
        config.hang(false).unwrap();
        let _paused = config.pause(1).send();
        sleep(ms(10)).await;

        if stopped == "actor" {
            node.stop_within(&config, ExitReason::Shutdown, secs(2)).await;
        } else if stopped == "signal" {
            // A supervisor on another node sends this, and kills the child after its `shutdown` time.
            node.stop(&config, ExitReason::Shutdown);
            timeout(secs(5), node.monitor(&config)).await.unwrap();
        } else {
            node.shutdown().await;
        }
        assert_eq!(down.await.reason, ExitReason::Shutdown, "{stopped}");
    }
}

#[tokio::test(start_paused = true)]
async fn joined_calls_time_out_at_the_limit_and_a_retrying_loop_is_dropped() {
    let node = Node::local().await.unwrap();
    let steps = Steps::default();
    let slow = node.spawn::<Config>(Steps::default()).name("slow").await.unwrap();
    let config = node.spawn::<Config>(Arc::clone(&steps)).await.unwrap();
    config.ask_all(slow.clone()).await.unwrap();
    config.keep_asking(slow).await.unwrap();

    assert_eq!(node.drain(&config, secs(1)).await, ExitReason::Shutdown);
    assert_eq!(steps.load(SeqCst), 1);
    assert_eq!(count_dropped(&node), 1);
}

fn count_dropped(node: &Node) -> u64 {
    let problems = node.problems();
    let dropped = problems.iter().filter(|problem| problem.kind == "ContinuationDropped");
    dropped.map(|problem| problem.count).sum()
}

#[tokio::test(start_paused = true)]
async fn a_keyed_actor_finishes_its_continuations_before_it_exits() {
    for cause in ["idle", "passivate", "handoff"] {
        let node = Node::local().await.unwrap();
        let steps = Steps::default();
        let shared = Arc::clone(&steps);
        let kind = Keyed::<Config>::by(move |_| Arc::clone(&shared)).idle(secs(1));
        let top =
            Supervisor::one_for_one().child(kind.into_child("configs")).start(&node).await.unwrap();
        let config = node.keyed::<Config>("configs").get("a").pid().await.unwrap();
        let down = node.monitor(&config);

        // This takes longer than the `shutdown` time, as an async handler may.
        config.work(70).unwrap();
        match cause {
            "passivate" => config.rest().unwrap(),
            "handoff" => node.stop(&top, ExitReason::Shutdown),
            _ => {}
        }
        down.await;
        assert_eq!(steps.load(SeqCst), 70, "{cause}");
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Wallet(u64);

#[actor(name = "test.continued_wallet", durable = Strict)]
impl Wallet {
    #[call]
    fn add(&mut self, amount: u64, commits: bool, cx: &mut Cx<Self>) -> Result<(), String> {
        cx.then(async move { amount }, |wallet, amount, _| {
            wallet.0 += amount;
            if wallet.0 > 10 { Err(ExitReason::error("over the limit")) } else { Ok(()) }
        });
        if commits { Ok(()) } else { Err("declined".to_owned()) }
    }

    #[call]
    fn add_slowly(&self, cx: &mut Cx<Self>) {
        cx.then(sleep(secs(3)), |wallet, (), _| {
            wallet.0 += 1;
            Ok(())
        });
    }

    #[call]
    fn balance(&self) -> u64 {
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn the_continuation_of_a_durable_actor_is_a_transaction_that_follows_a_commit() {
    let node =
        Node::builder("a@h").tables(TablesConfig::alone().in_memory()).start().await.unwrap();
    let wallets = Keyed::<Wallet>::default().into_child("wallets");
    Supervisor::one_for_one().child(wallets).start(&node).await.unwrap();
    let wallet = node.keyed::<Wallet>("wallets").get("a");
    let first = wallet.pid().await.unwrap();

    wallet.add(1, false).await.unwrap().unwrap_err();
    wallet.add(20, true).await.unwrap().unwrap();
    wallet.add(4, true).await.unwrap().unwrap();
    sleep(secs(1)).await;
    assert_eq!(first.balance().await, Ok(4));

    node.kill(&first);
    node.monitor(&first).await;
    assert_eq!(wallet.balance().await.unwrap(), 4);

    wallet.add_slowly().await.unwrap();
    node.stop(&wallet.pid().await.unwrap(), ExitReason::Shutdown);
    assert_eq!(wallet.balance().await.unwrap(), 5);
}

type Answers = Arc<parking_lot::Mutex<Vec<Result<(), RefError>>>>;

struct Asker(Answers);

#[actor(name = "test.asker", spawnable = false)]
impl Asker {
    fn init(answers: Answers) -> Self {
        Self(answers)
    }

    #[call]
    fn ping(&self) {}

    #[call]
    async fn relay(&self, other: Ref<Self>) -> bool {
        other.ping().await.is_ok()
    }

    #[call]
    fn ask_through(&self, relay: Pid<Self>, other: Ref<Self>, cx: &mut Cx<Self>) {
        let asking = async move {
            sleep(ms(100)).await;
            relay.relay(other).await
        };
        cx.then(asking, |asker, _, _| {
            asker.0.lock().push(Ok(()));
            Ok(())
        });
    }

    #[call]
    fn ask(&self, other: Ref<Self>, cx: &mut Cx<Self>) {
        let asking = async move {
            sleep(ms(100)).await;
            other.ping().await
        };
        cx.then(asking, |asker, answer, _| {
            asker.0.lock().push(answer);
            Ok(())
        });
    }

    #[cast]
    fn rest(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }
}

#[tokio::test(start_paused = true)]
async fn stopping_keyed_actors_finish_continuations_that_call_each_other() {
    for has_late_work in [false, true] {
        let (node, answers) = (Node::local().await.unwrap(), Answers::default());
        let shared = Arc::clone(&answers);
        let kind = Keyed::<Asker>::by(move |_| Arc::clone(&shared));
        Supervisor::one_for_one().child(kind.into_child("askers")).start(&node).await.unwrap();
        let [a, b] = ["a", "b"].map(|key| node.keyed::<Asker>("askers").get(key));
        let ask_each_other = async || {
            a.ask(b.clone()).await.unwrap();
            b.ask(a.clone()).await.unwrap();
        };

        ask_each_other().await;
        a.rest().unwrap();
        b.rest().unwrap();
        if has_late_work {
            sleep(ms(50)).await;
            ask_each_other().await;
        }
        sleep(secs(12)).await;

        let answers = answers.lock();
        assert_eq!(answers.len(), if has_late_work { 4 } else { 2 });
        for error in answers.iter().filter_map(|answer| answer.as_ref().err()) {
            assert!(has_late_work && error.is_retry_safe(), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuation_does_not_wait_for_its_own_drained_actor() {
    let (node, answers) = (Node::local().await.unwrap(), Answers::default());
    let asker = node.spawn::<Asker>(Arc::clone(&answers)).name("asker").await.unwrap();
    asker.ask(node.get("asker")).await.unwrap();
    node.drain(&asker, secs(5)).await;
    assert_eq!(*answers.lock(), [Err(CallError::NoProc.into())]);
}

#[tokio::test(start_paused = true)]
async fn a_continuation_that_calls_back_through_a_relay_gets_an_error_in_time() {
    for time in [secs(10), secs(2)] {
        let node = Node::local().await.unwrap();
        let answers = Answers::default();
        let relay = node.spawn::<Asker>(Answers::default()).await.unwrap();
        let asker = node.spawn::<Asker>(Arc::clone(&answers)).name("asker").await.unwrap();
        asker.ask_through(relay, node.get("asker")).await.unwrap();

        node.drain(&asker, time).await;
        assert_eq!(count_dropped(&node), 0);
        assert_eq!(answers.lock().len(), 1);
    }
}
