//! State handoff (`hand_on`) from a cluster singleton to its next instance.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use starlings::actors::HAND_ON_BYTES_MAX;
use starlings::prelude::*;
use starlings::supervision::ChildSpec;
use starlings::{HandOnError, HandedOn, until};
use starlings_fixtures::world::{cluster, sever, start};
use starlings_fixtures::{DEADLINE, connect, on_all, simulate};
use starlings_registry::internal::builder::candidates;

/// How many of the next starts fail, after reading the handoff state.
type Failures = Arc<AtomicUsize>;

#[derive(Debug)]
struct Till {
    sold: u64,
    merges: u64,
}

#[actor(name = "test.till", spawnable = false)]
impl Till {
    fn init(failures: Failures, cx: &mut Cx<Self>) -> Result<Self> {
        let sold = cx.handed_on().unwrap_or_default();
        match failures.try_update(Relaxed, Relaxed, |count| count.checked_sub(1)) {
            Ok(_) => Err(ExitReason::error("no database")),
            Err(_) => Ok(Self { sold, merges: 0 }),
        }
    }
    #[call]
    fn sell(&mut self) -> u64 {
        self.sold += 1;
        self.sold
    }
    #[call]
    fn state(&self) -> (u64, u64) {
        (self.sold, self.merges)
    }
    #[cast]
    fn crash(&self) -> Result<()> {
        Err(ExitReason::error("asked to"))
    }
    #[info]
    fn merge(&mut self, other: HandedOn) -> Result<(), HandOnError> {
        self.sold += other.read::<u64>()?;
        self.merges += 1;
        Ok(())
    }
    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        cx.hand_on(&self.sold).unwrap();
    }
}

fn till(failures: &Failures) -> ChildSpec {
    spec::<Till>(Arc::clone(failures)).cluster_name("till")
}

async fn supervise(node: &Node, child: ChildSpec) -> Pid<Supervisor> {
    Supervisor::one_for_one().child(child).start(node).await.unwrap()
}

/// Gives each node a supervisor with the till as its child. The till runs on the first node.
async fn open(nodes: &[Node], failures: &Failures) -> Vec<Pid<Supervisor>> {
    let mut supervisors = Vec::new();
    for node in nodes {
        supervisors.push(supervise(node, till(failures)).await);
        on_all(nodes, |node| node.names().whereis("till").is_some()).await;
    }
    on_all(nodes, |node| candidates(node, "till").len() == nodes.len()).await;
    supervisors
}

async fn sell(node: &Node) -> u64 {
    node.names().via::<Till>("till").call(|till| till.sell()).await.unwrap()
}

async fn has_state(node: &Node, state: (u64, u64)) {
    let till = node.names().via::<Till>("till");
    until(DEADLINE, async || till.call(|till| till.state()).await == Ok(state)).await.unwrap();
}

/// Runs a closure as the `init` of an actor.
struct Script;

type Steps = Box<dyn FnOnce(&mut Cx<Script>) + Send>;

#[actor]
impl Script {
    fn init(steps: Steps, cx: &mut Cx<Self>) -> Self {
        steps(cx);
        Self
    }
}

/// Runs one instance under the cluster name `script`, and returns the result of `steps`.
async fn live<T: Send + 'static>(
    node: &Node,
    steps: impl FnOnce(&mut Cx<Script>) -> T + Send + 'static,
) -> T {
    until(DEADLINE, async || node.names().whereis("script").is_none()).await.unwrap();
    let outcome = Arc::new(Mutex::new(None));
    let put = Arc::clone(&outcome);
    let steps: Steps = Box::new(move |cx| *put.lock().unwrap() = Some(steps(cx)));
    let pid = node.spawn::<Script>(steps).cluster_name("script").await.unwrap();
    node.stop_within(&pid, ExitReason::Normal, DEADLINE).await;
    outcome.lock().unwrap().take().unwrap()
}

/// Waits until a node knows all that another one has published so far.
async fn catch_up(node: &Node, with: &Node) {
    let mark = with.spawn::<Script>(Box::new(|_| {})).await.unwrap();
    let name = format!("{mark:?}");
    with.names().claim(&name, &mark).without_waiting().unwrap();
    until(DEADLINE, async || node.names().whereis(&name).is_some()).await.unwrap();
}

// promise: handoff.kept: The value reaches the successor's `init`, even when the actor's node shuts down.
#[test]
fn a_till_keeps_its_number_while_each_of_its_nodes_shuts_down() {
    simulate(async |world| {
        let failures = Failures::default();
        let mut nodes = Vec::from(cluster(&world, ["a", "b", "c"]).await);
        open(&nodes, &failures).await;
        for round in 1..=4 {
            assert_eq!(sell(&nodes[0]).await, round);
            let owner = nodes[0].names().whereis("till").unwrap();
            let gone = nodes.extract_if(.., |node| node.name() == owner.node()).next().unwrap();
            gone.shutdown().await;
            let new = start(&world, &format!("n{round}")).await;
            for other in &nodes {
                connect(&new, other).await;
            }
            supervise(&new, till(&failures)).await;
            nodes.push(new);
            on_all(&nodes, |node| candidates(node, "till").len() == 3).await;
        }
        has_state(&nodes[0], (4, 0)).await;
    });
}

#[test]
fn a_value_outlives_a_crash_and_starts_that_fail() {
    simulate(async |world| {
        let failures = Failures::default();
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        open(&nodes, &failures).await;
        for (sold, fail) in [(1, 0), (2, 2)] {
            assert_eq!(sell(&nodes[0]).await, sold);
            let before = nodes[0].names().find::<Till>("till").unwrap();
            failures.store(fail, Relaxed);
            before.crash().unwrap();
            nodes[0].monitor(&before).await;
            has_state(&nodes[0], (sold, 0)).await;
        }
        assert_eq!(failures.load(Relaxed), 0);
    });
}

// promise: handoff.merged: When two actors have the same name or key, the actor that survives receives the value that
// the other actor passes to `hand_on`.
#[test]
fn the_owner_that_stays_after_a_partition_gets_the_value_of_the_other_one() {
    for over_a_third in [false, true] {
        simulate(async |world| {
            let failures = Failures::default();
            let (a, b) = (start(&world, "a").await, start(&world, "b").await);
            for node in [&a, &b] {
                supervise(node, till(&failures)).await;
                assert_eq!(sell(node).await, 1);
            }
            let third = start(&world, "third").await;
            if over_a_third {
                world.partition(&[&a], &[&b]);
            } else {
                connect(&a, &b).await;
            }
            connect(&third, &a).await;
            connect(&third, &b).await;
            has_state(&third, (2, 1)).await;
        });
    }
}

/// Sequence: one standby is partitioned from the owner. Then the other standby loses the owner's node too.
// promise: supervisor.seen: A standby that loses its connection to the singleton's node does not take over as long as
// another standby's node is still connected to the singleton's node.
#[test]
fn a_standby_starts_nothing_while_another_candidate_sees_the_owner() {
    simulate(async |world| {
        let failures = Failures::default();
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        open(&nodes, &failures).await;
        let owner = nodes[2].names().whereis("till");
        failures.store(1, Relaxed);
        sever(&world, &nodes[0], &nodes[1]);
        // This outlasts the standby's wait for its turn, whatever its rank.
        tokio::time::sleep(DEADLINE).await;
        assert_eq!(
            (failures.swap(0, Relaxed), nodes[2].names().whereis("till")),
            (1, owner.clone())
        );
        sever(&world, &nodes[0], &nodes[2]);
        let is_other = |pid: AnyPid| Some(pid) != owner;
        on_all(&nodes[1..], |node| node.names().whereis("till").is_some_and(is_other)).await;
    });
}

#[test]
fn a_value_over_its_bound_is_refused_and_the_largest_one_travels() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let largest = "x".repeat(HAND_ON_BYTES_MAX - 4);
        let value = largest.clone();
        let refused =
            live(&a, move |cx| cx.hand_on(&value).and_then(|()| cx.hand_on(&(value + "x")))).await;
        let bytes_max = HAND_ON_BYTES_MAX;
        assert_eq!(refused, Err(HandOnError::TooLarge { bytes: bytes_max + 1, bytes_max }));
        catch_up(&b, &a).await;
        assert!(live(&b, |cx| cx.handed_on::<String>()).await == Ok(largest));
        assert_eq!(live(&b, |cx| cx.handed_on::<String>()).await, Err(HandOnError::Nothing));
    });
}

#[test]
fn a_value_of_another_type_is_refused_and_can_be_read_as_its_own() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let pid = a.spawn::<Till>(Failures::default()).await.unwrap();
        live(&a, move |cx| cx.hand_on(&(-7_i32, pid))).await.unwrap();
        catch_up(&b, &a).await;
        let read = |cx: &mut Cx<Script>| {
            (
                cx.handed_on_or_default::<(u32, Option<Pid<Till>>)>(),
                cx.handed_on::<(i32, Pid<Till>)>(),
            )
        };
        let (as_new, as_old) = live(&b, read).await;
        assert!(matches!(as_new, Err(HandOnError::BadValue(why)) if why.contains("u32")));
        let (number, pid) = as_old.unwrap();
        assert_eq!((number, pid.state().await), (-7, Ok((0, 0))));
    });
}

#[test]
fn an_actor_without_a_cluster_name_has_no_successor() {
    simulate(async |world| {
        let node = start(&world, "a").await;
        let steps: Steps = Box::new(|cx| {
            assert_eq!(cx.hand_on(&1), Err(HandOnError::NoSuccessor));
            assert_eq!(cx.handed_on::<i32>(), Err(HandOnError::Nothing));
        });
        node.spawn::<Script>(steps).name("local").await.unwrap();
    });
}
