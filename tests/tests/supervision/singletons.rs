//! The spec of a singleton means the same on one node and on three.

use starlings::Backoff;
use starlings::prelude::*;
use starlings::supervision::{AutoShutdown, ChildState};
use starlings_fixtures::{Fallible, secs, seeds};
use tokio::time::sleep;

use super::host;
use super::part::{Helper, Ledger, PartMethods as _};

pub(super) async fn start_on_each(
    nodes: &[Node],
    child: &ChildSpec,
) -> Fallible<Vec<Pid<Supervisor>>> {
    let mut supervisors = Vec::new();
    for node in nodes {
        node.ready().await;
        supervisors.push(Supervisor::one_for_one().child(child.clone()).start(node).await?);
        sleep(secs(1)).await;
    }
    Ok(supervisors)
}

// promise: supervisor.successor
#[test]
fn a_transient_singleton_that_has_finished_runs_again_only_on_request() {
    seeds(3).run(async |world| {
        let nodes = world.start(["a", "b", "c"], host).await?;
        let ledger = Ledger::new();
        let child = ledger.plan("payout").child().cluster_name("payout").transient();
        let supervisors = start_on_each(&nodes, &child).await?;
        ledger.one("payout").finish()?;
        sleep(secs(10)).await;
        assert_eq!(supervisors[1].which_children().await?[0].state, ChildState::Stopped);
        world.kill(&nodes[0]);
        start_on_each(&world.start(["late"], host).await?, &child).await?;
        sleep(secs(60)).await;
        assert_eq!(ledger.with(|it| it.starts.len()), 1);
        supervisors[2].restart_child("payout".to_owned()).await??;
        ledger.one("payout").fail()?;
        sleep(secs(10)).await;
        assert_eq!(ledger.ids(), ["payout"], "the old announcements do not end the new run");
        Ok(())
    });
}

#[test]
fn the_standbys_learn_of_the_finish_even_if_each_node_exits_with_its_supervisor() {
    seeds(5).run(async |world| {
        let nodes = world.start(["a", "b", "c"], host).await?;
        let ledger = Ledger::new();
        let child = ledger.plan("payout").child().cluster_name("payout").transient().significant();
        let mut programs = Vec::new();
        for node in nodes {
            let tree = Supervisor::one_for_one().auto_shutdown(AutoShutdown::AnySignificant);
            let top = tree.child(child.clone()).start(&node).await?;
            programs.push(world.spawn(async move {
                node.monitor(&top).await;
                node.shutdown().await;
            }));
            sleep(secs(1)).await;
        }
        ledger.one("payout").finish()?;
        sleep(secs(30)).await;
        assert_eq!(ledger.with(|it| it.starts.len()), 1);
        assert!(programs.iter().all(|program| program.is_finished()));
        Ok(())
    });
}

#[test]
fn a_temporary_singleton_runs_once() {
    seeds(1).run(async |world| {
        let nodes = world.start(["a", "b", "c"], host).await?;
        let ledger = Ledger::new();
        let child = ledger.plan("payout").child().cluster_name("payout").temporary();
        start_on_each(&nodes[..2], &child).await?;
        ledger.one("payout").fail()?;
        sleep(secs(10)).await;
        start_on_each(&nodes[2..], &child).await?;
        sleep(secs(60)).await;
        assert_eq!(ledger.with(|it| it.starts.len()), 1);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_singleton_outlasts_an_outage_on_any_number_of_nodes_and_each_keeps_to_its_backoff() {
    for names in [&["a"][..], &["a", "b", "c"]] {
        for backoff in [None, Some(Backoff::new(secs(10), secs(60)))] {
            seeds(1).run(async |world| {
                let nodes = world.start_all(names, host).await?;
                let ledger = Ledger::new();
                let child = ledger.plan("billing").child().cluster_name("billing");
                start_on_each(&nodes, &backoff.into_iter().fold(child, ChildSpec::backoff)).await?;
                ledger.with(|it| it.broken.extend(nodes.iter().map(|node| node.name().clone())));
                ledger.one("billing").fail()?;
                sleep(secs(120)).await;
                let starts = ledger.with(|it| it.starts.len());
                assert!(backoff.is_none() || starts <= 1 + 4 * nodes.len(), "{starts}");
                ledger.with(|it| it.broken.clear());
                sleep(secs(70)).await;
                assert_eq!(ledger.ids(), ["billing"]);
                Ok(())
            });
        }
    }
}

#[test]
fn a_standby_waits_for_the_helpers_of_the_old_instance() {
    seeds(1).run(async |world| {
        let nodes = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let helper = Helper::Linked(ledger.plan("helper").slow(secs(4)));
        let child = ledger.plan("billing").with(helper).child().cluster_name("billing");
        let supervisors = start_on_each(&nodes, &child).await?;
        nodes[0].kill(&supervisors[0]);
        sleep(secs(10)).await;
        assert_eq!(ledger.one("helper").any().node(), nodes[1].name());
        ledger.assert_no_overlap();
        Ok(())
    });
}

#[test]
fn a_transient_singleton_that_is_stopped_with_shutdown_does_not_run_again() {
    seeds(1).run(async |world| {
        let nodes = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let child = ledger.plan("payout").child().cluster_name("payout").transient();
        start_on_each(&nodes, &child).await?;
        nodes[0].stop(&ledger.one("payout"), ExitReason::Shutdown);
        sleep(secs(60)).await;
        assert_eq!(ledger.with(|it| it.starts.len()), 1);
        Ok(())
    });
}

#[test]
fn a_transient_singleton_that_is_interrupted_moves_to_a_standby() {
    for cause in ["link", "gives up", "node"] {
        seeds(1).run(async |world| {
            let nodes = world.start(["a", "b"], host).await?;
            let ledger = Ledger::new();
            let mut child = ledger.plan("import").with(Helper::Linked(ledger.plan("db"))).child();
            if cause == "gives up" {
                let branch = Supervisor::one_for_one().intensity(0, secs(1));
                child = branch.child(child).into_child("branch");
            }
            start_on_each(&nodes, &child.cluster_name("import").transient()).await?;
            match cause {
                "link" => nodes[0].stop(&ledger.one("db"), ExitReason::Shutdown),
                "gives up" => ledger.one("import").fail()?,
                _ => nodes[0].shutdown().await,
            }
            sleep(secs(1)).await;
            assert_eq!(ledger.one("import").any().node(), nodes[1].name(), "{cause}");
            Ok(())
        });
    }
}

#[test]
fn a_singleton_whose_local_name_is_taken_fails_its_tree() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let tree = Supervisor::one_for_one()
            .child(ledger.plan("first").child().name("db"))
            .child(ledger.plan("second").child().name("db").cluster_name("billing"));
        let error = tree.start(&a).await.unwrap_err().to_string();
        assert!(error.contains(r#""second""#) && error.contains(r#""db""#), "{error}");
        Ok(())
    });
}
