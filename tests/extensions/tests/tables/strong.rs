//! Strong names.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use starlings::inspection::Query;
use starlings::prelude::*;
use starlings::supervision::SupervisorSpec;
use starlings::until;
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::{cut_off, heal, start_tables, three_voters};
use starlings_fixtures::{
    DEADLINE, Idle, IdleMethods as _, alone_with_tables, assert_fails, simulate,
};
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

// promise: name.strong: A child with `strong_name` does not start on a node without a quorum. `whereis_strong` can be
// stale.
#[test]
#[ignore = "slow"]
fn a_strong_name_has_one_owner_until_that_exits() {
    simulate(async |world| {
        let [a, b, _] = three_voters(&world).await;
        let (first, second) =
            (a.spawn::<Idle>(()).await.unwrap(), b.spawn::<Idle>(()).await.unwrap());
        drop(a.register_strong("billing", &first).await.unwrap());
        assert_fails!(b.register_strong("billing", &second).await, TableError::Busy { .. });
        assert_fails!(b.register_strong("other", &first).await, TableError::NoProc);
        assert_eq!(b.tables().whereis_strong("billing").await.unwrap().as_ref(), Some(first.any()));
        assert!(a.tables().strong_lock("billing").is_some());
        first.quit().unwrap();
        let is_free = async || b.register_strong("billing", &second).await.is_ok();
        until(Duration::from_secs(1), is_free).await.unwrap();

        let end = b.monitor(&second);
        cut_off(&world, &b).await;
        let third = a.spawn::<Idle>(()).await.unwrap();
        until(DEADLINE, async || a.register_strong("billing", &third).await.is_ok()).await.unwrap();
        assert!(!b.is_alive(second.any()));
        assert_eq!(end.await.reason.kind(), ExitReason::NAME_CONFLICT);
    });
}

#[tokio::test(start_paused = true)]
async fn an_actor_is_monitored_only_while_it_has_a_strong_name() {
    let node = alone_with_tables().await;
    let pid = node.spawn::<Idle>(()).await.unwrap();
    let watchers = async || node.actor_info(pid.any()).unwrap().watchers;
    let name = node.register_strong("billing", &pid).await.unwrap();
    assert_eq!(watchers().await, 1);
    name.unlock().await.unwrap();
    until(DEADLINE, async || watchers().await == 0).await.unwrap();
}

/// The number of running instances, and its highest value so far.
#[derive(Debug, Default)]
struct Census(AtomicU32, AtomicU32);

#[derive(Debug)]
struct Single(Arc<Census>);

#[actor(name = "test.single", spawnable = false)]
impl Single {
    fn init(census: Arc<Census>) -> Self {
        census.1.fetch_max(census.0.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        Self(census)
    }
    #[cast]
    fn crash(&self) {
        panic!("a crash requested by the test");
    }
}

impl Drop for Single {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::SeqCst);
    }
}

async fn supervise(node: &Node, census: &Arc<Census>) -> Pid<Supervisor> {
    let child = spec::<Single>(Arc::clone(census)).strong_name("single");
    Supervisor::one_for_one().child(child).start(node).await.unwrap()
}

/// Waits until exactly one instance runs and the name's owner differs from `before`. Returns that owner.
async fn next(node: &Node, census: &Census, before: Option<&AnyPid>) -> AnyPid {
    let owner = || node.names().whereis("single").filter(|pid| Some(pid) != before);
    let runs = async || owner().is_some() && census.0.load(Ordering::SeqCst) == 1;
    until(DEADLINE, runs).await.unwrap();
    owner().unwrap()
}

// promise: name.strong
#[test]
fn a_child_with_a_strong_name_runs_once_and_only_with_a_quorum() {
    simulate(async |world| {
        let (nodes, census) = (three_voters(&world).await, Arc::default());
        let mut supervisors = Vec::new();
        for node in &nodes {
            supervisors.push(supervise(node, &census).await);
        }
        let mut owner = next(&nodes[0], &census, None).await;
        for _ in 0..3 {
            let (apart, others): (Vec<_>, Vec<_>) =
                nodes.iter().partition(|node| node.name() == owner.node());
            cut_off(&world, apart[0]).await;
            sleep(Duration::from_secs(20)).await;
            owner = next(others[0], &census, Some(&owner)).await;
            heal(&world).await;
            sleep(Duration::from_secs(20)).await;
            assert_eq!(next(apart[0], &census, None).await, owner, "the majority keeps its child");
        }
        for node in &nodes {
            cut_off(&world, node).await;
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(census.0.load(Ordering::SeqCst), 0);
        heal(&world).await;
        next(&nodes[0], &census, Some(&owner)).await;
        assert_eq!(census.1.load(Ordering::SeqCst), 1);
        assert!(nodes.iter().zip(&supervisors).all(|(node, it)| node.is_alive(it.any())));
    });
}

/// Sequence: the owner's link to the leader is cut. It still sees the third node, and for some names it is the first candidate.
#[test]
fn singletons_leave_a_node_that_cannot_reach_the_leader() {
    const NAMES: [&str; 8] = ["cash", "loans", "fees", "cards", "rates", "bonds", "taxes", "wages"];
    simulate(async |world| {
        let [leader, owner, third] = three_voters(&world).await;
        for node in [&owner, &third, &leader] {
            let children = NAMES.map(|name| spec::<Idle>(()).id(name).strong_name(name));
            let tree = children.into_iter().fold(Supervisor::one_for_one(), SupervisorSpec::child);
            tree.start(node).await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }

        world.partition(&[&owner], &[&leader]);
        sleep(Duration::from_secs(30)).await;
        for name in NAMES {
            for node in [&leader, &third] {
                assert_eq!(node.names().get::<Idle>(name).ping().await, Ok(()), "{name}");
            }
        }
    });
}

/// Goal: an election is no reason to move a singleton, whose restart waits for the next leader.
#[test]
fn a_singleton_that_crashes_during_an_election_restarts_on_its_node() {
    simulate(async |world| {
        let ([leader, owner, third], census) = (three_voters(&world).await, Arc::default());
        supervise(&owner, &census).await;
        let first = next(&third, &census, None).await;
        supervise(&third, &census).await;

        world.kill(&leader);
        until(DEADLINE, async || owner.tables().voters().leader.is_none()).await.unwrap();
        owner.kill(&owner.bind(&first));

        assert_eq!(next(&third, &census, Some(&first)).await.node(), owner.name());
    });
}

#[tokio::test(start_paused = true)]
async fn a_child_with_a_strong_name_is_restarted_on_a_node_of_its_own() {
    let (node, census) = (alone_with_tables().await, Arc::default());
    supervise(&node, &census).await;
    let first = next(&node, &census, None).await;
    node.names().via::<Single>("single").pid().unwrap().crash().unwrap();
    let second = next(&node, &census, Some(&first)).await;
    assert_eq!(node.tables().whereis_strong("single").await.unwrap(), Some(second));
}

/// Goal: nodes can start one after another, each with its supervisor.
#[test]
fn a_supervisor_starts_without_a_quorum_and_its_child_with_one() {
    simulate(async |world| {
        let census = Arc::<Census>::default();
        let a = start_tables(&world, "a", LIST).await;
        supervise(&a, &census).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(census.1.load(Ordering::SeqCst), 0);
        for name in ["b", "c"] {
            start_tables(&world, name, LIST).await;
        }
        next(&a, &census, None).await;
    });
}

#[test]
fn a_node_records_why_a_strong_name_is_not_granted() {
    simulate(async |world| {
        let a = start_tables(&world, "a", LIST).await;
        supervise(&a, &Arc::default()).await;
        let events = a.report(a.name(), Query::new("events").filter("NotGranted")).await.unwrap();
        let why = events.cell(0, "why").unwrap().to_string();
        assert!(why.contains("b@h, c@h"), "{why}");
    });
}

/// Takes a strong name in its `init`.
#[derive(Debug)]
struct Claimant;

#[actor(name = "test.claimant")]
impl Claimant {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let _ = cx.node().register_strong("claimed", &cx.pid()).await?;
        Ok(Self)
    }
}

/// Sequence: all nodes keep writing, so the name is still being released when the next instance asks for it.
// promise: lock.release
#[test]
#[ignore = "slow"]
fn an_actor_that_is_restarted_after_a_crash_gets_its_strong_name_again() {
    simulate(async |world| {
        const CRASHES: usize = 50;
        let [_, node, _] = three_voters(&world).await;
        for node in &world.nodes() {
            let table = numbers(node).await;
            world.spawn(async move { while table.put(&1, &1).await.is_ok() {} });
        }
        let no_failed_start = Supervisor::one_for_one().intensity(CRASHES, DEADLINE);
        let supervisor = no_failed_start.child(spec::<Claimant>(())).start(&node).await.unwrap();
        let owner = async || node.tables().whereis_strong("claimed").await.unwrap();
        let table = numbers(&node).await;
        for _ in 0..CRASHES {
            let last = owner().await.unwrap();
            node.kill(&last);
            while owner().await.is_none_or(|pid| pid == last) {
                assert!(node.is_alive(supervisor.any()));
                table.put(&2, &2).await.unwrap();
            }
        }
    });
}

/// Sequence: a task learns of the exit before the task that releases the name does.
// promise: lock.release
#[tokio::test(start_paused = true)]
async fn a_strong_name_can_be_claimed_as_soon_as_its_owner_is_down() {
    let node = alone_with_tables().await;
    let first = node.spawn::<Idle>(()).await.unwrap();
    let second = node.spawn::<Idle>(()).await.unwrap();
    let down = node.monitor(&first);
    let _ = node.register_strong("billing", &first).await.unwrap();
    let claiming = node.run({
        let node = node.clone();
        async move {
            down.await;
            node.register_strong("billing", &second).await.map(drop)
        }
    });
    sleep(Duration::from_secs(1)).await;
    first.quit().unwrap();
    claiming.await.unwrap().unwrap();
}
