//! A child that cannot run at present is pending, and its supervisor keeps running.

use starlings::Backoff;
use starlings::inspection::Query;
use starlings::prelude::*;
use starlings::supervision::{ChildState, SupervisorSpec};
use starlings_fixtures::{Fallible, ms, secs, seeds};
use tokio::time::{Instant, sleep};

use super::part::{Helper, Ledger, PartMethods as _, Plan};
use super::{boss, host};

/// Returns a supervisor with children `w0`, `w1` and so on.
fn farm(ledger: Ledger, count: usize, placement: &Placement) -> SupervisorSpec {
    let workers = (0..count).map(|at| ledger.plan(&format!("w{at}")).placed(placement.clone()));
    workers.fold(Supervisor::one_for_one(), SupervisorSpec::child)
}

/// Returns the causes of the problems `ChildPending` on a node.
async fn pending_causes(node: &Node) -> Fallible<Vec<String>> {
    let report = node.report(node.name(), Query::new("problems")).await?;
    let rows = report.column("kind").zip(report.column("why"));
    let pending = rows.filter(|(kind, _)| kind.to_string() == "ChildPending");
    Ok(pending.map(|(_, why)| why.to_string()).collect())
}

// promise: supervisor.placement
#[test]
fn every_placement_avoids_a_node_on_which_the_type_fails_to_start() {
    seeds(1).run(async |world| {
        // A node that is no candidate breaks ties by the hash of its name. This one prefers `a`.
        let [boss] = world.start(["chief"], boss).await?;
        let [a, b] = world.start(["a", "b"], host).await?;
        sleep(secs(1)).await;
        let first = Placement::choose(|all| all.first().map(|it| it.node.clone()));
        let in_order = Placement::FirstOf(vec![a.name().clone(), b.name().clone()]);
        for placement in [Placement::Spread, in_order, first] {
            let ledger = Ledger::new();
            let top = farm(ledger, 1, &placement).start(&boss).await?;
            assert_eq!(ledger.one("w0").any().node(), a.name(), "old failures are forgotten");
            ledger.with(|it| it.broken.insert(a.name().clone()));
            ledger.one("w0").fail()?;
            sleep(secs(1)).await;
            top.start_child(ledger.plan("later").placed(placement)).await?;
            let starts = [&a, &a, &b, &b].map(|node| node.name().clone());
            assert_eq!(ledger.with(|it| it.starts.clone()), starts);
            sleep(secs(31)).await;
        }
        Ok(())
    });
}

#[test]
fn a_tree_starts_beside_a_broken_node_and_fails_at_once_if_all_are_broken() {
    seeds(1).run(async |world| {
        let [boss] = world.start(["boss"], boss).await?;
        let [a, b] = world.start(["a", "b"], host).await?;
        sleep(secs(1)).await;
        let ledger = Ledger::new();
        ledger.with(|it| it.broken.insert(a.name().clone()));
        farm(ledger, 4, &Placement::Spread).start(&boss).await?;
        assert_eq!(ledger.with(|it| std::mem::take(&mut it.starts).len()), 5);
        ledger.with(|it| it.broken.insert(b.name().clone()));
        let error = farm(ledger, 1, &Placement::Spread).start(&boss).await.unwrap_err().to_string();
        assert!(error.contains(r#""w0""#) && error.contains("no device"), "{error}");
        assert_eq!(ledger.with(|it| it.starts.len()), 2);
        Ok(())
    });
}

#[test]
fn children_spread_again_after_an_outage_that_all_nodes_shared() {
    seeds(2).run(async |world| {
        let nodes = world.start(["a", "b", "c"], host).await?;
        let ledger = Ledger::new();
        farm(ledger, 3, &Placement::Spread).start(&nodes[0]).await?;
        ledger.with(|it| it.broken.extend(nodes.iter().map(|node| node.name().clone())));
        for id in ledger.ids() {
            ledger.one(&id).fail()?;
        }
        sleep(secs(60)).await;
        ledger.with(|it| it.broken.clear());
        sleep(secs(5)).await;
        let mut places: Vec<_> =
            ledger.ids().iter().map(|id| ledger.one(id).any().node().clone()).collect();
        places.sort();
        assert_eq!(places, nodes.map(|node| node.name().clone()));
        Ok(())
    });
}

// promise: supervisor.standby
#[test]
fn a_child_with_a_backoff_outlasts_an_outage_and_is_shown_as_pending() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let child = ledger.plan("orders").child().backoff(Backoff::new(ms(100), secs(10)));
        let top = Supervisor::one_for_one().child(child).start(&a).await?;
        ledger.with(|it| it.broken.insert(a.name().clone()));
        ledger.one("orders").fail()?;
        sleep(secs(600)).await;
        assert_eq!(top.which_children().await?[0].state, ChildState::Restarting);
        assert_eq!(pending_causes(&a).await?, ["init failed: Error: no device"]);
        ledger.with(|it| it.broken.clear());
        sleep(secs(10)).await;
        assert_eq!(ledger.ids(), ["orders"]);
        Ok(())
    });
}

#[test]
fn an_initial_child_waits_its_start_timeout_for_a_node() {
    seeds(1).run(async |world| {
        let [boss] = world.start(["boss"], boss).await?;
        let ledger = Ledger::new();
        let began = Instant::now();
        let error = farm(ledger, 1, &Placement::Spread).start(&boss).await.unwrap_err().to_string();
        assert!(error.contains(r#""w0""#) && error.contains("no available node"), "{error}");
        assert_eq!(began.elapsed().as_secs(), 5);
        let patient = ledger.plan("w").placed(Placement::Spread).start_timeout(secs(600));
        let tree = Supervisor::one_for_one()
            .child(Supervisor::one_for_one().child(patient).into_child("pool"));
        let node = boss.clone();
        let started = boss.task(async move { tree.start(&node).await });
        sleep(secs(300)).await;
        world.start(["a"], host).await?;
        started.await??;
        assert_eq!(ledger.ids(), ["w"]);
        Ok(())
    });
}

#[test]
fn a_shutdown_does_not_wait_for_a_tree_that_waits_for_a_node() {
    seeds(1).run(async |world| {
        let [boss] = world.start(["boss"], boss).await?;
        let child = Ledger::new().plan("w").placed(Placement::Spread).start_timeout(secs(600));
        let node = boss.clone();
        drop(boss.task(async move { Supervisor::one_for_one().child(child).start(&node).await }));
        sleep(secs(10)).await;
        let began = Instant::now();
        boss.shutdown().await;
        assert!(began.elapsed() < secs(3));
        Ok(())
    });
}

#[test]
fn only_the_timeouts_of_its_children_limit_the_start_of_a_tree() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let slow = |at: u8| Plan { start_time: secs(4), ..ledger.plan(&at.to_string()) }.child();
        let tree = (0..20).map(slow).fold(Supervisor::one_for_one(), SupervisorSpec::child);
        a.spawn::<Supervisor>(Supervisor::one_for_one().child(tree.into_child("branch"))).await?;
        assert_eq!(ledger.ids().len(), 20);
        Ok(())
    });
}

#[test]
fn the_shutdown_of_a_node_is_no_crash_of_the_services_whose_helpers_ran_there() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let services = (0..6).map(|at| {
            let helper = Helper::LinkedOn(b.name().clone(), ledger.plan(&format!("helper{at}")));
            ledger.plan(&format!("service{at}")).with(helper).child()
        });
        services.fold(Supervisor::one_for_one(), SupervisorSpec::child).start(&a).await?;
        b.shutdown().await;
        sleep(secs(60)).await;
        world.restart(&b).await?;
        sleep(secs(20)).await;
        assert_eq!(ledger.ids().len(), 12);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_node_that_flaps_for_ten_minutes_costs_one_start_each_time() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        farm(ledger, 4, &Placement::FirstOf(vec![b.name().clone()])).start(&a).await?;
        for _ in 0..200 {
            world.reset(&a, &b);
            sleep(secs(3)).await;
        }
        sleep(secs(30)).await;
        assert_eq!(ledger.ids().len(), 4);
        assert!(ledger.with(|it| it.starts.len()) <= 4 * 201);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn ten_thousand_children_wait_for_a_node() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let [boss] = world.start(["boss"], boss).await?;
        let [a] = world.start(["a"], host).await?;
        sleep(secs(1)).await;
        let ledger = Ledger::new();
        let top = farm(ledger, 10_000, &Placement::Spread).start(&boss).await?;
        world.kill(&a);
        sleep(secs(2)).await;
        assert_eq!(top.count_children().await?.active, 0);
        assert!((1..100).contains(&pending_causes(&boss).await?.len()));
        world.restart(&a).await?;
        sleep(secs(10)).await;
        assert_eq!(top.count_children().await?.active, 10_000);
        Ok(())
    });
}

#[test]
fn a_placement_function_that_panics_is_named_as_the_cause() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let once = Placement::choose(move |all| {
            assert!(ledger.with(|it| it.starts.is_empty()), "a bug in the function");
            all.first().map(|it| it.node.clone())
        });
        let top = farm(ledger, 1, &once).start(&a).await?;
        ledger.one("w0").fail()?;
        sleep(secs(10)).await;
        assert!(a.is_alive(top.any()));
        assert_eq!(
            pending_causes(&a).await?,
            ["the placement function panicked: Panic: a bug in the function"]
        );
        Ok(())
    });
}

#[test]
fn a_node_is_avoided_after_two_failed_requests_in_a_row_but_not_after_one() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        sleep(secs(1)).await;
        let top = Supervisor::dynamic().start(&a).await?;
        let in_order = Placement::FirstOf(vec![a.name().clone(), b.name().clone()]);
        for (failures, expected) in [(1, &a), (2, &b)] {
            let start = || top.start_child(ledger.plan("w").placed(in_order.clone()));
            ledger.with(|it| it.broken.insert(a.name().clone()));
            for _ in 0..failures {
                start().await.unwrap_err();
            }
            ledger.with(|it| it.broken.clear());
            assert_eq!(start().await?.node(), expected.name());
        }
        Ok(())
    });
}

#[test]
fn a_branch_that_restarts_while_a_child_has_no_node_starts_its_other_children_once() {
    seeds(1).run(async |world| {
        let [boss] = world.start(["boss"], boss).await?;
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let pool = farm(ledger, 1, &Placement::Spread).into_child("pool");
        let branch = Supervisor::one_for_one().name("branch").child(ledger.plan("plain").child());
        let tree = Supervisor::one_for_one().child(branch.child(pool).into_child("branch"));
        tree.start(&boss).await?;
        world.kill(&a);
        sleep(secs(10)).await;
        boss.kill(&boss.whereis("branch").unwrap());
        sleep(secs(120)).await;
        world.restart(&a).await?;
        sleep(secs(10)).await;
        let starts = [&boss, &a, &boss, &a].map(|node| node.name().clone());
        assert_eq!(ledger.with(|it| it.starts.clone()), starts);
        Ok(())
    });
}

#[test]
fn a_plain_child_that_cannot_start_escalates_although_its_sibling_could_be_pending() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let branch = Supervisor::one_for_one()
            .child(ledger.plan("singleton").child().cluster_name("singleton"))
            .child(ledger.plan("plain").child());
        let top = Supervisor::one_for_one().child(branch.into_child("branch")).start(&a).await?;
        ledger.with(|it| it.broken.insert(a.name().clone()));
        ledger.one("plain").fail()?;
        sleep(secs(10)).await;
        assert!(!a.is_alive(top.any()));
        Ok(())
    });
}
