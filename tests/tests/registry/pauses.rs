//! Which instance of a singleton remains after a pause or a partition, and what a node does until it has caught up.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::actors::HandOnError;
use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{Fallible, simulate};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Tick;

/// Also changes by itself, through a timer, a task and casts to itself.
struct Tally {
    sum: u32,
    ticks: u32,
}

#[actor(name = "pauses.tally")]
impl Tally {
    fn init(is_restless: bool, cx: &mut Cx<Self>) -> Self {
        if is_restless {
            cx.send_every(SECOND, || Tick);
            tally(cx.node()).count_tick().unwrap();
            let own = cx.pid();
            cx.task(async move { own.add(0).await });
        }
        Self { sum: 0, ticks: 0 }
    }

    #[info]
    fn tick(&mut self, _: Tick, cx: &mut Cx<Self>) {
        cx.pid().count_tick().unwrap();
    }

    #[cast]
    fn count_tick(&mut self) {
        self.ticks += 1;
    }

    #[call]
    fn add(&mut self, points: u32) -> u32 {
        self.sum += points;
        self.sum
    }

    #[call]
    fn sum(&self) -> u32 {
        self.sum
    }
}

fn tally(node: &Node) -> Ref<Tally> {
    node.names().get("tally")
}

/// Starts the nodes. The first one owns the singleton.
async fn hosts(world: &World, len: usize, is_restless: bool) -> Vec<Node> {
    let start = async move |builder: NodeBuilder| -> Fallible<Node> {
        let node = builder.start().await?;
        node.ready().await;
        let child = spec::<Tally>(is_restless).cluster_name("tally");
        Supervisor::one_for_one().child(child).start(&node).await?;
        Ok(node)
    };
    let mut nodes = world.start_all(["a"], start).await.unwrap();
    nodes.extend(world.start_all(&["b", "c", "d", "e"][..len - 1], start).await.unwrap());
    sleep(30 * SECOND).await;
    nodes
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Absence {
    Pause,
    Partition,
}

impl Absence {
    /// Separates the first node from the others, until those have a successor.
    async fn begin(self, world: &World, nodes: &[Node]) {
        match self {
            Self::Pause => world.pause(&nodes[0]),
            Self::Partition => world.partition(&[&nodes[0]], &Vec::from_iter(&nodes[1..])),
        }
        sleep(12 * SECOND).await;
    }

    async fn end(self, world: &World, nodes: &[Node]) {
        match self {
            Self::Pause => world.resume(&nodes[0]),
            Self::Partition => world.heal(),
        }
        sleep(15 * SECOND).await;
    }
}

/// Adds to the original before the fault, and to its successor during it. Then checks which of them has the name.
fn expect_winner(len: usize, absence: Absence, points: [u32; 2], does_original_win: bool) {
    simulate(async |world| {
        let nodes = hosts(&world, len, false).await;
        let original = tally(&nodes[1]).pid().await.unwrap();
        let add = async |points| {
            if points > 0 {
                tally(&nodes[1]).add(points).await.unwrap();
            }
            assert_eq!(tally(&nodes[1]).sum().await, Ok(points));
        };

        add(points[0]).await;
        absence.begin(&world, &nodes).await;
        add(points[1]).await;
        absence.end(&world, &nodes).await;

        for node in &nodes {
            let is_original = node.names().whereis("tally").as_ref() == Some(original.any());
            assert_eq!(is_original, does_original_win, "{len} nodes, {absence:?}, {points:?}");
        }
    });
}

// promise: name.winner
#[test]
fn the_only_instance_that_has_changed_wins_and_otherwise_the_original() {
    for absence in [Absence::Pause, Absence::Partition] {
        expect_winner(3, absence, [7, 0], true);
        expect_winner(2, absence, [0, 5], false);
        expect_winner(3, absence, [0, 0], true);
    }
}

// promise: name.winner
#[test]
fn of_two_changed_instances_the_paused_one_loses_then_the_smaller_side_and_then_the_younger() {
    expect_winner(2, Absence::Pause, [7, 5], false);
    expect_winner(3, Absence::Partition, [7, 5], false);
    expect_winner(2, Absence::Partition, [7, 5], true);
}

struct Heir(u32);

#[actor(name = "pauses.heir")]
impl Heir {
    fn init(cx: &mut Cx<Self>) -> Result<Self, HandOnError> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    fn add(&mut self, points: u32) {
        self.0 += points;
    }

    #[call]
    fn sum(&self) -> u32 {
        self.0
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        let _ = cx.hand_on(&self.0);
    }
}

/// Sequence: a deployment moves the state. It is then only read, while a standby that is cut off handles one write.
// promise: name.winner
#[test]
fn an_original_that_has_inherited_its_state_counts_as_changed() {
    simulate(async |world| {
        let heir = |node: &Node| node.names().get::<Heir>("heir");
        let mut nodes = mesh(&world, ["a", "b", "c", "d"], |builder| builder).await.to_vec();
        for node in &nodes {
            let child = spec::<Heir>(()).cluster_name("heir");
            Supervisor::one_for_one().child(child).start(node).await.unwrap();
            sleep(SECOND).await;
        }
        heir(&nodes[0]).add(1000).await.unwrap();
        nodes.remove(0).shutdown().await;
        sleep(60 * SECOND).await;

        let owner = heir(&nodes[0]).pid().await.unwrap();
        nodes.sort_by_key(|node| node.name() == owner.any().node());
        Absence::Partition.begin(&world, &nodes).await;
        heir(&nodes[0]).add(1).await.unwrap();
        Absence::Partition.end(&world, &nodes).await;
        assert_eq!(heir(&nodes[0]).sum().await, Ok(1000));
    });
}

// promise: name.winner
#[test]
fn the_timers_of_a_successor_and_its_casts_to_itself_are_no_changes() {
    simulate(async |world| {
        let nodes = hosts(&world, 2, true).await;
        tally(&nodes[1]).add(7).await.unwrap();
        Absence::Pause.begin(&world, &nodes).await;
        assert_eq!(tally(&nodes[1]).sum().await, Ok(0));
        Absence::Pause.end(&world, &nodes).await;
        assert_eq!(tally(&nodes[1]).sum().await, Ok(7));
    });
}

#[test]
fn an_unused_successor_loses_although_its_node_has_restarted_and_never_saw_the_fault() {
    simulate(async |world| {
        let mut nodes = hosts(&world, 2, true).await;
        tally(&nodes[1]).add(7).await.unwrap();
        Absence::Pause.begin(&world, &nodes).await;
        nodes[1].shutdown().await;
        nodes[1] = world.restart(&nodes[1]).await.unwrap();
        sleep(10 * SECOND).await;
        Absence::Pause.end(&world, &nodes).await;
        assert_eq!(tally(&nodes[1]).sum().await, Ok(7));
    });
}

#[test]
fn a_step_of_the_survivors_clock_is_no_pause_in_a_conflict() {
    simulate(async |world| {
        let nodes = hosts(&world, 2, false).await;
        tally(&nodes[1]).add(7).await.unwrap();
        world.set_clock(&nodes[1], world.now() + 3600 * SECOND);
        Absence::Pause.begin(&world, &nodes).await;
        tally(&nodes[1]).add(100).await.unwrap();
        Absence::Pause.end(&world, &nodes).await;
        assert_eq!(tally(&nodes[1]).sum().await, Ok(100));
    });
}

#[test]
fn one_silent_peer_of_two_holds_up_an_owner_only_briefly() {
    simulate(async |world| {
        let nodes = hosts(&world, 3, false).await;
        world.pause(&nodes[2]);
        world.set_clock(&nodes[0], world.now() + 3600 * SECOND);
        let began = Instant::now();
        assert_eq!(tally(&nodes[1]).add(1).await, Ok(1));
        assert!(began.elapsed() < SECOND);
    });
}

// promise: node.paused
#[test]
fn a_thawed_owner_does_not_answer_from_its_old_state() {
    simulate(async |world| {
        let nodes = hosts(&world, 3, false).await;
        tally(&nodes[1]).add(1).await.unwrap();
        Absence::Pause.begin(&world, &nodes).await;
        tally(&nodes[1]).add(100).await.unwrap();

        let own = tally(&nodes[0]);
        let waiting = world.spawn(world.on(&nodes[0], async move { own.add(1).await }));
        world.resume(&nodes[0]);
        assert_eq!(waiting.await.unwrap(), Some(Ok(101)));
    });
}

#[test]
fn a_step_of_the_wall_clock_costs_a_round_trip_and_hides_no_pause() {
    simulate(async |world| {
        let nodes = hosts(&world, 3, false).await;
        let hour = 3600 * SECOND;
        for (sum, time) in [(1, world.now() + hour), (2, world.now() - hour)] {
            world.set_clock(&nodes[0], time);
            let began = Instant::now();
            assert_eq!(tally(&nodes[1]).add(1).await, Ok(sum));
            assert!(began.elapsed() < SECOND / 10);
            sleep(3 * SECOND).await;
        }

        Absence::Pause.begin(&world, &nodes).await;
        tally(&nodes[1]).add(100).await.unwrap();
        world.set_clock(&nodes[0], world.now() - 2 * hour);
        let own = tally(&nodes[0]);
        let waiting = world.spawn(world.on(&nodes[0], async move { own.add(1).await }));
        world.resume(&nodes[0]);
        assert_eq!(waiting.await.unwrap(), Some(Ok(101)));
    });
}

/// Sequence: the first standby stood still while the owner was killed, so the second one took over. On waking, the first saw the
/// death before the successor's claim, and started a second instance.
#[test]
fn a_standby_that_has_stood_still_does_not_hurry_after_a_death() {
    simulate(async |world| {
        let nodes = hosts(&world, 3, false).await;
        let next = nodes[0].names().standbys().remove(0).next;
        let node_of = |pid: &AnyPid| nodes.iter().find(|node| node.name() == pid.node()).unwrap();
        let (first, second) = (node_of(&next[0]), node_of(&next[1]));

        // The claim is still on its way when the first standby wakes.
        world.delay(first, second, SECOND / 2..=SECOND / 2);
        world.pause(first);
        world.kill(&nodes[0]);
        sleep(2 * SECOND + SECOND / 5).await;
        let successor = tally(second).pid().await.unwrap();
        world.resume(first);

        sleep(SECOND / 5).await;
        assert_eq!(first.names().whereis("tally").filter(AnyPid::is_local), None);
        sleep(5 * SECOND).await;
        assert_eq!(first.names().whereis("tally").as_ref(), Some(successor.any()));
    });
}

/// Sequence: the session between two standbys ended just before the owner was killed, so each took itself for the only one.
#[test]
fn standbys_that_have_just_lost_each_other_do_not_hurry_after_a_death() {
    simulate(async |world| {
        let nodes = hosts(&world, 3, false).await;
        world.reset(&nodes[1], &nodes[2]);
        world.kill(&nodes[0]);

        let owns = |node: &Node| node.names().whereis("tally").is_some_and(|pid| pid.is_local());
        for _ in 0..300 {
            assert!(!(owns(&nodes[1]) && owns(&nodes[2])));
            sleep(SECOND / 200).await;
        }
        assert!(owns(&nodes[1]) || owns(&nodes[2]));
    });
}
