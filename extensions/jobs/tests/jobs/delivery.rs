//! The order in which reminders arrive, what counts against them, and periodic reminders.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::prelude::*;
use starlings_jobs::{JobInfo, JobState, QueueHandle};
use starlings_runtime::internal::services::NodeForServices;
use starlings_testing::World;
use tokio::time::sleep;

use crate::common::{
    DAY, FEW_VOTERS, Log, Task, VOTERS, eventually, most_at_once, simulate, tables_of,
};

/// The number of reminders that one actor has in the test of a long line.
const LINE_LEN: u32 = if cfg!(starlings_long) { 5000 } else { 60 };

/// Makes `init` fail while it is set.
#[derive(Clone, Default)]
struct Outage(Arc<AtomicBool>);

/// Logs each reminder under its name, which is a number, and performs its task.
struct Agenda;

#[actor(name = "test.agenda", capacity = 50)]
impl Agenda {
    fn init(cx: &mut Cx<Self>) -> Result<Self, String> {
        let is_out = cx.node().extension(Outage::default).0.load(Ordering::SeqCst);
        if is_out { Err("the device is offline".into()) } else { Ok(Self) }
    }

    /// Sets reminders that are due a microsecond apart, the last one first. A single failure kills them.
    #[call]
    async fn set(
        &self,
        labels: Vec<u32>,
        delay: Duration,
        task: Task,
        cx: &mut Cx<Self>,
    ) -> Vec<JobId> {
        let origin = UNIX_EPOCH + cx.node().unix_time() + delay;
        let mut ids = Vec::new();
        for label in labels.into_iter().rev() {
            let due = origin + Duration::from_micros(label.into());
            let count = if matches!(task, Task::Fail(_)) { 20 } else { 1 };
            ids.push(cx.remind(&label.to_string(), due, &task).max_failures(count).await.unwrap());
        }
        ids.reverse();
        ids
    }

    #[call]
    async fn repeat(&self, period: Duration, task: Task, cx: &mut Cx<Self>) -> Option<JobId> {
        cx.remind_every("0", period, period, &task).max_failures(1).await.ok()
    }

    #[call]
    async fn repeat_within(&self, period: Duration, limit: Duration, cx: &mut Cx<Self>) {
        cx.remind_every("0", period, period, &Task::Sleep(2 * limit)).timeout(limit).await.unwrap();
    }

    #[cast]
    async fn work(&self, time: Duration) {
        sleep(time).await;
    }

    #[call]
    async fn due(&self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), String> {
        let _running = Log::begin(cx.node(), reminder.name().parse().unwrap(), 0);
        match reminder.read().unwrap() {
            Task::Sleep(time) => sleep(time).await,
            Task::Fail(_) => return Err("no".into()),
            Task::Panic => panic!("a panic that the test asked for"),
            Task::Succeed => {}
        }
        Ok(())
    }
}

/// Treats the `Reply` of a reminder as the reminder's name says.
struct Vandal;

#[actor(name = "test.vandal")]
impl Vandal {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn set(&self, name: String, delay: Duration, cx: &mut Cx<Self>) -> JobId {
        cx.remind(&name, delay, &()).max_failures(3).await.unwrap()
    }

    #[call]
    fn due(&self, reminder: Reminder, reply: Reply<()>, cx: &mut Cx<Self>) {
        match reminder.name() {
            "custom" => cx.stop(ExitReason::custom("Invalid", "bad order")),
            "killed" => cx.stop(ExitReason::Killed),
            "shutdown" => cx.stop(ExitReason::Shutdown),
            "forward" => reply.fail(CallError::NoConnection("gone@test".parse().unwrap())),
            "dropped" => drop(reply),
            _ => reply.send(()),
        }
    }
}

#[derive(Clone)]
struct Shop {
    world: World,
    log: Log,
    outage: Outage,
    timeout: Option<Duration>,
    voters: &'static [&'static str],
}

impl Shop {
    async fn start(world: &World, timeout: Option<Duration>) -> Fallible<Self> {
        Self::on(world, &VOTERS, timeout).await
    }

    async fn on(
        world: &World,
        voters: &'static [&str],
        timeout: Option<Duration>,
    ) -> Fallible<Self> {
        let shop = Self {
            world: world.clone(),
            log: Log::default(),
            outage: Outage::default(),
            timeout,
            voters,
        };
        shop.start_nodes().await.map(|()| shop)
    }

    async fn start_nodes(&self) -> Fallible {
        let Self { log, outage, timeout, voters, .. } = self.clone();
        let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
            let node = builder.tables(tables_of(voters)).start().await?;
            node.ready().await;
            node.tables().ready().await?;
            log.install(&node);
            node.extension(|| outage.clone());
            let reminders = Reminders::new().slots(4).deliver(move |agenda: Ref<Agenda>, it| {
                let call = agenda.due(it);
                if let Some(time) = timeout { call.timeout(time) } else { call }
            });
            let reminders = reminders.deliver(|vandal: Ref<Vandal>, it| vandal.due(it));
            let agendas = Keyed::<Agenda>::by(|_| ()).idle(secs(2)).into_child("agendas");
            Supervisor::one_for_one()
                .child(reminders.into_child())
                .child(agendas)
                .child(Keyed::<Vandal>::by(|_| ()).into_child("vandals"))
                .start(&node)
                .await?;
            Ok(node)
        };
        self.world.start_all(voters, startup).await.map(drop)
    }

    async fn crash_all_for(&self, time: Duration) -> Fallible {
        for node in self.world.nodes() {
            self.world.crash(&node);
        }
        sleep(time).await;
        self.start_nodes().await
    }

    fn agenda(&self, key: &str) -> Ref<Agenda> {
        self.world.nodes()[0].keyed("agendas").get(key)
    }

    fn queue(&self) -> QueueHandle {
        self.world.nodes()[0].queue(Reminders::QUEUE)
    }

    async fn status(&self, id: JobId) -> JobInfo {
        self.queue().status(id).await.unwrap().unwrap()
    }

    /// When the handler has run.
    fn seconds_since(&self, origin: SystemTime) -> Vec<u64> {
        let runs = self.log.runs();
        runs.iter().map(|it| it.wall_clock.duration_since(origin).unwrap().as_secs()).collect()
    }

    fn set_outage(&self, is_out: bool) {
        self.outage.0.store(is_out, Ordering::SeqCst);
    }
}

// promise: reminder.order: An actor gets its reminders one at a time, by due time, and occupies one slot. A reminder
// whose handler has failed does not hold up later ones.
#[test]
#[ignore = "slow"]
fn a_long_line_of_slow_reminders_arrives_once_in_order_and_holds_up_no_other_actor() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        let labels = Vec::from_iter(0..LINE_LEN);
        let (delay, task) = (secs((LINE_LEN / 20).into()), Task::Sleep(secs(1) / 4));
        shop.agenda("slow").set(labels.clone(), delay, task).timeout(delay).await?;
        until(delay + secs(60), async || !shop.log.labels().is_empty()).await?;
        shop.log.until(LINE_LEN as usize / 20).await;
        shop.agenda("other").set(vec![LINE_LEN], secs(0), Task::Succeed).await?;
        until(secs(3), async || shop.log.labels().contains(&LINE_LEN)).await?;
        until(secs((LINE_LEN / 2).into()), async || shop.log.labels().len() > labels.len()).await?;
        sleep(secs(30)).await;
        assert_eq!(
            Vec::from_iter(shop.log.labels().into_iter().filter(|it| *it < LINE_LEN)),
            labels
        );
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_reminder_waits_in_a_mailbox_for_longer_than_a_job_may_run_unless_its_call_has_a_timeout() {
    for timeout in [None, Some(secs(5))] {
        simulate(async |world| {
            let shop = Shop::on(&world, FEW_VOTERS, timeout).await?;
            let ids = shop.agenda("x").set(vec![1], secs(1), Task::Succeed).await?;
            let time = if timeout.is_some() { secs(10) } else { secs(920) };
            shop.agenda("x").work(time)?;
            sleep(time + secs(1)).await;
            let state = shop.queue().status(ids[0]).await?.map(|it| it.state);
            let expected =
                if timeout.is_some() { (vec![], Some(JobState::Dead)) } else { (vec![1], None) };
            assert_eq!((shop.log.labels(), state), expected);
            Ok(())
        });
    }
}

/// Sequence: the first reminder is postponed, the others wait behind it, and the dispatcher that knows their order is lost.
// promise: reminder.order
// promise: reminder.failure
#[test]
#[ignore = "slow"]
fn the_order_outlasts_a_failing_init_and_a_crash_of_all_nodes() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        let ids = shop.agenda("x").set(Vec::from_iter(0..20), secs(20), Task::Succeed).await?;
        shop.set_outage(true);
        sleep(secs(50)).await;
        assert!(shop.status(ids[0]).await.error.unwrap().contains("the device is offline"));
        shop.crash_all_for(secs(5)).await?;
        sleep(secs(15)).await;
        assert!(shop.queue().cancel(ids[0]).await?);
        shop.set_outage(false);
        until(secs(45), async || shop.log.labels().len() == 19).await?;
        assert_eq!(shop.log.labels(), Vec::from_iter(1..20));
        Ok(())
    });
}

// promise: reminder.order
#[test]
#[ignore = "slow"]
fn a_reminder_that_a_crash_has_interrupted_still_comes_before_the_next() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        shop.agenda("x").set(vec![1, 2], secs(1), Task::Sleep(secs(5))).await?;
        shop.log.until(1).await;
        shop.crash_all_for(secs(1)).await?;
        shop.log.until(3).await;
        assert_eq!(shop.log.labels(), [1, 1, 2]);
        Ok(())
    });
}

/// A handler that aborts its process causes this sequence.
// promise: reminder.failure: A failing `init`, a move or a lost node postpones a reminder, and is not its failure. The
// loss of its worker is a failure from the second time in a row.
#[test]
#[ignore = "slow"]
fn only_the_repeated_loss_of_its_worker_counts_against_a_reminder() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        let ids = shop.agenda("x").set(vec![1], secs(1), Task::Sleep(secs(5))).await?;
        for count in 1..=2 {
            shop.log.until(count).await;
            shop.crash_all_for(secs(1)).await?;
        }
        until(secs(30), async || shop.status(ids[0]).await.state == JobState::Dead).await?;
        assert_eq!(shop.log.labels(), [1, 1]);
        Ok(())
    });
}

// promise: reminder.order
#[test]
fn a_reminder_whose_handler_fails_or_panics_does_not_hold_up_later_ones() {
    simulate(async |world| {
        let shop = Shop::on(&world, FEW_VOTERS, None).await?;
        let failing = shop.agenda("x").set(vec![1], secs(1), Task::Fail(0)).await?;
        let panicking = shop.agenda("x").set(vec![2], secs(1), Task::Panic).await?;
        shop.agenda("x").set(vec![3], secs(1), Task::Succeed).await?;
        sleep(secs(12)).await;
        assert_eq!(shop.log.labels()[..3], [1, 2, 3]);
        assert_eq!(shop.status(failing[0]).await.failures, 4);
        assert_eq!(shop.status(panicking[0]).await.state, JobState::Dead);
        Ok(())
    });
}

// promise: reminder.cancel: A reminder that is cancelled or replaced before its delivery begins does not arrive.
#[test]
fn a_reminder_that_waits_for_its_turn_can_be_cancelled_replaced_and_paused() {
    simulate(async |world| {
        let shop = Shop::on(&world, FEW_VOTERS, None).await?;
        let ids = shop.agenda("x").set(vec![1, 2, 3, 4], secs(1), Task::Sleep(secs(4))).await?;
        shop.log.until(1).await;
        sleep(secs(1)).await;
        assert!(shop.queue().cancel(ids[1]).await?);
        shop.queue().pause().await?;
        shop.agenda("x").set(vec![3], secs(1), Task::Succeed).await?;
        sleep(secs(25)).await;
        assert_eq!(shop.log.labels(), [1]);
        shop.queue().resume().await?;
        sleep(secs(6)).await;
        assert_eq!(shop.log.labels(), [1, 4, 3]);
        assert_eq!(most_at_once(&shop.log.runs()), 1);
        Ok(())
    });
}

// promise: reminder.periodic: A periodic reminder never becomes dead, and its missed occurrences are merged into one.
#[test]
#[ignore = "slow"]
fn a_periodic_reminder_keeps_its_times_and_its_id_and_merges_missed_occurrences() {
    simulate(async |world| {
        let shop = Shop::on(&world, FEW_VOTERS, None).await?;
        assert_eq!(shop.agenda("x").repeat(secs(0), Task::Succeed).await?, None);
        let origin = world.now();
        let id = shop.agenda("x").repeat(secs(20), Task::Sleep(secs(3))).await?.unwrap();
        sleep(secs(50)).await;
        shop.crash_all_for(secs(192)).await?;
        sleep((origin + secs(290)).duration_since(world.now())?).await;
        let times = shop.seconds_since(origin);
        assert!(matches!(times[..], [20, 40, 242..257, 260, 280]), "{times:?}");
        assert_eq!(shop.status(id).await.error, None);
        assert!(shop.queue().cancel(id).await?);
        sleep(secs(20)).await;
        assert_eq!(shop.log.runs().len(), 5);
        Ok(())
    });
}

// promise: reminder.periodic
#[test]
#[ignore = "slow"]
fn a_periodic_reminder_whose_handler_always_fails_comes_at_each_occurrence() {
    simulate(async |world| {
        let shop = Shop::on(&world, FEW_VOTERS, None).await?;
        let origin = world.now();
        let id = shop.agenda("x").repeat(secs(10), Task::Fail(0)).await?.unwrap();
        sleep(secs(45)).await;
        let times = shop.seconds_since(origin);
        assert!((1..=4).all(|it| times.contains(&(10 * it))) && times.len() <= 16, "{times:?}");
        assert_eq!(shop.status(id).await.error.as_deref(), Some("no"));
        Ok(())
    });
}

/// Each actor gets several reminders, so that some come from its own node and some from another.
// promise: reminder.order
#[test]
#[ignore = "slow"]
fn a_reminder_takes_its_turn_in_a_mailbox_that_senders_keep_full() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        let (by_pid, by_ref) = (shop.agenda("pid"), shop.agenda("ref"));
        by_pid.set(vec![1, 2, 3], secs(3), Task::Succeed).await?;
        by_ref.set(vec![4, 5, 6], secs(3), Task::Succeed).await?;
        let work = || AgendaMessage::Work { time: secs(1) / 20 };
        for node in world.nodes() {
            let pid = by_pid.bind(&node).pid().await?;
            let by_ref = by_ref.bind(&node);
            // The pause keeps a sender from filling its session before it hears that the mailbox is full.
            let pause = || sleep(secs(1) / 25);
            world.spawn(async move {
                while pid.cast_wait(work()).await.is_ok() {
                    pause().await;
                }
            });
            world.spawn(async move {
                while by_ref.cast_wait(work()).await.is_ok() {
                    pause().await;
                }
            });
        }
        // A delivery from another node waits behind all that the senders have in flight, and chance decides how many do.
        eventually(secs(600), async || shop.log.labels().len() == 6).await?;
        Ok(())
    });
}

// promise: reminder.order
// promise: reminder.failure
#[test]
#[ignore = "slow"]
fn a_handler_that_never_replies_holds_up_no_later_reminder_and_fails_unless_it_was_shut_down() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        let mut cases = Vec::new();
        for name in ["custom", "killed", "shutdown", "forward", "dropped"] {
            // With several keys, some calls are local and some are not.
            for key in 0..3 {
                let vandal =
                    world.nodes()[0].keyed::<Vandal>("vandals").get(format!("{name}{key}"));
                let first = vandal.set(name.into(), secs(1)).await?;
                cases.push((name, first, vandal.set("later".into(), secs(2)).await?));
            }
        }
        sleep(secs(30)).await;
        for (name, first, later) in cases {
            let JobInfo { state, failures, error, .. } = shop.status(first).await;
            let expected = if name == "shutdown" { (false, 0) } else { (true, 3) };
            assert_eq!((state == JobState::Dead, failures), expected, "{name}: {error:?}");
            assert!(shop.queue().status(later).await?.is_none(), "{name}");
        }
        Ok(())
    });
}

/// Sequence: the reminders have had many attempts, and a node is killed while its worker delivers some of them.
#[test]
#[ignore = "very slow"]
fn a_kill_delays_periodic_reminders_neither_by_a_lease_nor_by_their_earlier_attempts() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        let mut ids = Vec::new();
        for key in 0..9 {
            let agenda = shop.agenda(&key.to_string());
            ids.extend(agenda.repeat(secs(1), Task::Sleep(secs(9) / 10)).await?);
        }
        sleep(secs(17) / 2).await;
        let mut counts = Vec::new();
        for id in &ids {
            counts.push(shop.status(*id).await.attempts);
        }
        world.kill(&world.nodes()[2]);
        sleep(secs(12)).await;
        for (id, before) in ids.into_iter().zip(counts) {
            let JobInfo { attempts, error, .. } = shop.status(id).await;
            assert!(attempts >= before + 3 && error.is_none(), "{before}, {attempts}: {error:?}");
        }
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn more_hung_handlers_than_slots_do_not_stop_the_reminders_of_other_actors() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        for key in 0..14 {
            shop.agenda(&key.to_string()).set(vec![1, 2], secs(2), Task::Sleep(DAY)).await?;
        }
        shop.agenda("healthy").set(vec![3], secs(4), Task::Succeed).await?;
        until(secs(20), async || shop.log.labels().contains(&3)).await?;
        sleep(secs(15)).await;
        assert_eq!(shop.log.labels().len(), 15);
        Ok(())
    });
}

// promise: reminder.periodic
#[test]
#[ignore = "slow"]
fn a_periodic_reminder_whose_attempts_time_out_keeps_its_period() {
    simulate(async |world| {
        let shop = Shop::on(&world, FEW_VOTERS, None).await?;
        let origin = world.now();
        shop.agenda("x").repeat_within(secs(10), secs(1) / 10).await?;
        sleep(secs(55)).await;
        let times = shop.seconds_since(origin);
        assert!((1..=5).all(|it| times.contains(&(10 * it))), "{times:?}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_woken_reminder_does_not_wait_behind_the_later_reminders_of_other_actors() {
    simulate(async |world| {
        let shop = Shop::start(&world, None).await?;
        shop.agenda("x").set(vec![1, 2], secs(1), Task::Sleep(secs(5))).await?;
        for key in 0..30 {
            shop.agenda(&key.to_string()).set(vec![3], secs(2), Task::Sleep(secs(8))).await?;
        }
        let runs = shop.log.until(14).await;
        assert!(runs[..14].iter().any(|it| it.label == 2), "{:?}", shop.log.labels());
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_failing_init_is_retried_ever_more_rarely_but_within_two_minutes() {
    simulate(async |world| {
        let shop = Shop::on(&world, FEW_VOTERS, None).await?;
        let ids = shop.agenda("x").set(vec![1], secs(20), Task::Succeed).await?;
        shop.set_outage(true);
        sleep(secs(320)).await;
        let JobInfo { attempts, failures, .. } = shop.status(ids[0]).await;
        assert!(attempts <= 13 && failures == 0, "{attempts} attempts, {failures} failures");
        shop.set_outage(false);
        eventually(secs(122), async || shop.log.labels() == [1]).await?;
        Ok(())
    });
}
