//! Sessions that outlive their connections, and what an operator sees of them.

use starlings::inspection::{Cell, Query};
use starlings::nodes::Recovery;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{DEADLINE, connect, ms, secs, simulate, simulate_races};
use starlings_testing::World;
use tokio::time::sleep;

/// Remembers the numbers that it receives.
#[derive(Debug)]
struct Recorder(Vec<u32>);

#[actor(name = "sessions.recorder")]
impl Recorder {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn record(&mut self, number: u32) {
        self.0.push(number);
    }

    #[call]
    fn numbers(&self) -> Vec<u32> {
        self.0.clone()
    }
}

/// Never answers, and fails with a long error.
#[derive(Debug)]
struct Feed(Vec<Reply<()>>);

#[actor(name = "sessions.feed")]
impl Feed {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[call]
    fn wait(&mut self, reply: Reply<()>) {
        self.0.push(reply);
    }

    #[cast]
    fn fail(&self, cx: &mut Cx<Self>) {
        cx.stop(long_reason());
    }
}

fn long_reason() -> ExitReason {
    ExitReason::custom("k".repeat(4000), "m".repeat(4000))
}

/// Sequence: the copies of the reason for the monitors, and those for the callers, would each overflow a lane.
#[test]
fn the_exit_of_a_much_watched_actor_ends_no_session() {
    const WATCHERS: usize = 9000;
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |node| node.spawnable::<Feed>()).await;
        let feed = a.on(b.name()).spawn::<Feed>(()).await.unwrap();
        let downs: Vec<_> = (0..WATCHERS).map(|_| a.monitor(&feed)).collect();
        let calls: Vec<_> = (0..WATCHERS).map(|_| feed.wait().timeout(secs(3600)).send()).collect();
        sleep(secs(1)).await;
        feed.fail().unwrap();

        let reason = long_reason();
        for down in downs {
            assert!(down.await.reason == reason);
        }
        for call in calls {
            assert!(call.await == Err(CallError::Down(reason.clone())));
        }
    });
}

/// Sequence: an actor has exited, and one thread still sends its signals while another runs the whole shutdown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_stop_waits_for_the_signals_of_an_exit_in_progress() {
    let builder =
        |name| Node::builder(name).cookie("a cookie for this test only").spawnable::<Feed>();
    let a = builder("a@h").start().await.unwrap();
    let b = builder("b@h").listen("127.0.0.1:0").start().await.unwrap();
    connect(&a, &b).await;
    let feed = b.spawn::<Feed>(()).await.unwrap();
    let remote = a.pid::<Feed>(feed.any());
    let downs: Vec<_> = (0..20_000).map(|_| a.monitor(&remote)).collect();
    // This request follows the monitors.
    a.on(b.name()).spawn::<Feed>(()).await.unwrap();

    remote.fail().unwrap();
    until(DEADLINE, async || b.actor_info(feed.any()).is_none()).await.unwrap();
    b.shutdown().await;
    let reason = long_reason();
    for down in downs {
        assert!(down.await.reason == reason);
    }
}

/// Goal: an observer does not take a shell that is just attaching or leaving for a member, and then miss it for an hour.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_session_of_a_hidden_node_is_never_reported_as_visible() {
    let builder = |name: &str| Node::builder(name).cookie("a cookie for this test only");
    let a = builder("a@h").listen("127.0.0.1:0").start().await.unwrap();
    let member = a.clone();
    let visits = tokio::spawn(async move {
        for number in 0..50 {
            let shell = builder(&format!("shell{number}@h")).hidden().start().await.unwrap();
            shell.connect_to(member.name()).at(member.address().unwrap()).await.unwrap();
            shell.shutdown().await;
        }
    });

    while !visits.is_finished() {
        let sessions = a.report(a.name(), Query::new("sessions")).await.unwrap();
        assert!(sessions.column("is_hidden").all(|cell| *cell == true.into()), "{sessions:?}");
        tokio::task::yield_now().await;
    }
    visits.await.unwrap();
}

/// Injects a fault while casts and a call are in flight, and checks that the program notices nothing.
async fn assert_unnoticed(from: &Node, to: &Node, fault: impl Fn()) {
    let mut events = from.node_events();
    let recorder = from.on(to.name()).spawn::<Recorder>(()).await.unwrap();
    let down = from.monitor(&recorder);

    (0..50).for_each(|number| recorder.record(number).unwrap());
    let inject = async {
        sleep(ms(1)).await;
        fault();
    };
    let (first, ()) = tokio::join!(biased; recorder.numbers().into_future(), inject);
    (50..100).for_each(|number| recorder.record(number).unwrap());

    assert_eq!(first, Ok((0..50).collect()));
    assert_eq!(recorder.numbers().await, Ok((0..100).collect()));
    tokio::select! {
        biased;
        down = down => panic!("{down:?}"),
        event = events.recv() => panic!("{event:?}"),
        () = sleep(secs(10)) => {}
    }
}

async fn session_cell(node: &Node, peer: &Node, column: &str) -> Cell {
    let sessions = node.report(node.name(), Query::new("sessions")).await.unwrap();
    let row = sessions.column("peer").position(|name| *name == peer.name().as_str().into());
    sessions.cell(row.unwrap(), column).unwrap().clone()
}

fn problem_kinds(node: &Node) -> Vec<&'static str> {
    node.problems().iter().map(|problem| problem.kind).collect()
}

async fn with_detours(world: &World) -> [Node; 3] {
    mesh(world, ["a", "b", "c"], |node| node.spawnable::<Recorder>().recovery(Recovery::Detour))
        .await
}

// promise: session.resume
#[test]
fn resets_lose_no_message_fire_no_monitor_and_are_no_problem() {
    simulate_races(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |node| {
            node.spawnable::<Recorder>().recovery(Recovery::Resume)
        })
        .await;
        for (from, to) in [(&a, &b), (&b, &a)] {
            assert_unnoticed(from, to, || world.reset(from, to)).await;
        }

        for (node, peer) in [(&a, &b), (&b, &a)] {
            assert_eq!(session_cell(node, peer, "resumptions").await, Cell::Count(2));
            assert_eq!(problem_kinds(node), [""; 0]);
        }
    });
}

#[test]
fn in_a_world_a_reset_ends_the_session_unless_the_test_asks_for_resuming() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |node| node).await;
        let mut events = a.node_events();
        world.reset(&a, &b);
        let event = events.recv().await;
        assert!(matches!(event, Ok(NodeEvent::Down { .. })), "{event:?}");
    });
}

// promise: session.detour
#[test]
fn a_cut_link_and_its_repair_lose_no_message_and_fire_no_monitor() {
    simulate_races(async |world| {
        let [a, b, c] = with_detours(&world).await;
        assert_unnoticed(&a, &c, || world.partition(&[&a], &[&c])).await;
        assert_eq!(session_cell(&c, &a, "via").await, b.name().as_str().into());

        assert_unnoticed(&c, &a, || world.heal()).await;
        until(DEADLINE, async || session_cell(&a, &c, "via").await == Cell::Empty).await.unwrap();
    });
}

// promise: node.silent
#[test]
fn a_silent_peer_behind_a_detour_is_down_after_four_to_six_seconds() {
    simulate(async |world| {
        let [a, _, c] = with_detours(&world).await;
        assert_unnoticed(&a, &c, || world.partition(&[&a], &[&c])).await;

        world.power_off(&c);
        sleep(secs(4)).await;
        assert!(a.nodes().contains(c.name()));
        sleep(secs(2)).await;
        assert!(!a.nodes().contains(c.name()));
    });
}

#[test]
fn a_detour_becomes_a_problem_when_it_lasts() {
    simulate(async |world| {
        let [a, b, c] = with_detours(&world).await;
        world.partition(&[&a], &[&c]);
        sleep(secs(25)).await;
        assert_eq!(problem_kinds(&a), [""; 0]);

        sleep(secs(15)).await;
        for node in [&a, &c] {
            assert_eq!(problem_kinds(node), ["LongDetour"]);
            assert!(node.problems()[0].why.ends_with(b.name().as_str()));
        }
        assert_eq!(problem_kinds(&b), [""; 0]);
    });
}
