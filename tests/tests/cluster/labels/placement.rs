//! `Placement::labelled`.

use starlings::inspection::Query;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings::supervision::StartChildError;
use starlings_fixtures::{secs, simulate, simulate_races};
use tokio::time::{Instant, sleep};

use super::{Worker, labelled, short_name};

const GPU: &[(&str, &str)] = &[("role", "gpu"), ("zone", "a")];

fn trainer(id: &str) -> ChildSpec {
    let placement = Placement::labelled([("role", "gpu"), ("zone", "a")]);
    spec_on::<Worker>(placement, ()).id(id).group("trainers")
}

/// The node of each trainer that `node` knows of.
fn places(node: &Node) -> Vec<String> {
    node.groups().members("trainers").iter().map(|pid| short_name(pid.node())).collect()
}

async fn pending_cause(node: &Node) -> String {
    let report = node.report(node.name(), Query::new("problems")).await.unwrap();
    let mut rows = report.column("kind").zip(report.column("why"));
    rows.find(|(kind, _)| kind.to_string() == "ChildPending").unwrap().1.to_string()
}

// promise: supervisor.labels: A child with a labelled placement never starts on a node that lacks one of the labels.
#[test]
fn children_spread_over_the_matching_nodes_and_never_fall_back() {
    simulate_races(async |world| {
        let [boss] = labelled(&world, ["boss"], &[]).await;
        labelled(&world, ["partial"], &[("role", "gpu"), ("zone", "b")]).await;
        let [g1] = labelled(&world, ["g1"], GPU).await;
        let [g2] = labelled(&world, ["g2"], &[("role", "gpu"), ("zone", "a"), ("rack", "7")]).await;
        let tree = Supervisor::one_for_one().child(trainer("one")).child(trainer("two"));
        tree.start(&boss).await.unwrap();
        sleep(secs(1)).await;
        assert_eq!(places(&boss), ["g1", "g2"]);

        world.pause(&g1);
        sleep(secs(20)).await;
        assert_eq!(places(&boss), ["g2", "g2"]);

        // The name returns without the labels.
        world.kill(&g1);
        world.kill(&g2);
        labelled(&world, ["g2"], &[]).await;
        sleep(secs(60)).await;
        assert_eq!(places(&boss), [""; 0]);
        let cause = pending_cause(&boss).await;
        assert!(cause.ends_with("the labels role=gpu,zone=a: start a node with them"), "{cause}");

        world.restart(&g1).await.unwrap();
        sleep(secs(10)).await;
        assert_eq!(places(&boss), ["g1", "g1"]);
    });
}

#[test]
fn a_child_that_is_cut_off_is_pending_until_the_partition_heals() {
    simulate(async |world| {
        let [boss] = labelled(&world, ["boss"], &[]).await;
        let [gpu] = labelled(&world, ["gpu"], GPU).await;
        Supervisor::one_for_one().child(trainer("one")).start(&boss).await.unwrap();

        world.partition(&[&boss], &[&gpu]);
        sleep(secs(20)).await;
        assert!(places(&boss).is_empty() && places(&gpu).is_empty());

        world.heal();
        sleep(secs(30)).await;
        assert_eq!(places(&boss), ["gpu"]);
    });
}

#[test]
fn without_a_match_a_start_fails_unless_the_child_may_start_pending() {
    simulate(async |world| {
        let [boss] = labelled(&world, ["boss"], &[]).await;
        let began = Instant::now();
        let tree = Supervisor::one_for_one().child(trainer("one").start_timeout(secs(3)));
        let error = tree.start(&boss).await.unwrap_err().to_string();
        assert!(began.elapsed() >= secs(3));
        assert!(error.contains("no connected node has the labels role=gpu,zone=a"), "{error}");
        assert!(error.contains("may_start_pending") && !error.contains("spawnable"), "{error}");

        let tree = Supervisor::one_for_one().child(trainer("one").may_start_pending());
        let top = tree.start(&boss).await.unwrap();
        let added = top.start_child(trainer("two")).await;
        assert!(matches!(added, Err(StartChildError::Failed(SpawnError::NoPlace { .. }))));

        labelled(&world, ["gpu"], GPU).await;
        sleep(secs(5)).await;
        assert_eq!(places(&boss), ["gpu"]);
    });
}

#[test]
fn a_placement_that_no_node_can_match_is_refused_at_once() {
    simulate(async |world| {
        let [boss] = labelled(&world, ["boss"], GPU).await;
        let top = Supervisor::one_for_one().start(&boss).await.unwrap();
        let began = Instant::now();

        for (value, cause) in [("$(ROLE)", "is invalid"), ("cpu", "two values")] {
            let placement = Placement::labelled([("role", "gpu"), ("role", value)]);
            let child = spec_on::<Worker>(placement, ());
            let patient = child.clone().may_start_pending();
            for child in [child.clone(), patient, child.cluster_name("head")] {
                let added = top.start_child(child.clone()).await;
                let Err(StartChildError::Failed(SpawnError::BadArguments(why))) = added else {
                    panic!("{added:?}")
                };
                assert!(why.contains(cause), "{why}");

                let error = Supervisor::one_for_one().child(child).start(&boss).await.unwrap_err();
                assert!(error.to_string().contains(cause), "{error}");
            }
        }
        assert!(began.elapsed() < secs(1));
    });
}

#[test]
fn a_labelled_child_is_not_sent_to_a_supervisor_on_another_node() {
    simulate(async |world| {
        let [a, b] = labelled(&world, ["a", "b"], GPU).await;
        let top = Supervisor::one_for_one().start(&b).await.unwrap();

        let remote: Pid<Supervisor> = a.pid(top.any());
        assert_eq!(remote.start_child(trainer("one")).await, Err(StartChildError::StaysHere));
        assert_eq!(top.start_child(trainer("one")).await.unwrap().node(), b.name());
    });
}

#[test]
fn the_only_children_of_many_supervisors_spread_over_the_matching_nodes() {
    simulate(async |world| {
        let [boss] = labelled(&world, ["boss"], &[]).await;
        labelled(&world, ["g1", "g2", "g3"], GPU).await;
        for _ in 0..6 {
            Supervisor::one_for_one().child(trainer("only")).start(&boss).await.unwrap();
        }
        sleep(secs(1)).await;
        assert_eq!(places(&boss), ["g1", "g1", "g2", "g2", "g3", "g3"]);
    });
}
