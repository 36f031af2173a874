//! Reminders of keyed actors and singletons.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use starlings_testing::World;
use tokio::time::sleep;

use super::common::{Log, VOTERS, simulate, tables};

/// The number of reminders in the test of many. `STARLINGS_REMINDERS` overrides it.
const MANY: u32 = if cfg!(starlings_long) { 100_000 } else { 300 };

/// Logs each reminder under the label that it was set with.
struct Alarm {
    failures_left: u32,
}

#[actor(name = "test.alarm")]
impl Alarm {
    fn init() -> Self {
        Self { failures_left: 0 }
    }

    #[call]
    async fn set(
        &self,
        name: String,
        delay: Duration,
        label: u32,
        cx: &mut Cx<Self>,
    ) -> Result<(), String> {
        cx.remind(&name, delay, &label).await.map(drop).map_err(|error| error.to_string())
    }

    #[call]
    async fn set_and_abort(&self, cx: &mut Cx<Self>) -> bool {
        let _ = cx.saved::<u32>().await;
        let reminder = cx.remind("aborted", secs(1), &0_u32);
        let setting = cx.transaction(|tx| {
            tx.enqueue(&reminder)?;
            Err::<(), _>(TableError::Aborted("no".into()))
        });
        setting.await.is_ok()
    }

    #[call]
    async fn cancel(&self, name: String, cx: &mut Cx<Self>) -> bool {
        cx.cancel_reminder(&name).await.unwrap()
    }

    #[call]
    fn fail(&mut self, count: u32) {
        self.failures_left = count;
    }

    #[call]
    async fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), String> {
        let label: u32 = reminder.read().unwrap();
        assert!(std::time::UNIX_EPOCH + cx.node().platform().wall_clock() >= reminder.due());
        Log::begin(cx.node(), label, 0);
        match reminder.name() {
            "again" if label > 1 => drop(cx.remind("again", secs(1), &(label - 1)).await.unwrap()),
            "again" => assert!(cx.cancel_reminder("again").await.unwrap()),
            _ => {}
        }
        let Some(left) = self.failures_left.checked_sub(1) else { return Ok(()) };
        self.failures_left = left;
        Err("not yet".into())
    }
}

fn reminders(slots: usize) -> ChildSpec {
    Reminders::new().deliver(|alarm: Ref<Alarm>, it| alarm.due(it)).slots(slots).into_child()
}

async fn start(world: &World, log: &Log, has_actors: bool) -> Fallible<[Node; 3]> {
    let log = log.clone();
    let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
        let node = builder.tables(tables()).start().await?;
        node.ready().await;
        log.install(&node);
        let mut supervisor =
            Supervisor::one_for_one().child(reminders(if has_actors { 256 } else { 2 }));
        if has_actors {
            let keyed = Keyed::<Alarm>::by(|_| ()).idle(secs(2)).into_child("alarms");
            supervisor = supervisor.child(keyed).child(spec::<Alarm>(()).cluster_name("alarm"));
        }
        supervisor.start(&node).await?;
        node.tables().ready().await?;
        Ok(node)
    };
    world.start(VOTERS, startup).await
}

// promise: reminder.once
#[test]
#[ignore = "slow"]
fn reminders_outlast_a_crash_of_all_nodes_and_begin_in_order_once_they_are_due() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = start(&world, &log, true).await?;
        let (alarm, began) = (nodes[0].keyed::<Alarm>("alarms").get("alarm"), world.now());
        for delay in [30, 5, 6] {
            alarm.set(delay.to_string(), secs(delay.into()), delay).await??;
        }
        nodes.iter().for_each(|node| world.crash(node));
        start(&world, &log, true).await?;
        for run in log.until(3).await {
            assert!(run.wall_clock >= began + secs(run.label.into()), "{run:?}");
        }
        assert_eq!(log.labels(), [5, 6, 30]);
        Ok(())
    });
}

/// See dapr/dapr#6837 and dapr/dapr#1969.
// promise: reminder.once
#[test]
#[ignore = "slow"]
fn a_reminder_can_be_replaced_cancelled_and_set_again_by_its_own_handler() {
    simulate(async |world| {
        let log = Log::default();
        let [node, ..] = start(&world, &log, true).await?;
        for alarm in [node.keyed::<Alarm>("alarms").get("alarm"), node.names().get("alarm")] {
            alarm.set("first".into(), secs(5), 10).await??;
            alarm.set("first".into(), secs(20), 11).await??;
            alarm.set("second".into(), secs(5), 12).await??;
            alarm.set("again".into(), secs(1), 3).await??;
            assert!(alarm.cancel("second".into()).await? && !alarm.cancel("none".into()).await?);
            assert!(!alarm.set_and_abort().await?);
            sleep(secs(10)).await;
        }
        sleep(secs(30)).await;
        assert_eq!(log.labels(), [3, 2, 1, 3, 2, 1, 11, 11]);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_reminder_that_its_failing_handler_has_replaced_does_not_outlive_a_cancellation() {
    simulate(async |world| {
        let log = Log::default();
        let [node, ..] = start(&world, &log, true).await?;
        let alarm = node.names().get::<Alarm>("alarm");
        alarm.fail(99).await?;
        alarm.set("again".into(), secs(1), 1000).await??;
        log.until(5).await;
        sleep(secs(1) / 2).await;
        assert!(alarm.cancel("again".into()).await?);
        sleep(secs(60)).await;
        assert_eq!(log.labels(), [1000, 999, 998, 997, 996]);
        Ok(())
    });
}

// promise: reminder.once
#[test]
fn a_failed_handler_gets_the_reminder_again() {
    simulate(async |world| {
        let log = Log::default();
        let [node, ..] = start(&world, &log, true).await?;
        let alarm = node.names().get::<Alarm>("alarm");
        alarm.fail(2).await?;
        alarm.set("first".into(), secs(1), 7).await??;
        sleep(secs(30)).await;
        assert_eq!(log.labels(), [7, 7, 7]);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_reminder_without_a_host_waits_without_failures_and_delays_no_other() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = start(&world, &log, true).await?;
        for key in 0..20 {
            let alarm = nodes[0].keyed::<Alarm>("alarms").get(key.to_string());
            alarm.set("first".into(), secs(9), 1).await??;
        }
        nodes[0].names().get::<Alarm>("alarm").set("first".into(), secs(30), 2).await??;
        for node in nodes {
            world.kill(&node);
        }
        let [node, ..] = start(&world, &log, false).await?;
        Supervisor::one_for_one()
            .child(spec::<Alarm>(()).cluster_name("alarm"))
            .start(&node)
            .await?;
        until(secs(32), async || log.labels() == [2]).await?;
        sleep(secs(90)).await;
        let keyed = Keyed::<Alarm>::by(|_| ()).into_child("alarms");
        Supervisor::one_for_one().child(keyed).start(&node).await?;
        // After failures, the delay would have grown to a minute.
        until(secs(20), async || log.runs().len() == 21).await?;
        Ok(())
    });
}

/// A third of the reminders falls due after their actors were passivated, a third during a rolling restart, and a third while
/// all nodes are down. See dotnet/orleans#4989 and dotnet/orleans#8867.
// promise: reminder.once: This holds even after passivation, a move, or a restart of all nodes with files.
#[test]
#[ignore = "slow"]
fn many_reminders_survive_passivation_a_rolling_restart_and_a_kill_of_all_nodes() {
    let count = std::env::var("STARLINGS_REMINDERS").map_or(MANY, |it| it.parse().unwrap());
    simulate(async |world| {
        let log = Log::default();
        let nodes = start(&world, &log, true).await?;
        let origin = world.elapsed() + secs(20);
        let client = move |first: u32, node: Node, world: World| async move {
            for label in (first..count).step_by(200) {
                let due = origin + secs(u64::from(label % 3 * 40 + label % 20));
                let alarm = node.keyed::<Alarm>("alarms").get(label.to_string());
                alarm.set("it".into(), due - world.elapsed(), label).await.unwrap().unwrap();
            }
        };
        let spawn =
            |first| world.spawn(client(first, nodes[first as usize % 3].clone(), world.clone()));
        for setting in (0..200).map(spawn).collect::<Vec<_>>() {
            setting.await?;
        }
        sleep(origin + secs(40) - world.elapsed()).await;
        for node in nodes {
            node.shutdown_within(secs(20)).await;
            world.restart(&node).await?.tables().all_voters_ready().await?;
            sleep(secs(3)).await;
        }
        sleep((origin + secs(85)).saturating_sub(world.elapsed())).await;
        for node in world.nodes() {
            world.crash(&node);
        }
        sleep(secs(30)).await;
        start(&world, &log, true).await?;
        while BTreeSet::from_iter(log.labels()).len() < count as usize {
            assert!(world.elapsed() < origin + secs(300), "only {} runs", log.runs().len());
            sleep(secs(5)).await;
        }
        let start = world.now() - world.elapsed() + origin;
        for run in log.runs() {
            assert!(run.wall_clock >= start + secs(u64::from(run.label % 3 * 40 + run.label % 20)));
        }
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn a_reminder_needs_a_declaration_a_lasting_name_and_a_valid_name() -> Fallible {
    let node =
        Node::builder("shop@localhost").tables(TablesConfig::alone().in_memory()).start().await?;
    Supervisor::one_for_one().child(spec::<Alarm>(()).cluster_name("alarm")).start(&node).await?;
    let singleton = node.names().get::<Alarm>("alarm");
    let refusal = singleton.set("it".into(), secs(1), 1).await?;
    assert_eq!(refusal, Err(JobError::NotDeclared.to_string()));

    Supervisor::one_for_one().child(reminders(1)).start(&node).await?;
    let refusal = node.spawn::<Alarm>(()).await?.set("it".into(), secs(1), 1).await?;
    assert_eq!(refusal, Err(JobError::Anonymous.to_string()));
    assert!(singleton.set(String::new(), secs(1), 1).await?.unwrap_err().contains("invalid name"));
    let since_1970 = node.unix_time() + secs(1);
    assert!(singleton.set("it".into(), since_1970, 1).await?.unwrap_err().contains("50 years"));
    Ok(())
}
