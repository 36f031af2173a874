//! A transient singleton runs once, whatever its supervisor is doing when it finishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{ms, secs, seeds};
use tokio::time::sleep;

use super::host;
use super::part::{Ledger, PartMethods as _, Plan};

struct Migration;

#[actor]
impl Migration {
    fn init(time: Duration, reason: ExitReason, runs: Arc<AtomicUsize>, cx: &mut Cx<Self>) -> Self {
        runs.fetch_add(1, Relaxed);
        cx.pid().migrate(time, reason).unwrap();
        Self
    }

    #[cast]
    async fn migrate(&mut self, time: Duration, reason: ExitReason, cx: &mut Cx<Self>) {
        sleep(time).await;
        cx.stop(reason);
    }
}

#[test]
fn a_singleton_that_finishes_while_its_supervisor_starts_or_stops_runs_once() {
    for case in
        ["shutdown", "drain", "short drain", "stop", "start", "dynamic", "start, own shutdown"]
    {
        seeds(1).run(async |world| {
            let drain_time = match case {
                "drain" => secs(10),
                "short drain" => secs(1),
                _ => secs(0),
            };
            let [a, b] = world
                .start(["a", "b"], async move |builder: NodeBuilder| {
                    builder.drain_within(drain_time).start().await
                })
                .await?;
            let runs = Arc::<AtomicUsize>::default();
            let reason = if case == "start, own shutdown" {
                ExitReason::Shutdown
            } else {
                ExitReason::Normal
            };
            let child = spec::<Migration>((secs(4), reason, Arc::clone(&runs)))
                .cluster_name("migration")
                .transient();
            let tree = Supervisor::one_for_one().child(child.clone());

            let slow = Plan { start_time: secs(10), ..Ledger::new().plan("slow") };
            let first = match case {
                "start" | "start, own shutdown" => {
                    tree.clone().child(slow.child().start_timeout(secs(11)))
                }
                "dynamic" => Supervisor::dynamic(),
                _ => tree.clone(),
            };
            let top = a.spawn::<Supervisor>(first).timeout(secs(20)).start();
            if case == "dynamic" {
                top.start_child(child).await?;
            }
            sleep(ms(500)).await;
            tree.start(&b).await?;
            sleep(ms(500)).await;

            match case {
                "start" | "start, own shutdown" | "dynamic" => {}
                "stop" => a.stop(&top, ExitReason::Shutdown),
                _ => a.shutdown().await,
            }
            sleep(secs(15)).await;
            assert_eq!(runs.load(Relaxed), 1, "{case}");
            Ok(())
        });
    }
}

#[test]
fn a_placed_singleton_runs_once_without_an_announcement_from_its_supervisor() {
    for case in ["late", "killed", "start", "stop"] {
        seeds(2).run(async |world| {
            let [a, b, c] = world.start(["a", "b", "c"], host).await?;
            let ledger = Ledger::new();
            let on_c = Placement::FirstOf(vec![c.name().clone()]);
            let child = ledger.plan("payout").placed(on_c).cluster_name("payout").transient();
            let tree = Supervisor::one_for_one().child(child);

            let start_time = if case == "start" { secs(10) } else { secs(0) };
            let slow = Plan { start_time, ..Ledger::new().plan("slow").slow(secs(4)) };
            let first = tree.clone().child(slow.child().start_timeout(secs(11)));
            let top = a.spawn::<Supervisor>(first).timeout(secs(20)).start();
            sleep(ms(500)).await;
            tree.start(&b).await?;
            sleep(ms(500)).await;

            match case {
                "late" | "killed" => world.pause(&a),
                "stop" => a.stop(&top, ExitReason::Shutdown),
                _ => {}
            }
            ledger.one("payout").finish()?;
            sleep(secs(1)).await;
            if case == "killed" {
                world.kill(&a);
            }

            sleep(secs(12)).await;
            assert_eq!(ledger.with(|entries| entries.starts.len()), 1, "{case}");
            Ok(())
        });
    }
}

#[test]
fn a_singleton_runs_once_if_its_node_dies_as_soon_as_the_name_is_free() {
    seeds(5).run(async |world| {
        let nodes = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let child = ledger.plan("payout").child().cluster_name("payout").transient();
        super::singletons::start_on_each(&nodes, &child).await?;
        world.delay(&nodes[0], &nodes[1], ms(1)..=ms(200));

        ledger.one("payout").finish()?;
        while nodes[1].names().whereis("payout").is_some() {
            sleep(ms(1)).await;
        }
        world.reset(&nodes[0], &nodes[1]);
        world.power_off(&nodes[0]);

        sleep(secs(40)).await;
        assert_eq!(ledger.with(|entries| entries.starts.len()), 1);
        Ok(())
    });
}

#[test]
fn a_singleton_that_is_started_again_has_the_standbys_that_were_not_terminated() {
    for again in [0, 1] {
        seeds(1).run(async |world| {
            let nodes = world.start(["a", "b", "c"], host).await?;
            let ledger = Ledger::new();
            let child = ledger.plan("payout").child().cluster_name("payout").transient();
            let supervisors = super::singletons::start_on_each(&nodes, &child).await?;
            ledger.one("payout").finish()?;
            sleep(secs(1)).await;

            ledger.with(|entries| entries.broken.insert(nodes[again].name().clone()));
            supervisors[again].restart_child("payout".into()).await?.unwrap_err();
            sleep(secs(5)).await;
            assert!(ledger.ids().is_empty(), "a failed start leaves it finished");

            ledger.with(|entries| entries.broken.clear());
            supervisors[2].terminate_child("payout".into()).await??;
            supervisors[again].restart_child("payout".into()).await??;
            sleep(secs(1)).await;
            assert_eq!(nodes[2].names().standbys()[0].next.len(), 1);

            nodes[again].shutdown().await;
            sleep(secs(1)).await;
            assert_eq!(ledger.one("payout").any().node(), nodes[1 - again].name());
            Ok(())
        });
    }
}
