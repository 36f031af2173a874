//! Failover: which supervisor starts a child after its node, or the owner of its cluster name, is gone.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use starlings::names::{NameConflict, OnConflict};
use starlings::prelude::*;
use starlings::supervision::ChildSpec;
use starlings::{Pick, until};
use starlings_fixtures::world::{cluster, sever, start, start_with};
use starlings_fixtures::{DEADLINE, connect, on_all, simulate};
use starlings_registry::internal::builder::candidates;

/// The events of the leaders on all nodes, and the number of upcoming starts that must fail.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<(Vec<&'static str>, usize)>>);

impl Log {
    fn write(&self, what: &'static str) {
        self.0.lock().unwrap().0.push(what);
    }

    fn count(&self, what: &str) -> usize {
        self.0.lock().unwrap().0.iter().filter(|it| **it == what).count()
    }

    fn leader(&self) -> ChildSpec {
        spec::<Leader>(self.clone()).id("leader").cluster_name("leader")
    }
}

struct Leader(Log);

#[actor]
impl Leader {
    fn init(log: Log) -> Result<Self> {
        log.write("init");
        if let fails @ 1.. = &mut log.0.lock().unwrap().1 {
            *fails -= 1;
            return Err(ExitReason::error("no database"));
        }
        Ok(Self(log))
    }
    #[info]
    fn lost(&mut self, _conflict: NameConflict) {
        self.0.write("notified");
    }
    fn terminate(&mut self, _reason: &ExitReason) {
        self.0.write("terminate");
    }
}

async fn supervise(node: &Node, child: ChildSpec) -> Pid<Supervisor> {
    Supervisor::one_for_one().child(child).start(node).await.unwrap()
}

/// Gives each node a supervisor with the leader as its child. The leader runs on the first node.
async fn lead(nodes: &[Node], log: &Log) -> Vec<Pid<Supervisor>> {
    let mut supervisors = Vec::new();
    for node in nodes {
        supervisors.push(supervise(node, log.leader()).await);
        successor(nodes, None).await;
    }
    on_all(nodes, |node| candidates(node, "leader").len() == nodes.len()).await;
    supervisors
}

/// Waits until all nodes agree on a leader other than `before`.
async fn successor(nodes: &[Node], before: Option<&AnyPid>) -> AnyPid {
    let (owner, agreed) = (|node: &Node| node.names().whereis("leader"), OnceLock::new());
    let is_agreed = async || {
        let found = owner(&nodes[0]).filter(|pid| Some(pid) != before);
        let found = found.filter(|pid| nodes.iter().all(|node| owner(node).as_ref() == Some(pid)));
        found.is_some_and(|pid| agreed.set(pid).is_ok())
    };
    until(DEADLINE, is_agreed).await.unwrap();
    agreed.into_inner().unwrap()
}

fn times(usual: usize, many: usize) -> usize {
    if std::env::var_os("STARLINGS_TEST_MANY").is_some() { many } else { usual }
}

/// Method: the leader's node shuts down, every fifth time behind a partition, and a new node joins.
// promise: supervisor.successor: The next standby tries only if the first one fails, or has not begun to start within 2
// s.
#[test]
fn each_failover_with_five_standbys_runs_one_init() {
    simulate(async |world| {
        let log = Log::default();
        let mut nodes = Vec::from(cluster(&world, ["a", "b", "c", "d", "e", "f"]).await);
        lead(&nodes, &log).await;
        for failover in 1..=times(5, 100) {
            let leader = successor(&nodes, None).await;
            let gone = nodes.extract_if(.., |node| node.name() == leader.node()).next().unwrap();
            if failover % 5 == 0 {
                nodes.iter().for_each(|node| sever(&world, node, &gone));
            }
            gone.shutdown().await;
            let new = start(&world, &format!("n{failover}")).await;
            successor(&nodes, Some(&leader)).await;
            for other in &nodes {
                connect(&new, other).await;
            }
            supervise(&new, log.leader()).await;
            nodes.push(new);
            on_all(&nodes, |node| candidates(node, "leader").len() == 6).await;
            assert_eq!(log.count("init"), 1 + failover);
        }
        assert_eq!(nodes[0].groups().list(), [""; 0], "candidates must not be visible as groups");
    });
}

#[test]
fn a_killed_leader_is_replaced_at_once_unless_it_had_just_taken_over() {
    simulate(async |world| {
        let log = Log::default();
        let mut nodes = Vec::from(cluster(&world, ["a", "b", "c", "d"]).await);
        lead(&nodes, &log).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        for expected_ms in [0..50, 1000..1050] {
            let leader = successor(&nodes, None).await;
            let gone = nodes.extract_if(.., |node| node.name() == leader.node()).next().unwrap();
            let killed_at = world.elapsed();
            world.kill(&gone);
            successor(&nodes, Some(&leader)).await;
            let took = world.elapsed() - killed_at;
            assert!(expected_ms.contains(&took.as_millis()), "{took:?}");
        }
        assert_eq!(log.count("init"), 3);
    });
}

#[test]
fn a_leader_that_crashes_is_restarted_in_its_place_until_its_supervisor_gives_up() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = cluster(&world, ["a", "b", "c", "d"]).await;
        let backoff = starlings::Backoff::new(DEADLINE / 200, DEADLINE / 200);
        let first = Supervisor::one_for_one().intensity(3, DEADLINE);
        first.child(log.leader().backoff(backoff)).start(&nodes[0]).await.unwrap();
        let mut leader = successor(&nodes, None).await;
        for node in &nodes[1..] {
            supervise(node, log.leader()).await;
        }
        on_all(&nodes, |node| candidates(node, "leader").len() == 4).await;
        for crash in 1..=4 {
            nodes[0].kill(&leader);
            leader = successor(&nodes, Some(&leader)).await;
            until(DEADLINE, async || log.count("init") > crash).await.unwrap();
            assert_eq!(
                (leader.node() == nodes[0].name(), log.count("init")),
                (crash < 4, 1 + crash)
            );
        }
    });
}

#[test]
fn the_next_in_rank_starts_when_a_start_fails() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = cluster(&world, ["a", "b", "c", "d", "e"]).await;
        let supervisors = lead(&nodes, &log).await;
        log.0.lock().unwrap().1 = 2;
        supervisors[0].terminate_child("leader".to_owned()).await.unwrap().unwrap();
        let standings = |node: &Node| {
            let mut all: Vec<_> = candidates(node, "leader").into_iter().map(|it| it.1).collect();
            all.sort_unstable();
            all
        };
        // Two candidates are `Unfit` (10) after a failed start, one is `Ready` (20), and one is the `Holder` (30).
        on_all(&nodes, |node| standings(node) == [10, 10, 20, 30]).await;
        assert_eq!(log.count("init"), 4);
    });
}

/// Sequence: a standby repeatedly loses and regains its session with the owner. Then it loses the session for good,
/// starts its child, and learns of the owner through a third node.
#[test]
fn a_standby_takes_no_lost_connection_for_an_exit() {
    simulate(async |world| {
        let log = Log::default();
        let nodes = cluster(&world, ["a", "b", "third"]).await;
        let supervisors = lead(&nodes[..2], &log).await;
        for _ in 0..10 {
            world.reset(&nodes[0], &nodes[1]);
            on_all(&nodes[..2], |node| node.nodes().len() == 1).await;
            connect(&nodes[1], &nodes[0]).await;
        }
        assert_eq!(log.count("init"), 1);
        sever(&world, &nodes[0], &nodes[1]);
        until(DEADLINE, async || log.count("terminate") == 1).await.unwrap();
        let winner = successor(&nodes, None).await;
        let loser = &supervisors[usize::from(winner.node() == nodes[0].name())];
        tokio::time::sleep(DEADLINE).await;
        assert_eq!(loser.which_children().await.unwrap()[0].pid, None);
        assert_eq!(log.count("init"), 2);
    });
}

// promise: name.loser
#[test]
fn a_loser_runs_terminate_or_is_notified_as_its_spec_says() {
    let tree = |log: &Log| {
        let inner = Supervisor::one_for_one().child(spec::<Leader>(log.clone()));
        inner.into_child("tree").cluster_name("leader")
    };
    let notified = |log: &Log| log.leader().on_conflict(OnConflict::Notify);
    let children: [fn(&Log) -> ChildSpec; 3] = [Log::leader, tree, notified];
    for (child, expected) in children.into_iter().zip([[1, 0], [1, 0], [0, 1]]) {
        simulate(async |world| {
            let log = Log::default();
            let (a, b) = (start(&world, "a").await, start(&world, "b").await);
            supervise(&a, child(&log)).await;
            supervise(&b, child(&log)).await;
            connect(&a, &b).await;
            let counts = || ["terminate", "notified"].map(|what| log.count(what));
            until(DEADLINE, async || counts() == expected).await.unwrap();
        });
    }
}

#[test]
fn a_holder_whose_restart_fails_gives_way() {
    simulate(async |world| {
        let (broken, log) = (Log::default(), Log::default());
        let nodes = cluster(&world, ["a", "b"]).await;
        let holder = supervise(&nodes[0], broken.leader()).await;
        let leader = successor(&nodes, None).await;
        supervise(&nodes[1], log.leader()).await;
        on_all(&nodes, |node| candidates(node, "leader").len() == 2).await;
        broken.0.lock().unwrap().1 = usize::MAX;
        nodes[0].kill(&leader);
        until(DEADLINE, async || log.count("init") == 1).await.unwrap();
        assert_eq!((broken.count("init"), nodes[0].is_alive(holder.any())), (2, true));
    });
}

/// Sequence: each node runs both children until the nodes connect.
#[test]
fn a_child_behind_a_standby_is_no_candidate_for_its_own_name() {
    simulate(async |world| {
        let log = Log::default();
        let mut nodes = vec![start(&world, "a").await, start(&world, "b").await];
        for node in &nodes {
            let second = log.leader().id("second").cluster_name("second");
            Supervisor::rest_for_one().child(log.leader()).child(second).start(node).await.unwrap();
        }
        connect(&nodes[0], &nodes[1]).await;
        on_all(&nodes, |node| {
            ["leader", "second"].map(|name| candidates(node, name).len()) == [2, 1]
        })
        .await;
        let leader = successor(&nodes, None).await;
        nodes.remove(usize::from(leader.node() == nodes[1].name())).shutdown().await;
        on_all(&nodes, |node| node.names().whereis("second").is_some_and(|pid| pid.is_local()))
            .await;
    });
}

struct Clerk;

#[actor(name = "failover.clerk")]
impl Clerk {
    fn init() -> Self {
        Self
    }

    /// Replies with the order from a task, after the delay `takes`.
    #[call]
    fn serve(&self, order: u64, takes: Duration, reply: Reply<u64>, cx: &mut Cx<Self>) {
        cx.task(async move {
            tokio::time::sleep(takes).await;
            reply.send(order);
        });
    }
}

/// Goal: an actor on a draining node stays in its group while it works, but is not picked. So does a remote child that
/// stops with that node.
#[test]
fn nothing_that_ends_with_a_draining_node_is_picked_or_cut_short() {
    simulate(async |world| {
        let start = |name| {
            start_with(&world, name, |builder| builder.spawnable::<Clerk>().drain_within(DEADLINE))
        };
        let (a, b) = (start("a").await, start("b").await);
        connect(&a, &b).await;
        let child = spec_on::<Clerk>(Placement::FirstOf(vec![b.name().clone()]), ()).name("placed");
        supervise(&a, child.group("clerks")).await;
        let leaving = b.on(a.name()).spawn::<Clerk>(()).group("clerks").await.unwrap();
        let staying = b.spawn::<Clerk>(()).group("clerks").await.unwrap();
        let members = || b.groups().snapshot("clerks");
        until(DEADLINE, async || members().len() == 3).await.unwrap();
        let serve =
            |pid: &Pid<Clerk>, n| pid.serve(n, Duration::from_secs(n)).timeout(DEADLINE).send();
        let calls = (serve(&leaving, 2), serve(&b.named("placed").unwrap(), 4));
        let meanwhile = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(members().len(), 3);
            for pick in [Pick::RoundRobin, Pick::RoundRobin, Pick::Random, Pick::ByKey("k")] {
                assert_eq!(b.groups().pick("clerks", pick).as_ref(), Some(staying.any()));
            }
        };
        tokio::join!(a.shutdown(), meanwhile);
        assert_eq!((calls.0.await, calls.1.await), (Ok(2), Ok(4)));
    });
}
