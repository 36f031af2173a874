//! Strong names.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use starlings::inspection::InspectorMethods as _;
use starlings::prelude::*;
use starlings::until;
use tokio::time::{sleep, timeout};

use crate::group::{DEADLINE, Group, Idle, IdleMethods as _, alone, assert_fails, numbers};

// promise: name.strong
#[tokio::test(start_paused = true)]
async fn a_strong_name_has_one_owner_until_that_ends() {
    let group = Group::of_three().await;
    let [a, b, _] = group.by_role();
    let (first, second) = (a.spawn::<Idle>(()).await.unwrap(), b.spawn::<Idle>(()).await.unwrap());
    drop(a.register_strong("billing", &first).await.unwrap());
    assert_fails!(b.register_strong("billing", &second).await, TableError::Busy { .. });
    assert_fails!(b.register_strong("other", &first).await, TableError::NoProc);
    assert_eq!(b.tables().whereis_strong("billing").await.unwrap().as_ref(), Some(first.any()));
    assert!(a.tables().strong_lock("billing").is_some());
    first.quit().unwrap();
    let is_free = async || b.register_strong("billing", &second).await.is_ok();
    until(Duration::from_secs(1), is_free).await.unwrap();

    let end = b.monitor(&second);
    group.cut_off(&b).await;
    let third = a.spawn::<Idle>(()).await.unwrap();
    until(DEADLINE, async || a.register_strong("billing", &third).await.is_ok()).await.unwrap();
    assert!(!b.is_alive(second.any()));
    assert_eq!(end.await.reason.kind(), ExitReason::NAME_CONFLICT);
}

#[tokio::test(start_paused = true)]
async fn an_actor_is_monitored_only_while_it_has_a_strong_name() {
    let node = alone().await;
    let (pid, inspector) =
        (node.spawn::<Idle>(()).await.unwrap(), node.inspector(node.name()).await.unwrap());
    let watchers = async || inspector.info(pid.any().clone()).await.unwrap().unwrap().watchers;
    let name = node.register_strong("billing", &pid).await.unwrap();
    assert_eq!(watchers().await, 1);
    name.unlock().await.unwrap();
    until(DEADLINE, async || watchers().await == 0).await.unwrap();
}

/// How many run, and the most that ever did.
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
        panic!("asked to");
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

/// Waits until it runs, and is not this one.
async fn next(node: &Node, census: &Census, before: Option<&AnyPid>) -> AnyPid {
    let owner = || node.names().whereis("single").filter(|pid| Some(pid) != before);
    let runs = async || owner().is_some() && census.0.load(Ordering::SeqCst) == 1;
    until(DEADLINE, runs).await.unwrap();
    owner().unwrap()
}

// promise: name.strong
#[tokio::test(start_paused = true)]
async fn a_child_with_a_strong_name_runs_once_and_only_with_a_majority() {
    let (group, census) = (Group::of_three().await, Arc::default());
    let mut supervisors = Vec::new();
    for node in &group.nodes {
        supervisors.push(supervise(node, &census).await);
    }
    let mut owner = next(&group.nodes[0], &census, None).await;
    for _ in 0..3 {
        let (apart, others): (Vec<_>, Vec<_>) =
            group.nodes.iter().partition(|node| node.name() == owner.node());
        group.cut_off(apart[0]).await;
        sleep(Duration::from_secs(20)).await;
        owner = next(others[0], &census, Some(&owner)).await;
        group.heal(apart[0]).await;
        sleep(Duration::from_secs(20)).await;
        assert_eq!(next(apart[0], &census, None).await, owner, "the majority keeps its child");
    }
    for node in &group.nodes {
        group.cut_off(node).await;
    }
    sleep(Duration::from_secs(60)).await;
    assert_eq!(census.0.load(Ordering::SeqCst), 0);
    for node in &group.nodes {
        group.heal(node).await;
    }
    next(&group.nodes[0], &census, Some(&owner)).await;
    assert_eq!(census.1.load(Ordering::SeqCst), 1);
    assert!(group.nodes.iter().zip(&supervisors).all(|(node, it)| node.is_alive(it.any())));
}

#[tokio::test(start_paused = true)]
async fn a_child_with_a_strong_name_is_restarted_on_a_node_of_its_own() {
    let (node, census) = (alone().await, Arc::default());
    supervise(&node, &census).await;
    let first = next(&node, &census, None).await;
    node.names().via::<Single>("single").pid().unwrap().crash().unwrap();
    let second = next(&node, &census, Some(&first)).await;
    assert_eq!(node.tables().whereis_strong("single").await.unwrap(), Some(second));
}

/// Goal: nodes start one after the other, each with its supervisor.
#[tokio::test(start_paused = true)]
async fn a_supervisor_starts_without_a_quorum_and_its_child_with_one() {
    let (mut group, census) = (Group::default(), Arc::<Census>::default());
    let a = group.start("a", crate::group::LIST).await;
    supervise(&a, &census).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(census.1.load(Ordering::SeqCst), 0);
    for name in ["b", "c"] {
        group.start(name, crate::group::LIST).await;
    }
    next(&a, &census, None).await;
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

/// Sequence: the node has an earlier write in flight, so the name is released only after the next instance has asked.
// promise: lock.release
#[tokio::test(start_paused = true)]
async fn an_actor_that_is_restarted_after_a_crash_gets_its_strong_name_again() {
    let group = Group::of_three().await;
    let [_, node, _] = group.by_role();
    let one_restart = Supervisor::one_for_one().intensity(1, DEADLINE);
    let supervisor = one_restart.child(spec::<Claimant>(())).start(&node).await.unwrap();
    let owner = async || node.tables().whereis_strong("claimed").await.unwrap();
    let first = owner().await.unwrap();
    let table = numbers(&node).await;
    group.silence(&node);
    assert!(timeout(Duration::from_millis(100), table.put(&1, &1)).await.is_err());
    node.kill(&first);
    sleep(Duration::from_millis(100)).await;
    group.heal(&node).await;
    until(DEADLINE, async || owner().await.is_some_and(|pid| pid != first)).await.unwrap();
    assert!(node.is_alive(supervisor.any()));
}
