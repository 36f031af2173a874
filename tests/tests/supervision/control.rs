//! A child can be controlled in every state, by its supervisor's callers and by its owner.

use starlings::prelude::*;
use starlings::supervision::{Backoff, spec_once};
use starlings_fixtures::{ms, secs, seeds};
use tokio::time::sleep;

use super::host;
use super::part::{Ledger, Part, PartMethods as _, Plan};

struct Owner;

#[actor]
impl Owner {
    fn init(restarts: Option<usize>, cx: &mut Cx<Self>) -> Self {
        if let Some(restarts) = restarts {
            cx.children_intensity(restarts, secs(5));
        }
        Self
    }

    #[call]
    async fn add(&mut self, child: ChildSpec, cx: &mut Cx<Self>) -> Ref<Part> {
        let (child, address) = child.with_ref(cx.node());
        cx.start_child(child).await.unwrap();
        address
    }

    #[call]
    async fn remove(&mut self, child: Ref<Part>, cx: &mut Cx<Self>) {
        cx.stop_child(&child).await;
    }
}

fn patient(plan: Plan) -> ChildSpec {
    plan.child().backoff(Backoff::new(ms(100), ms(200)))
}

// promise: supervisor.intensity
#[test]
fn crashes_with_a_backoff_are_reported_and_count_only_towards_a_limit_that_was_set() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        for is_set in [false, true] {
            let ledger = Ledger::new();
            let tree = Supervisor::one_for_one().child(patient(ledger.plan("db")));
            let top = if is_set { tree.intensity(3, secs(5)) } else { tree }.start(&a).await?;
            for crash_count in 1..=4 {
                ledger.one("db").fail()?;
                sleep(secs(1)).await;
                let is_reported =
                    a.problems().iter().any(|problem| problem.kind == "ChildKeepsFailing");
                assert!(is_set || is_reported == (crash_count >= 3));
            }
            assert_eq!(a.is_alive(top.any()), !is_set);
        }
        Ok(())
    });
}

#[test]
fn a_child_that_starts_pending_runs_after_the_outage() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let child = |id| ledger.plan(id).child().may_start_pending();
        ledger.with(|entries| entries.broken.insert(a.name().clone()));

        let top = Supervisor::one_for_one().child(child("a")).start(&a).await?;
        top.start_child(child("b").cluster_name("b")).await?;
        Supervisor::rest_for_one()
            .child(child("c"))
            .child(ledger.plan("d").child())
            .start(&a)
            .await?;
        a.spawn::<Owner>(None).await?.add(child("e").temporary()).await?;
        sleep(secs(20)).await;

        ledger.with(|entries| entries.broken.clear());
        sleep(secs(3)).await;
        assert_eq!(ledger.ids(), ["a", "b", "c", "d", "e"]);
        Ok(())
    });
}

#[test]
fn a_child_can_be_removed_in_every_state() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let top = Supervisor::dynamic().start(&a).await?;
        let owner = a.spawn::<Owner>(None).await?;
        for state in ["pending", "waiting", "starting"] {
            for by in ["pid", "id", "ref", "name"] {
                let ledger = Ledger::new();
                if state == "pending" {
                    ledger.with(|entries| entries.broken.insert(a.name().clone()));
                }
                let plan = Plan { start_time: secs(1), ..ledger.plan("db") };
                let child = patient(plan).name("db").may_start_pending();
                let crash = async || {
                    ledger.live("db").iter().for_each(|pid| a.kill(pid));
                    sleep(ms(if state == "starting" { 500 } else { 10 })).await;
                };

                if matches!(by, "pid" | "id") {
                    let pid = top.start_child(child).await?;
                    crash().await;
                    if by == "pid" {
                        top.terminate_pid(pid)
                    } else {
                        top.terminate_child("db".into())
                    }
                    .await??;
                } else {
                    let address = owner.add(child).await?;
                    crash().await;
                    owner.remove(if by == "ref" { address } else { a.get("db") }).await?;
                }

                ledger.with(|entries| entries.broken.clear());
                sleep(secs(2)).await;
                assert!(ledger.ids().is_empty(), "{state}, by {by}");
            }
        }
        Ok(())
    });
}

#[test]
fn an_owner_whose_children_finish_too_often_is_told_of_transient() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        for limit in [None, Some(10)] {
            let ledger = Ledger::new();
            let owner = a.spawn::<Owner>(limit).await?;
            let exit = a.monitor(&owner);
            owner.add(ledger.plan("download").child()).await?;
            for _ in 0..=limit.unwrap_or(3) {
                ledger.one("download").finish()?;
                sleep(ms(10)).await;
            }
            assert!(exit.await.reason.to_string().contains("`transient`"));
        }
        Ok(())
    });
}

#[test]
fn a_significant_child_stops_its_owner_unless_the_owner_has_stopped_it() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        for fails in [false, true] {
            let ledger = Ledger::new();
            let writer = || spec_once::<Part>(ledger.plan("writer")).significant();
            let owner = a.spawn::<Owner>(None).await?;
            let exit = a.monitor(&owner);
            owner.remove(owner.add(writer()).await?).await?;

            let second = owner.add(writer()).await?;
            if fails {
                second.fail()?;
                assert!(exit.await.reason.to_string().contains("one bad request"));
            } else {
                second.finish()?;
                assert_eq!(exit.await.reason, ExitReason::Normal);
            }
        }
        Ok(())
    });
}

#[test]
fn a_singleton_that_keeps_crashing_moves_despite_its_backoff() {
    seeds(1).run(async |world| {
        let nodes = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let child = patient(ledger.plan("feed")).cluster_name("feed");
        super::singletons::start_on_each(&nodes, &child).await?;

        for index in [0, 0, 0, 1, 1, 1, 0, 0] {
            let feed = ledger.one("feed");
            assert_eq!(feed.any().node(), nodes[index].name());
            feed.fail_calling().await.unwrap_err();
            sleep(secs(1)).await;
        }
        ledger.assert_no_overlap();
        Ok(())
    });
}

#[test]
fn casts_to_a_local_name_wait_for_a_supervisor_on_another_node() {
    for end in ["recovery", "removal", "shutdown"] {
        seeds(1).run(async |world| {
            let [a, b] = world.start(["a", "b"], host).await?;
            let ledger = Ledger::new();
            let child = ledger.plan("db").placed(Placement::FirstOf(vec![b.name().clone()]));
            let child = child.name("db").transient().backoff(Backoff::new(secs(5), secs(10)));
            let top = Supervisor::one_for_one().child(child).start(&a).await?;

            ledger.with(|entries| entries.broken.insert(b.name().clone()));
            ledger.one("db").fail()?;
            sleep(secs(1)).await;
            let letters = b.dead_letters();
            b.get::<Part>("db").finish()?;
            sleep(secs(60)).await;
            assert!(letters.is_empty());

            if end == "recovery" {
                ledger.with(|entries| entries.broken.clear());
                sleep(secs(15)).await;
                assert_eq!(ledger.with(|entries| entries.terminated.len()), 2);
            } else if end == "removal" {
                top.terminate_child("db".into()).await??;
                top.delete_child("db".into()).await??;
                sleep(secs(1)).await;
            } else {
                a.shutdown().await;
                sleep(secs(35)).await;
            }
            assert_eq!(letters.len(), usize::from(end != "recovery"), "{end}");
            Ok(())
        });
    }
}
