//! A transient child with a strong name runs once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{ms, secs, seeds};
use tokio::time::sleep;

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
fn a_short_singleton_with_a_strong_name_runs_once_on_nodes_that_start_together() {
    for boot_time in [secs(0), secs(5)] {
        seeds(2).run(async |world| {
            let voter = async |builder: NodeBuilder| {
                builder
                    .tables(TablesConfig::voters(["a@test", "b@test", "c@test"]).in_memory())
                    .start()
                    .await
            };
            let nodes = world.start(["a", "b", "c"], voter).await?;
            sleep(boot_time).await;
            let runs = Arc::<AtomicUsize>::default();
            let child = spec::<Migration>((ms(0), ExitReason::Normal, Arc::clone(&runs)))
                .strong_name("migration")
                .transient();
            for node in &nodes {
                let _ = node
                    .spawn::<Supervisor>(Supervisor::one_for_one().child(child.clone()))
                    .start();
            }
            sleep(secs(20)).await;
            assert_eq!(runs.load(Relaxed), 1);
            Ok(())
        });
    }
}
