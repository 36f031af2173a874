//! `Ref`s to process groups and to pids, actors that stop with their last `Ref`, and calls that are sent or forwarded.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings::NodeBuilder;
use starlings::actors::{DeadLetterReason, Items};
use starlings::groups::Pick;
use starlings::prelude::*;
use starlings::supervision::Backoff;
use starlings_fixtures::world::{cluster, fix_delay, plain, simulate};
use starlings_fixtures::{Counter, DEADLINE, alone, ms, on_all, secs, supervise};
use tokio::time::{Instant, sleep, timeout};

const GROUP: &str = "workers";

type Log = Arc<Mutex<Vec<u32>>>;

struct Worker {
    log: Log,
    parked: Vec<Reply<()>>,
    streams: Vec<Items<u32>>,
}

#[actor(name = "pools.worker", spawnable = false, capacity = 16)]
impl Worker {
    fn init(log: Log) -> Self {
        Self { log, parked: Vec::new(), streams: Vec::new() }
    }

    #[cast]
    async fn note(&self, number: u32) {
        sleep(ms(1)).await;
        self.log.lock().push(number);
    }

    #[call]
    fn record(&self, number: u32, cx: &mut Cx<Self>) -> AnyPid {
        self.log.lock().push(number);
        cx.pid().into()
    }

    #[cast]
    async fn stall(&self, seconds: u64) {
        sleep(secs(seconds)).await;
    }

    #[call]
    fn park(&mut self, reply: Reply<()>) {
        self.parked.push(reply);
    }

    #[call]
    fn release(&mut self) {
        self.parked.clear();
    }

    #[call]
    fn given_up(&self) -> Vec<bool> {
        self.parked.iter().map(Reply::is_given_up).collect()
    }

    #[call(stream)]
    fn subscribe(&mut self, out: Items<u32>) {
        self.streams.push(out);
    }

    #[call]
    fn record_at(&self, to: Ref<Self>, reply: Reply<AnyPid>) {
        reply.forward(to.record(0));
    }

    #[call]
    fn park_at(&self, to: Ref<Self>, reply: Reply<()>) {
        reply.forward(to.park());
    }
}

/// Starts a member, and waits until the sender's node sees it.
async fn join(node: &Node, sender: &Node, log: &Log) -> Pid<Worker> {
    let pid = node.spawn::<Worker>(log.clone()).group(GROUP).await.unwrap();
    let is_seen = |node: &Node| node.groups().snapshot(GROUP).contains(pid.any());
    on_all(std::slice::from_ref(sender), is_seen).await;
    pid
}

fn pool(node: &Node, pick: Pick<'_>) -> Ref<Worker> {
    node.groups().get(GROUP, pick)
}

async fn assert_each_once(log: &Log, count: u32) {
    sleep(secs(1)).await;
    let mut handled = log.lock().clone();
    handled.sort_unstable();
    assert_eq!(handled, Vec::from_iter(0..count));
}

#[test]
fn a_pool_loses_nothing_when_a_member_drains_and_a_node_stops() {
    simulate(async |world| {
        let startup = async |builder: NodeBuilder| plain(builder.drain_within(secs(5))).await;
        let [a, b, c] = world.start(["a", "b", "c"], startup).await.unwrap();
        fix_delay(&world, ms(3));
        let log = Log::default();
        join(&a, &a, &log).await;
        let drained = join(&b, &a, &log).await;
        join(&c, &a, &log).await;

        let pool = pool(&a, Pick::RoundRobin);
        let sending = async {
            for number in 0..200 {
                pool.waiting().note(number).await.unwrap();
                sleep(ms(1)).await;
            }
        };
        let stopping = async {
            sleep(ms(20)).await;
            b.drain(&drained, DEADLINE).await;
            c.shutdown_within(secs(10)).await;
        };
        tokio::join!(sending, stopping);
        assert_each_once(&log, 200).await;
    });
}

#[tokio::test(start_paused = true)]
async fn a_stuck_member_holds_up_only_its_own_mailbox() {
    let (node, log) = (alone().await, Log::default());
    join(&node, &node, &log).await.stall(60).unwrap();
    join(&node, &node, &log).await;

    let pool = pool(&node, Pick::RoundRobin);
    for number in 0..400 {
        pool.waiting().note(number).await.unwrap();
    }
    sleep(secs(1)).await;
    for number in 400..404 {
        pool.record(number).await.unwrap();
    }
    assert!(log.lock().len() >= 404 - 16);

    sleep(secs(60)).await;
    assert_each_once(&log, 404).await;
}

#[test]
fn a_call_is_repeated_only_if_it_was_not_begun() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let log = Log::default();
        let (near, far) = (join(&a, &a, &log).await, join(&b, &a, &log).await);
        let pool = pool(&a, Pick::Nearest);

        let begun = pool.park().send();
        near.stall(60).unwrap();
        let queued = pool.record(0).send();
        sleep(ms(1)).await;
        a.kill(&near);
        assert_eq!(begun.await.unwrap_err().kind(), "Down");
        assert_eq!(queued.await.as_ref(), Ok(far.any()));

        let lost = pool.park().send();
        join(&a, &a, &log).await;
        world.kill(&b);
        assert_eq!(lost.await.unwrap_err().kind(), "NoConnection");
        pool.record(1).await.unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn least_busy_counts_open_calls_and_streams() {
    let (node, log) = (alone().await, Log::default());
    for _ in 0..3 {
        join(&node, &node, &log).await;
    }
    let pool = pool(&node, Pick::LeastBusy);
    let count_picked = async || {
        let mut picked = std::collections::BTreeSet::new();
        for _ in 0..6 {
            picked.insert(pool.record(0).await.unwrap().serial());
        }
        picked.len()
    };

    let call = pool.park().send();
    let stream = pool.subscribe().await.unwrap();
    assert_eq!(count_picked().await, 1);
    drop(stream);
    assert_eq!(count_picked().await, 2);

    // The member still owes the reply.
    call.await.unwrap_err();
    assert_eq!(count_picked().await, 2);
    for (_, released) in node.groups().call_all::<Worker, _>(GROUP, |member| member.release()).await
    {
        released.unwrap();
    }
    assert_eq!(count_picked().await, 3);
}

#[tokio::test(start_paused = true)]
async fn least_busy_avoids_members_that_other_senders_keep_busy() {
    for members_len in [8, 200] {
        let (node, log) = (alone().await, Log::default());
        let mut stuck = Vec::new();
        for number in 0..members_len {
            let member = join(&node, &node, &log).await;
            if number < members_len / 2 {
                member.stall(60).unwrap();
                stuck.push(member.any().clone());
            }
        }

        let pool = pool(&node, Pick::LeastBusy);
        for _ in 0..400 {
            assert!(!stuck.contains(&pool.record(0).await.unwrap()));
        }
    }
}

#[test]
fn least_busy_shares_a_burst_of_casts_between_local_and_remote_members() {
    for (local_len, remote_len) in [(6, 2), (60, 20)] {
        simulate(async |world| {
            let [a, b] = cluster(&world, ["a", "b"]).await;
            let (local_log, remote_log) = (Log::default(), Log::default());
            for _ in 0..local_len {
                join(&a, &a, &local_log).await;
            }
            for _ in 0..remote_len {
                join(&b, &a, &remote_log).await;
            }

            let pool = pool(&a, Pick::LeastBusy);
            for _ in 0..4 * (local_len + remote_len) {
                pool.note(0).unwrap();
            }
            sleep(secs(1)).await;
            assert_eq!(local_log.lock().len(), 4 * local_len);
            assert_eq!(remote_log.lock().len(), 4 * remote_len);
        });
    }
}

#[test]
fn least_busy_casts_past_the_only_remote_member_while_it_owes_a_reply() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (local_log, remote_log) = (Log::default(), Log::default());
        join(&b, &a, &remote_log).await;
        let pool = pool(&a, Pick::LeastBusy);
        let _parked = pool.park().timeout(DEADLINE).send();
        join(&a, &a, &local_log).await;

        for number in 0..10 {
            pool.note(number).unwrap();
            sleep(ms(10)).await;
        }
        assert_eq!(local_log.lock().len(), 10);
    });
}

#[test]
fn a_pool_whose_members_all_hang_fails_each_call_by_its_deadline() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let log = Log::default();
        for node in [&a, &b] {
            join(node, &a, &log).await.stall(3600).unwrap();
        }

        let pool = pool(&a, Pick::LeastBusy);
        let began = Instant::now();
        let calls: Vec<_> = (0..200).map(|_| pool.record(0).timeout(secs(2)).send()).collect();
        for call in calls {
            let kind = call.await.unwrap_err().kind();
            assert!(matches!(kind, "Timeout" | "Overloaded"), "{kind}");
        }
        assert!(began.elapsed() < secs(3));

        let free = join(&a, &a, &log).await;
        assert_eq!(pool.record(1).await.as_ref(), Ok(free.any()));
        assert_eq!(*log.lock(), [1]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_large_pool_finds_its_only_member_with_room() {
    let (node, log) = (alone().await, Log::default());
    for _ in 0..200 {
        let member = join(&node, &node, &log).await;
        member.stall(60).unwrap();
        sleep(ms(1)).await;
        while member.stall(0).is_ok() {}
    }
    let free = join(&node, &node, &log).await;

    for pick in [Pick::Random, Pick::RoundRobin, Pick::Nearest, Pick::LeastBusy] {
        assert_eq!(pool(&node, pick).record(0).await.as_ref(), Ok(free.any()));
    }
}

#[tokio::test(start_paused = true)]
async fn messages_wait_for_a_member_and_errors_name_their_cause() {
    let (node, log) = (alone().await, Log::default());
    let pool = pool(&node, Pick::Random);
    let mut letters = node.dead_letters();
    pool.note(9).unwrap();
    let error = pool.record(9).await.unwrap_err();
    assert!(error.is_retry_safe() && error.to_string().contains("process group workers"));
    assert_eq!(letters.recv().await.unwrap().reason, DeadLetterReason::NoOwner);

    pool.note(0).unwrap();
    let call = pool.record(1).send();
    sleep(secs(5)).await;
    let member = join(&node, &node, &log).await;
    call.await.unwrap();
    assert_each_once(&log, 2).await;

    let by_pid: Ref<Counter> = Ref::to(node.pid::<Counter>(member.any()));
    for wrong in [node.groups().get(GROUP, Pick::Random), by_pid] {
        assert_eq!(wrong.get().await.unwrap_err().kind(), "Mismatch");
        assert!(wrong.add(1).unwrap_err().to_string().contains("pools.worker"));
    }
    let unnamed = node.groups().get::<Worker>("", Pick::Random);
    assert_eq!(unnamed.record(0).await.unwrap_err().kind(), "BadAddress");
}

#[test]
fn casts_wait_for_as_long_as_another_node_supervises_a_member() {
    simulate(async |world| {
        let [a, _b, c] = cluster(&world, ["a", "b", "c"]).await;
        let log = Log::default();
        let slow = Backoff::new(secs(150), secs(150));
        let child = spec::<Worker>(log.clone()).id("member").group(GROUP).backoff(slow);
        let supervisor = Supervisor::one_for_one().child(child).start(&c).await.unwrap();
        let pool = pool(&a, Pick::Random);
        let mut letters = a.dead_letters();

        c.kill(&pool.record(0).await.unwrap());
        sleep(secs(1)).await;
        pool.note(1).unwrap();
        sleep(secs(65)).await;
        assert!(a.groups().snapshot(GROUP).is_empty());
        pool.record(2).timeout(secs(300)).await.unwrap();
        assert_each_once(&log, 3).await;

        supervisor.terminate_child("member".into()).await.unwrap().unwrap();
        pool.note(3).unwrap();
        let letter = timeout(secs(31), letters.recv()).await.unwrap().unwrap();
        assert_eq!(letter.reason, DeadLetterReason::NoOwner);
    });
}

#[test]
fn a_draining_sender_waits_for_the_restart_of_a_member_on_another_node() {
    simulate(async |world| {
        let startup = async |builder: NodeBuilder| plain(builder.drain_within(secs(20))).await;
        let [a, b] = world.start(["a", "b"], startup).await.unwrap();
        let log = Log::default();
        let slow = Backoff::new(secs(10), secs(10));
        supervise(&b, spec::<Worker>(log.clone()).group(GROUP).backoff(slow)).await;
        let pool = pool(&a, Pick::Random);

        b.kill(&pool.record(0).await.unwrap());
        sleep(secs(1)).await;
        pool.note(1).unwrap();
        a.groups().get::<Worker>("unsupervised", Pick::Random).note(9).unwrap();

        let began = Instant::now();
        a.shutdown().await;
        assert!(began.elapsed() < secs(15));
        assert_each_once(&log, 2).await;
    });
}

#[test]
fn refs_to_pids_and_groups_work_on_the_node_that_receives_them() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let log = Log::default();
        join(&a, &b, &log).await;
        let front = a.pid::<Worker>(join(&b, &a, &log).await.any());

        for key in ["", "ada", "a/b", "é"] {
            let member = a.groups().pick_as::<Worker>(GROUP, Pick::ByKey(key)).unwrap();
            for to in [pool(&a, Pick::ByKey(key)), Ref::to(member.clone())] {
                assert_eq!(front.record_at(to).await.as_ref(), Ok(member.any()));
            }
        }

        let fixed: Ref<Worker> = Ref::to(front.clone());
        a.drain(&front, DEADLINE).await;
        assert_eq!(fixed.record(0).await, Err(CallError::NoProc.into()));
        assert_eq!(fixed.pid().await, Ok(front));
    });
}

#[test]
fn sent_calls_keep_their_place_while_they_wait_for_an_instance() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let log = Log::default();
        let worker = a.names().get::<Worker>("late");
        for number in [0, 2, 4] {
            drop(worker.record(number).send());
            worker.note(number + 1).unwrap();
        }

        supervise(&b, spec::<Worker>(log.clone()).cluster_name("late")).await;
        worker.record(6).await.unwrap();
        assert_eq!(*log.lock(), Vec::from_iter(0..7));
    });
}

#[test]
fn a_sent_call_is_repeated_only_if_no_message_of_its_sender_has_followed_it() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let log = Log::default();
        supervise(&b, spec::<Worker>(log.clone()).cluster_name("only")).await;

        for node in [&a, &b] {
            let worker = node.names().get::<Worker>("only");
            let first = worker.record(0).await.unwrap();
            worker.stall(60).unwrap();
            let followed = worker.record(1).send();
            worker.note(2).unwrap();
            let latest = worker.record(3).send();
            let of_another_sender = worker.clone();
            node.task(async move { of_another_sender.stall(0).unwrap() });

            sleep(secs(1)).await;
            b.kill(&first);
            assert_eq!(followed.await, Err(CallError::NoProc.into()));
            assert_ne!(latest.await.unwrap(), first);
            assert_eq!(std::mem::take(&mut *log.lock()), [0, 2, 3]);
        }
    });
}

#[test]
fn a_forwarded_call_inherits_the_deadline_and_the_cancellation() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let front = a.spawn::<Worker>(Log::default()).await.unwrap();
        for node in [&a, &b] {
            let pid = node.spawn::<Worker>(Log::default()).await.unwrap();
            let back: Ref<Worker> = Ref::to(a.pid::<Worker>(pid.any()));
            let call = front.park_at(back.clone()).timeout(secs(60));
            timeout(secs(11), call).await.unwrap_err();
            sleep(ms(100)).await;
            assert_eq!(back.given_up().await.unwrap(), [true]);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn an_actor_finishes_its_messages_and_stops_with_its_last_ref() {
    let (node, log) = (alone().await, Log::default());
    let worker = node.spawn::<Worker>(log.clone()).stop_on_drop().await.unwrap();
    let down = node.monitor(&worker.pid().await.unwrap());
    let clone = worker.bind(&node);
    drop(worker);

    let began = Instant::now();
    clone.stall(60).unwrap();
    clone.note(0).unwrap();
    let unsent = clone.record(1).timeout(secs(90));
    drop(clone);
    unsent.await.unwrap();
    assert_eq!(down.await.reason, ExitReason::Shutdown);
    assert!(began.elapsed() < secs(61));
    assert_each_once(&log, 2).await;

    let linked = node.spawn::<Worker>(log).linked().stop_on_drop().await;
    assert!(matches!(linked, Err(SpawnError::BadArguments(_))));
}
