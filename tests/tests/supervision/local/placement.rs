//! Children on other nodes.

use starlings_runtime::{
    Candidate, NodeId, Pid, Placement, SpawnError, StartChildError, Supervisor,
    SupervisorMethods as _, actor, spec_on,
};

use super::worker::pids;
use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods as _, Watcher, eventually, node, node_with};

pub(super) async fn places(supervisor: &Pid<Supervisor>) -> Vec<String> {
    let mut places: Vec<_> =
        pids(supervisor).await.iter().map(|pid| pid.node().to_string()).collect();
    places.sort();
    places
}

async fn start(supervisor: &Pid<Supervisor>, placement: &Placement) {
    supervisor.start_child(spec_on::<Counter>(placement.clone(), 1)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn spread_children_go_where_there_are_fewest_and_move_when_a_node_goes() {
    let (a, b, c) = (node("a@h"), node("b@h"), node_with::<Watcher>("c@h"));
    let bridge = Bridge::between(&a, &b);
    let _other = Bridge::between(&a, &c);
    let supervisor = Supervisor::dynamic().intensity(10, std::time::Duration::from_secs(60));
    let supervisor = supervisor.start(&a).await.unwrap();
    for _ in 0..4 {
        start(&supervisor, &Placement::Spread).await;
    }
    assert_eq!(places(&supervisor).await, ["a@h", "a@h", "b@h", "b@h"], "c does not know the type");
    bridge.cut();
    eventually("they have moved", async || places(&supervisor).await == ["a@h"; 4]).await;
    for pid in pids(&supervisor).await {
        assert_eq!(a.pid::<Counter>(&pid).get().await, Ok(1));
    }
}

/// Goal: every instance of a child is registered under its name, on whichever node it runs, even if the supervisor got the
/// spec from another node.
#[tokio::test(start_paused = true)]
async fn each_instance_of_a_child_has_its_name() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let on_b = Placement::FirstOf(vec![b.name().clone()]);
    for (place, placement) in [(&a, Placement::Here), (&b, on_b)] {
        let supervisor = Supervisor::one_for_one().start(&a).await.unwrap();
        for (asker, name) in [(&a, "here"), (&b, "there")] {
            let supervisor = asker.pid::<Supervisor>(supervisor.any());
            let spec = spec_on::<Counter>(placement.clone(), 1).id(name).name(name);
            let first = supervisor.start_child(spec.clone()).await.unwrap();
            assert_eq!(place.whereis(name), Some(place.bind(&first)));
            let taken = supervisor.start_child(spec.id("other")).await;
            let error = SpawnError::NameTaken(name.to_owned());
            assert_eq!(taken, Err(StartChildError::Failed(error)));
            place.kill(&first);
            let next = || place.whereis(name).filter(|pid| *pid != place.bind(&first));
            eventually("the next one has it", async || next().is_some()).await;
        }
        a.kill(&supervisor);
        eventually("all are gone", async || a.actors_count() + b.actors_count() == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_function_chooses_among_the_candidates() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let supervisor = Supervisor::dynamic().start(&a).await.unwrap();
    let not_here = |candidates: &[Candidate]| -> Option<NodeId> {
        assert_eq!(candidates.len(), 2);
        candidates.iter().find(|one| !one.is_own && one.children < 2).map(|one| one.node.clone())
    };
    let placement = Placement::choose(not_here);
    start(&supervisor, &placement).await;
    start(&supervisor, &placement).await;
    assert_eq!(places(&supervisor).await, ["b@h", "b@h"]);
    let third = supervisor.start_child(spec_on::<Counter>(placement, 1)).await;
    let no_place = SpawnError::NoPlace { name: "test.counter".to_owned() };
    assert_eq!(third, Err(StartChildError::Failed(no_place.clone())));
    let panics = Placement::choose(|_| panic!("boom"));
    let failed = supervisor.start_child(spec_on::<Counter>(panics, 1)).await;
    assert_eq!(failed, Err(StartChildError::Failed(no_place)));
    assert_eq!(supervisor.count_children().await.unwrap().specs, 2);
}

#[tokio::test(start_paused = true)]
async fn a_type_that_is_unknown_there_is_a_typed_error() {
    let (a, b) = (node("a@h"), node_with::<Watcher>("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let supervisor = Supervisor::one_for_one().start(&a).await.unwrap();
    let there = Placement::FirstOf(vec![b.name().clone()]);
    let failed = supervisor.start_child(spec_on::<Counter>(there, 1)).await;
    let expected = SpawnError::NotSpawnable {
        node: b.name().clone(),
        name: "test.counter".to_owned(),
        known: vec!["test.watcher".to_owned()],
    };
    assert_eq!(failed, Err(StartChildError::Failed(expected)));
}

#[tokio::test(start_paused = true)]
async fn a_child_that_cannot_be_placed_again_waits_for_a_node() {
    let (a, b) = (node_with::<Watcher>("a@h"), node("b@h"));
    let bridge = Bridge::between(&a, &b);
    let child = spec_on::<Counter>(Placement::Spread, 1);
    let supervisor = Supervisor::one_for_one().child(child).start(&a).await.unwrap();
    assert_eq!(places(&supervisor).await, ["b@h"]);
    bridge.cut();
    let restarts = async || supervisor.which_children().await.unwrap()[0].restarts;
    eventually("it has outlived its intensity", async || restarts().await > 4).await;
    let _bridge = Bridge::between(&a, &node("c@h"));
    eventually("it runs", async || places(&supervisor).await == ["c@h"]).await;
}

/// supervisor:start_child/2 with `{Name, Node}`
#[tokio::test(start_paused = true)]
async fn a_child_is_added_to_a_supervisor_of_another_node() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let there = Supervisor::one_for_one().start(&b).await.unwrap();
    let supervisor: Pid<Supervisor> = a.pid(there.any());
    let child = |placement| spec_on::<Counter>(placement, 7);
    let first = supervisor.start_child(child(Placement::Here).id("first")).await.unwrap();
    let on_a = Placement::FirstOf(vec![a.name().clone()]);
    let second = supervisor.start_child(child(on_a).id("second").temporary()).await.unwrap();
    assert_eq!((first.node(), second.node()), (b.name(), a.name()));
    for pid in [&first, &second] {
        a.pid::<Counter>(pid).add(1).unwrap();
        assert_eq!(a.pid::<Counter>(pid).get().await, Ok(8));
        a.kill(pid);
    }
    let restarted = async || pids(&there).await.into_iter().find(|pid| *pid != first);
    eventually("only the first is started again", async || {
        restarted().await.is_some() && pids(&there).await.len() == 1
    })
    .await;
    let again = restarted().await.unwrap();
    assert_eq!((again.node(), a.pid::<Counter>(&again).get().await), (b.name(), Ok(7)));

    let twice = supervisor.start_child(child(Placement::Here).id("first")).await;
    assert!(matches!(twice, Err(StartChildError::Refused(_))), "{twice:?}");
    let chosen = supervisor.start_child(child(Placement::choose(|_| None))).await;
    assert_eq!(chosen, Err(StartChildError::StaysHere));
    let unknown = supervisor.start_child(spec_on::<Plain>(Placement::Here, ())).await;
    let Err(StartChildError::Failed(SpawnError::NotSpawnable { node, .. })) = unknown else {
        panic!("{unknown:?}")
    };
    assert_eq!(node, *b.name());
    b.kill(&there);
    let gone = supervisor.start_child(child(Placement::Here)).await;
    assert_eq!(gone, Err(StartChildError::NoSupervisor));
}

/// An actor type that no node has registered as spawnable.
#[derive(Debug)]
struct Plain;

#[actor(name = "test.plain", crate = starlings_runtime)]
impl Plain {
    fn init() -> Self {
        Self
    }
}
