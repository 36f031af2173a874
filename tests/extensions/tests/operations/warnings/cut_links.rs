//! A cut link is told apart from a dead peer and from a partition.

use starlings::prelude::*;
use starlings_fixtures::world::{mesh, silence};
use starlings_fixtures::{secs, simulate};
use tokio::time::sleep;

use super::Warnings;

fn cut_links(node: &Node) -> Vec<String> {
    let problems = node.problems().into_iter().filter(|problem| problem.kind == "CutLink");
    problems.map(|problem| problem.why).collect()
}

#[test]
fn both_ends_of_a_cut_link_name_a_node_that_reaches_the_other_and_advise_detours() {
    simulate(async |world| {
        let warnings = Warnings::listen();
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |node| node).await;
        world.partition(&[&a], &[&c]);
        sleep(secs(25)).await;

        assert!(cut_links(&a)[0].starts_with("b@test still reaches c@test"));
        assert!(cut_links(&c)[0].starts_with("b@test still reaches a@test"));
        assert_eq!(cut_links(&b), [""; 0]);

        sleep(secs(60)).await;
        let line = warnings.only("node=a@test peer=c@test reached_by=b@test");
        assert!(line.contains("STARLINGS_RECOVERY=detour"), "{line}");
        assert_eq!(warnings.containing("start that node"), [""; 0]);
    });
}

#[test]
fn nodes_that_a_firewall_has_always_kept_apart_report_no_problem() {
    simulate(async |world| {
        let [hub, a] = mesh(&world, ["hub", "a"], |node| node).await;
        let warnings = Warnings::listen();
        let behind_firewall =
            async |builder: starlings::NodeBuilder| builder.starting().start().await;
        let [b] = world.start(["b"], behind_firewall).await.unwrap();
        world.partition(&[&a], &[&b]);
        sleep(secs(60)).await;

        assert_eq!(hub.nodes().len(), 2);
        assert!(!warnings.containing("reached_by=hub@test").is_empty());
        assert_eq!([cut_links(&a), cut_links(&b)], [[""; 0]; 2]);
    });
}

/// Sequence: the nodes reconnect one by one, each after its own backoff, so some reach a peer that others have not dialled again.
#[test]
fn a_partition_that_heals_and_a_peer_that_restarts_are_no_cut_links() {
    simulate(async |world| {
        let [a, b, c, d] = mesh(&world, ["a", "b", "c", "d"], |node| node).await;
        silence(&world, &d);
        sleep(secs(120)).await;
        world.heal();
        sleep(secs(60)).await;
        assert_eq!(cut_links(&d), [""; 0]);

        world.crash(&d);
        sleep(secs(120)).await;
        world.restart(&d).await.unwrap();
        sleep(secs(60)).await;
        for node in [&a, &b, &c] {
            assert_eq!(cut_links(node), [""; 0]);
        }
    });
}
