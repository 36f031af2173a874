//! Keyed actors on nodes of this process.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings::actors::CallError;
use starlings::keyed::{HostStats, KeyedError, Kind, RebalanceStatus};
use starlings::names::KeyError;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings::{HandOnError, HandedOn, until};
use starlings_fixtures::world::{cluster, sever, start, start_with};
use starlings_fixtures::{DEADLINE, Idle, connect, memory, on_all, simulate};
use starlings_testing::World;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Records the starts and exits of the carts on all nodes, as the key and either `init` or the kind of the exit reason.
#[derive(Debug, Clone, Default)]
struct Log(Arc<Mutex<Vec<(String, String)>>>);

impl Log {
    fn write(&self, key: &str, what: &str) {
        self.0.lock().unwrap().push((key.to_owned(), what.to_owned()));
    }

    fn count(&self, key: &str, what: &str) -> usize {
        self.0.lock().unwrap().iter().filter(|it| it.0.starts_with(key) && it.1 == what).count()
    }

    async fn reaches(&self, key: &str, what: &str, count: usize) {
        until(DEADLINE, async || self.count(key, what) >= count).await.unwrap();
    }

    fn carts(&self) -> Keyed<Cart> {
        let log = self.clone();
        Keyed::by(move |key| (key, log.clone()))
    }
}

#[derive(Debug)]
struct Cart {
    key: String,
    log: Log,
    items: Vec<u64>,
    poll: Option<Reply<u64>>,
}

#[actor(name = "test.cart", spawnable = false)]
impl Cart {
    async fn init(args: (String, Log), cx: &mut Cx<Self>) -> Result<Self> {
        let (key, log) = args;
        log.write(&key, "init");
        match key.as_str() {
            "broken" => return Err(ExitReason::error("no such customer")),
            "slow" => sleep(Duration::from_millis(700)).await,
            _ => {}
        }
        Ok(Self { key, log, items: cx.handed_on().unwrap_or_default(), poll: None })
    }
    #[cast]
    fn put(&mut self, item: u64) {
        self.poll.take().into_iter().for_each(|poll| poll.send(item));
        self.items.push(item);
    }
    #[call]
    fn add(&mut self, item: u64) -> usize {
        self.items.push(item);
        self.items.len()
    }
    #[call]
    fn items(&self) -> Vec<u64> {
        self.items.clone()
    }
    /// Adds an item to another cart, and then to this one.
    #[call]
    async fn share(&mut self, other: String, item: u64, cx: &mut Cx<Self>) -> Result<()> {
        // Without this, the handler would take no virtual time, and a move could never overlap with it.
        sleep(Duration::from_millis(10)).await;
        add(cx.node(), other, item).await?;
        self.items.push(item);
        Ok(())
    }
    /// The next `put` sends the reply.
    #[call]
    fn next_put(&mut self, reply: Reply<u64>) {
        self.poll = Some(reply);
    }
    #[cast]
    async fn dawdle(&mut self, item: u64) {
        sleep(Duration::from_secs(3)).await;
        self.items.push(item);
    }
    #[call]
    fn crash(&self) {
        panic!("a crash requested by the test");
    }
    #[info]
    fn merge(&mut self, other: HandedOn) -> Result<(), HandOnError> {
        self.log.write(&self.key, "merge");
        self.items.extend(other.read::<Vec<u64>>()?);
        Ok(())
    }
    fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        self.log.write(&self.key, reason.kind());
        if !self.items.is_empty() {
            cx.hand_on(&self.items).unwrap();
        }
    }
}

async fn declare(node: &Node, carts: Keyed<Cart>) -> Result<Pid<Supervisor>, SpawnError> {
    Supervisor::one_for_one().child(carts.into_child("carts")).start(node).await
}

/// Declares the kind on all nodes, and waits until the shards are balanced.
async fn share(nodes: &[Node], carts: Keyed<Cart>) -> Vec<Pid<Supervisor>> {
    let mut supervisors = Vec::new();
    for node in nodes {
        supervisors.push(declare(node, carts.clone()).await.unwrap());
    }
    even(nodes).await;
    supervisors
}

async fn even(nodes: &[Node]) {
    let all = |node: &Node| node.kinds().first().is_some_and(|it| it.nodes.len() == nodes.len());
    on_all(nodes, all).await;
    assert!(nodes[0].spread("carts").await.iter().all(|(_, answer)| answer.is_ok()));
    on_all(nodes, |node| *node.kinds()[0].rebalance_status() == RebalanceStatus::Even).await;
}

fn carts(node: &Node) -> Kind<Cart> {
    node.keyed("carts")
}

async fn add(node: &Node, key: impl ToString, item: u64) -> Result<usize, KeyedError> {
    carts(node).via(key.to_string()).call(|cart| cart.add(item)).await
}

async fn items(node: &Node, key: impl ToString) -> Vec<u64> {
    carts(node).via(key.to_string()).call(|cart| cart.items()).await.unwrap()
}

async fn stats(node: &Node) -> HostStats {
    let mut all = node.kind_stats("carts").await.into_iter();
    all.find(|(of, _)| of == node.name()).unwrap().1.unwrap()
}

// promise: keyed.one: A node that a cut link has kept from ever seeing an actor's node starts a second instance, and
// both run until a third node tells the two about each other.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn each_key_has_one_actor_whichever_node_asks() {
    let (nodes, log) =
        (memory::cluster(&MemoryNetwork::default(), ["a", "b", "c", "d"]).await, Log::default());
    share(&nodes[..3], log.carts()).await;
    let mut calls = JoinSet::new();
    for (key, node) in (0..300).flat_map(|key| nodes.clone().map(|node| (key, node))) {
        calls.spawn(async move { add(&node, key, 1).await.unwrap() });
    }
    assert_eq!(calls.join_all().await.iter().sum::<usize>(), 300 * (1 + 2 + 3 + 4));
    assert_eq!(log.count("", "init"), 300);
    let (mut games, mut others) = (BTreeSet::new(), BTreeSet::new());
    for key in 0..30 {
        let node_of =
            async |key| carts(&nodes[3]).via(key).pid().await.unwrap().any().node().clone();
        games.insert(node_of(format!("game/{key}")).await);
        others.insert(node_of(format!("{key}/game")).await);
    }
    assert_eq!((games.len(), others.len()), (1, 3));
    assert_eq!(nodes[3].names().list(), [], "shards must not be visible as names");
}

// promise: keyed.direct: A node asks a key's host for the actor only when it begins to send to that key, when the actor
// has changed, and about once a minute. All other messages go directly to the actor.
#[test]
fn only_the_first_call_to_a_key_asks_its_host() {
    simulate(async |world| {
        let ([a, client], log) = (cluster(&world, ["a", "b"]).await, Log::default());
        let supervisor = declare(&a, log.carts()).await.unwrap();
        let host = supervisor.which_children().await.unwrap().remove(0).pid.unwrap();
        until(DEADLINE, async || {
            client.kinds().iter().any(|it| *it.rebalance_status() == RebalanceStatus::Even)
        })
        .await
        .unwrap();
        for count in 1..=100 {
            assert_eq!(add(&client, "alice", 1).await, Ok(count));
        }
        assert_eq!(a.actor_info(&host).unwrap().handled, 1);
    });
}

/// Method: each of 40 tasks casts numbers to its key, while a node joins and both earlier ones shut down.
// promise: keyed.move: Each sender's casts and awaited calls stay in order. Messages that the old instance has not
// begun to handle go to the new instance. Until the old instance has sent its deferred replies, it still answers calls
// to methods that take no `Reply`. The old instance's timers and tasks are cancelled.
#[test]
fn casts_and_values_are_kept_in_order_over_moves() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = cluster(&world, ["a", "b", "c", "client"]).await;
        share(&nodes[..2], log.carts().shards(64)).await;
        let (stop, mut senders) = (tokio::sync::watch::Sender::new(false), Vec::new());
        for key in 0..40 {
            let (cart, stop) = (carts(&nodes[3]).via(key.to_string()), stop.subscribe());
            senders.push(world.spawn(async move {
                // The senders take turns, so that some casts are in transit in each millisecond.
                sleep(Duration::from_millis(key % 10)).await;
                let (mut ticks, mut sent) = (tokio::time::interval(Duration::from_millis(10)), 0);
                while !*stop.borrow() {
                    ticks.tick().await;
                    cart.cast(|cart| cart.put(sent)).await.unwrap();
                    sent += 1;
                }
                (key, sent)
            }));
        }
        log.reaches("", "init", 40).await;
        declare(&nodes[2], log.carts().shards(64)).await.unwrap();
        even(&nodes[..3]).await;
        tokio::join!(nodes[0].shutdown(), nodes[1].shutdown());
        until(DEADLINE, async || stats(&nodes[2]).await.actors == 40).await.unwrap();
        stop.send_replace(true);
        for sender in senders {
            let (key, sent) = sender.await.unwrap();
            assert_eq!(items(&nodes[3], key).await, (0..sent).collect::<Vec<_>>());
        }
        assert_eq!(log.count("", "merge"), 0);
    });
}

/// Sequence: the shard closes while one of its actors calls another, which replies only after the move.
// promise: keyed.move
#[test]
fn keys_that_call_each_other_move_without_a_loss() {
    simulate(async |world| {
        let (nodes, log) = (cluster(&world, ["a", "b", "c"]).await, Log::default());
        declare(&nodes[0], log.carts().shards(1)).await.unwrap();
        let (alice, mut shared) = (carts(&nodes[2]).via("game/alice"), 0);
        let is_on = async |node: &Node| alice.pid().await.unwrap().any().node() == node.name();
        assert!(is_on(&nodes[0]).await);
        declare(&nodes[1], log.carts().shards(1)).await.unwrap();
        let pid = alice.pid().await.unwrap();
        let calls = async {
            // Call by pid, so that the actor is busy while its shard is closed.
            while let Ok(done) = pid.share("game/board".to_owned(), 1).await {
                done.unwrap();
                shared += 1;
            }
        };
        let leave = async {
            // By then the first call has arrived.
            sleep(Duration::from_millis(5)).await;
            nodes[0].shutdown().await;
        };
        tokio::join!(calls, leave);
        assert!(shared > 0);
        assert_eq!(items(&nodes[2], "game/alice").await.len(), shared);
        assert_eq!(items(&nodes[2], "game/board").await.len(), shared);
        assert!(is_on(&nodes[1]).await && log.count("", "merge") == 0);
    });
}

/// Sequence: the shard moves twice while one of its actors is still busy on the first node.
#[test]
fn a_slow_actor_delays_only_its_own_key() {
    simulate(async |world| {
        let (nodes, log) = (cluster(&world, ["a", "b", "c"]).await, Log::default());
        declare(&nodes[0], log.carts().shards(1)).await.unwrap();
        carts(&nodes[0]).via("busy").cast(|cart| cart.dawdle(7)).await.unwrap();
        let second = declare(&nodes[1], log.carts().shards(1)).await.unwrap();
        on_all(&nodes, |node| !node.kinds().is_empty()).await;
        let meanwhile = async {
            on_all(&nodes[1..], |node| node.kinds()[0].nodes.get(nodes[1].name()) == Some(&1))
                .await;
            assert_eq!(
                (add(&nodes[2], "other", 1).await, log.count("busy", "Shutdown")),
                (Ok(1), 0)
            );
            declare(&nodes[2], log.carts().shards(1)).await.unwrap();
            nodes[1].stop_within(&second, ExitReason::Shutdown, DEADLINE).await;
            assert_eq!(items(&nodes[2], "busy").await, [7]);
        };
        tokio::join!(nodes[0].shutdown(), meanwhile);
        // A cart has deferred replies, so the old instance may have answered the first call.
        assert_eq!(items(&nodes[2], "busy").await, [7]);
        assert_eq!((log.count("busy", "init"), log.count("", "merge")), (2, 0));
    });
}

/// Method: the pauses between each key's casts range from around its lease to around its idle time.
// promise: keyed.idle: No message is lost when a keyed actor is passivated.
#[test]
#[ignore = "slow"]
fn no_cast_is_lost_to_passivation_and_the_next_instance_has_the_value() {
    simulate(async |world| {
        let ([a, client], log) = (cluster(&world, ["a", "b"]).await, Log::default());
        declare(&a, log.carts().idle(Duration::from_secs(1))).await.unwrap();
        let mut senders = Vec::new();
        for key in 0..300 {
            let cart = carts(&client).via(key.to_string());
            senders.push(world.spawn(async move {
                let mut ticks = tokio::time::interval(Duration::from_millis(300 + 5 * key));
                for item in 0..4 {
                    ticks.tick().await;
                    cart.cast(|cart| cart.put(item)).await.unwrap();
                }
            }));
        }
        for sender in senders {
            sender.await.unwrap();
        }
        until(DEADLINE, async || stats(&a).await.actors == 0).await.unwrap();
        assert!(log.count("", "Idle") > 300);
        assert_eq!(stats(&a).await.values, 300);
        for key in 0..300 {
            assert_eq!(items(&client, key).await, [0, 1, 2, 3]);
        }
    });
}

#[test]
fn an_actor_that_owes_a_reply_is_not_idle() {
    simulate(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        declare(&a, log.carts().shards(1).idle(Duration::from_secs(1))).await.unwrap();
        let poll = carts(&a).via("polled").pid().await.unwrap().next_put().timeout(DEADLINE).send();
        for round in 1..=2 {
            add(&a, "other", 1).await.unwrap();
            log.reaches("other", "Idle", round).await;
        }
        carts(&a).via("polled").cast(|cart| cart.put(7)).await.unwrap();
        assert_eq!(poll.await, Ok(7));
        log.reaches("polled", "Idle", 1).await;
    });
}

#[test]
fn an_actor_with_more_work_than_its_time_allows_still_hands_off() {
    simulate(async |world| {
        let ([a, b], log) = (cluster(&world, ["a", "b"]).await, Log::default());
        let carts_of_a_slot = log.carts().shards(1).shutdown(DEADLINE);
        declare(&a, carts_of_a_slot.clone()).await.unwrap();
        for item in 0..10 {
            carts(&a).via("busy").cast(|cart| cart.dawdle(item)).await.unwrap();
        }
        declare(&b, carts_of_a_slot).await.unwrap();
        a.shutdown_within(Duration::from_secs(10)).await;
        let all = carts(&b).get("busy").items().timeout(Duration::from_secs(30));
        assert_eq!(all.await.unwrap(), Vec::from_iter(0..10));
    });
}

/// Sequence: the session with the only other host ends, and is restored only after the actors have exited.
// promise: handoff.kept
#[test]
fn a_node_that_shuts_down_waits_for_a_successor_whose_session_was_reset() {
    simulate(async |world| {
        let log = Log::default();
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let supervisor = declare(&a, log.carts().shards(1)).await.unwrap();
        add(&a, "alice", 1).await.unwrap();
        world.reset(&a, &b);
        on_all(&[a.clone(), b.clone()], |node| node.nodes().is_empty()).await;
        let meanwhile = async {
            a.monitor(&supervisor).await;
            connect(&b, &a).await;
            declare(&b, log.carts().shards(1)).await.unwrap();
        };
        tokio::join!(a.shutdown(), meanwhile);
        assert_eq!(items(&b, "alice").await, [1]);
    });
}

#[test]
fn a_drained_host_hands_off_and_the_kind_may_come_back_with_another_shard_count() {
    simulate(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        for (round, slots) in (1..).zip([16, 64, 5]) {
            let supervisor = declare(&a, log.carts().shards(slots)).await.unwrap();
            until(DEADLINE, async || round == 1 || stats(&a).await.values == 100).await.unwrap();
            for key in 0..100 {
                assert_eq!(add(&a, key, 1).await, Ok(round));
            }
            let host = supervisor.which_children().await.unwrap().remove(0).pid.unwrap();
            assert_eq!(a.drain(&host, DEADLINE).await, ExitReason::Shutdown);
        }
    });
}

/// Adds to a cart when it stops.
struct Front;

#[actor]
impl Front {
    fn init() -> Self {
        Self
    }
    async fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        add(cx.node(), "flushed", 1).await.unwrap();
    }
}

#[test]
fn a_child_that_stops_before_the_host_still_starts_keys() {
    simulate(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        let tree = Supervisor::one_for_one().child(log.carts().into_child("carts"));
        tree.child(spec::<Front>(())).start(&a).await.unwrap();
        a.shutdown().await;
        assert_eq!(log.count("flushed", "Shutdown"), 1);
    });
}

#[test]
fn after_a_crash_casts_of_other_nodes_reach_the_next_instance() {
    World::seeds(1).allow_actor_panics().run(async |world| {
        let ([a, client], log) = (cluster(&world, ["a", "b"]).await, Log::default());
        declare(&a, log.carts()).await.unwrap();
        let cart = carts(&client).via("alice");
        for round in 0..10 {
            cart.cast(|cart| cart.put(round)).await.unwrap();
            let before = cart.pid().await.unwrap();
            let crashed = cart.call(|cart| cart.crash()).await;
            assert!(matches!(
                crashed,
                Err(KeyedError::Call(CallError::Down(ExitReason::Panic(_))))
            ));
            until(Duration::from_secs(20), async || cart.pid().await.unwrap() != before)
                .await
                .unwrap();
        }
        assert_eq!(items(&client, "alice").await, (0..10).collect::<Vec<_>>());
        assert_eq!(stats(&a).await.crashes, 10);
        Ok(())
    });
}

// promise: keyed.keep: A key that was marked with `keep` has a running actor even if no message is sent to it. Its
// actor is started again after a crash or the loss of its node.
#[test]
fn a_kept_key_runs_without_messages_until_it_is_released() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = cluster(&world, ["a", "b", "client"]).await;
        share(&nodes[..2], log.carts().shards(16).idle(Duration::from_secs(1))).await;
        for key in 0..20 {
            carts(&nodes[2]).keep(&format!("kept{key}")).await.unwrap();
        }
        log.reaches("kept", "init", 20).await;
        nodes[2].kill(&carts(&nodes[2]).via("kept0").pid().await.unwrap());
        log.reaches("kept", "init", 21).await;
        add(&nodes[2], "other", 1).await.unwrap();
        log.reaches("other", "Idle", 1).await;
        assert_eq!(log.count("kept", "Idle"), 0);
        sever(&world, &nodes[0], &nodes[1]);
        sever(&world, &nodes[0], &nodes[2]);
        nodes[0].shutdown().await;
        until(DEADLINE, async || stats(&nodes[1]).await.actors == 20).await.unwrap();
        carts(&nodes[2]).release("kept7").await.unwrap();
        log.reaches("kept7", "Idle", 1).await;
        assert_eq!(log.count("kept", "Idle"), 1);
    });
}

// promise: keyed.lost
#[test]
fn the_keys_of_a_node_that_crashes_answer_on_the_others() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        share(&nodes, Log::default().carts().shards(8)).await;
        let [a, b, c] = &nodes;
        let hosts = async || {
            let mut hosts = BTreeSet::new();
            for key in 0..30 {
                add(a, key, 1).await.unwrap();
                let cart = carts(a).via(key.to_string()).pid().await.unwrap();
                hosts.insert(cart.any().node().clone());
            }
            hosts
        };
        assert!(hosts().await.contains(c.name()));

        world.crash(c);
        on_all(&nodes[..2], |node| node.nodes().len() == 1).await;
        assert_eq!(hosts().await, [a.name().clone(), b.name().clone()].into());
    });
}

#[test]
fn the_items_of_both_parts_are_there_after_a_partition() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = cluster(&world, ["a", "b"]).await;
        share(&nodes, log.carts().shards(16)).await;
        sever(&world, &nodes[0], &nodes[1]);
        on_all(&nodes, |node| node.nodes().is_empty() && node.kinds()[0].nodes.len() == 1).await;
        on_all(&nodes, |node| *node.kinds()[0].rebalance_status() == RebalanceStatus::Even).await;
        for key in 0..50 {
            assert_eq!(
                (add(&nodes[0], key, 1).await, add(&nodes[1], key, 2).await),
                (Ok(1), Ok(1))
            );
        }
        world.heal();
        connect(&nodes[0], &nodes[1]).await;
        log.reaches("", "merge", 50).await;
        for key in 0..50 {
            assert_eq!(items(&nodes[0], key).await.iter().sum::<u64>(), 3);
        }
    });
}

#[test]
fn a_host_that_is_killed_takes_its_actors_with_it_and_leaves_their_values() {
    World::seeds(1).allow_actor_panics().run(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        let supervisor = declare(&a, log.carts()).await.unwrap();
        add(&a, "resting", 1).await.unwrap();
        carts(&a).via("resting").call(|cart| cart.crash()).await.unwrap_err();
        let running = a.monitor(&carts(&a).via("running").pid().await.unwrap());
        a.kill(supervisor.which_children().await.unwrap()[0].pid.as_ref().unwrap());
        assert_eq!(running.await.reason, ExitReason::Killed);
        assert_eq!(items(&a, "resting").await, [1]);
        Ok(())
    });
}

#[test]
fn a_node_that_drains_hands_off_before_its_earlier_children_stop() {
    simulate(async |world| {
        let log = Log::default();
        let a = start_with(&world, "a", |builder| builder.drain_within(DEADLINE)).await;
        let pool = spec::<Cart>(("pool".to_owned(), log.clone()));
        let tree = Supervisor::one_for_one().child(pool).child(log.carts().into_child("carts"));
        tree.start(&a).await.unwrap();
        add(&a, "alice", 1).await.unwrap();
        let b = start(&world, "b").await;
        connect(&b, &a).await;
        declare(&b, log.carts()).await.unwrap();
        a.shutdown().await;
        let ends = log.0.lock().unwrap().clone().into_iter().filter(|(_, what)| what == "Shutdown");
        assert_eq!(ends.map(|(key, _)| key).collect::<Vec<_>>(), ["alice", "pool"]);
        assert_eq!(items(&b, "alice").await, [1]);
    });
}

#[test]
fn keys_kinds_and_settings_out_of_bounds_are_refused() {
    simulate(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        let refusals = [
            (log.carts().shards(0).into_child("carts"), "1 to 16384, not 0"),
            (log.carts().shards(16_385).into_child("carts"), "not 16385"),
            (log.carts().idle(Duration::ZERO).into_child("carts"), "`idle` must be at least 1s"),
            (log.carts().into_child("a/b"), "must not contain a slash"),
            (log.carts().into_child("x".repeat(129)), "1 to 128 bytes"),
            (log.carts().into_child("carts"), "already hosts a keyed actor type"),
        ];
        let endless = log.carts().idle(Duration::MAX).shutdown(Duration::MAX);
        declare(&a, endless.start_timeout(Duration::MAX)).await.unwrap();
        for (child, why) in refusals {
            let error = Supervisor::one_for_one().child(child).start(&a).await.unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }
        assert_eq!(add(&a, "", 1).await, Err(KeyError::Empty.into()));
        let too_long = KeyedError::BadKey(KeyError::TooLong { bytes: 4096, bytes_max: 512 });
        assert_eq!(add(&a, "k".repeat(4096), 1).await, Err(too_long.clone()));
        assert_eq!(carts(&a).keep(&"k".repeat(4096)).await, Err(too_long));
        assert_eq!(add(&a, "k".repeat(512), 1).await, Ok(1));
        assert_eq!(a.keyed::<Cart>("").via("k").pid().await, Err(KeyedError::BadKind));
    });
}

/// Method: 20,000 keys with a limit of 1,000 actors; with `STARLINGS_TEST_MANY`, 10 million with a limit of 1,048,576.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn keys_beyond_the_bound_are_refused_and_the_others_served() {
    let is_many = std::env::var_os("STARLINGS_TEST_MANY").is_some();
    let (keys, most) = if is_many { (10_000_000, 1 << 20) } else { (20_000, 1000) };
    let (a, log) = (memory::start(&MemoryNetwork::default(), "a").await, Log::default());
    declare(&a, log.carts().max_actors(most).idle(Duration::MAX)).await.unwrap();
    let mut callers = JoinSet::new();
    for (caller, a) in (0..100).map(|caller| (caller, a.clone())) {
        callers.spawn(async move {
            let mut served = 0;
            for key in (caller..keys).step_by(100) {
                match add(&a, key, 1).await {
                    Ok(_) => served += 1,
                    Err(error) => assert_eq!(error, KeyedError::Full(a.name().clone())),
                }
            }
            served
        });
    }
    assert_eq!(callers.join_all().await.iter().sum::<usize>(), most);
    assert_eq!((stats(&a).await.actors, add(&a, 0, 1).await), (most as u64, Ok(2)));
    assert_eq!(carts(&a).keep("another").await, Err(KeyedError::Full(a.name().clone())));
}

#[test]
fn the_oldest_values_of_idle_keys_go_beyond_their_bound() {
    simulate(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        let carts = log.carts().idle(Duration::from_secs(1));
        declare(&a, carts.max_idle_bytes(20_000)).await.unwrap();
        for keys in [100..200, 200..300] {
            for key in keys {
                add(&a, key, 1).await.unwrap();
            }
            until(DEADLINE, async || stats(&a).await.actors == 0).await.unwrap();
        }
        until(DEADLINE, async || stats(&a).await.value_bytes <= 20_000).await.unwrap();
        let HostStats { values, dropped_values, .. } = stats(&a).await;
        assert_eq!((values, dropped_values), (150, 50));
        for key in 200..300 {
            assert_eq!(items(&a, key).await, [1]);
        }
    });
}

#[test]
fn an_init_that_always_fails_costs_its_key_alone_and_runs_once_a_second() {
    simulate(async |world| {
        let (a, log) = (start(&world, "a").await, Log::default());
        let supervisor =
            declare(&a, log.carts().shards(1).idle(Duration::from_secs(1))).await.unwrap();
        let failed =
            KeyedError::Start(SpawnError::InitFailed(ExitReason::error("no such customer")));
        let (began, mut added) = (tokio::time::Instant::now(), 0);
        // Virtual time passes only while the test waits.
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        while log.count("broken", "init") < 3 {
            ticks.tick().await;
            assert_eq!(add(&a, "broken", 1).await, Err(failed.clone()));
            added += 1;
            assert_eq!(add(&a, "alice", 1).await, Ok(added));
        }
        assert!(began.elapsed() >= Duration::from_secs(2));
        assert_eq!(stats(&a).await.failed_starts, 3);
        assert_eq!(add(&a, "slow", 1).await, Ok(1), "an init may take longer than a lease");
        assert_eq!(supervisor.which_children().await.unwrap()[0].restarts, 0);
    });
}

#[test]
fn a_kind_runs_on_the_nodes_that_declare_it_and_on_no_others() {
    simulate(async |world| {
        let (nodes, log) = (cluster(&world, ["a", "b"]).await, Log::default());
        assert_eq!(add(&nodes[1], "k", 1).await, Err(KeyedError::Unavailable("carts".to_owned())));
        let (added, declared) =
            tokio::join!(add(&nodes[1], "k", 1), declare(&nodes[0], log.carts()));
        assert_eq!(added, Ok(1), "a call waits for a node that is about to declare the kind");
        let a = nodes[0].name().clone();
        on_all(&nodes, |node| node.kinds()[0].nodes == [(a.clone(), 1024)].into()).await;
        let other = nodes[1].keyed::<Idle>("carts").via("k").pid().await;
        assert!(matches!(other, Err(KeyedError::Mismatch(why)) if why.contains("test.cart")));
        nodes[0].stop_within(&declared.unwrap(), ExitReason::Shutdown, DEADLINE).await;
        on_all(&nodes, |node| node.kinds().is_empty()).await;
        declare(&nodes[1], log.carts()).await.unwrap();
        assert_eq!(
            items(&nodes[0], "k").await,
            [1],
            "values wait for a node that declares it later"
        );
    });
}

#[test]
fn nodes_with_different_shard_counts_are_refused_or_one_gives_way() {
    simulate(async |world| {
        let log = Log::default();
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let earlier = declare(&a, log.carts().shards(16)).await.unwrap();
        assert_eq!(add(&b, "k", 1).await, Ok(1));
        let refused = declare(&b, log.carts().shards(8)).await.unwrap_err().to_string();
        let why = "b@h has 8 slots of test.cart, and a@h has 16 slots of test.cart";
        assert!(refused.contains(why), "{refused}");

        let c = start(&world, "c").await;
        let later = declare(&c, log.carts().shards(8)).await.unwrap();
        connect(&c, &a).await;
        until(DEADLINE, async || {
            matches!(a.kinds()[0].rebalance_status(), RebalanceStatus::Mismatch(_))
        })
        .await
        .unwrap();
        assert!(
            matches!(add(&a, "k", 1).await, Err(KeyedError::Mismatch(why)) if why.contains("c@h"))
        );
        // Neither declaration is 5 s old, so either may give way.
        let stays = tokio::select! {
            biased;
            _ = a.monitor(&earlier) => c.name(),
            _ = c.monitor(&later) => a.name(),
        };
        until(DEADLINE, async || a.kinds()[0].nodes.keys().eq([stays])).await.unwrap();
        until(DEADLINE, async || items(&a, "k").await == [1]).await.unwrap();
    });
}
