//! A service's definition in a simulated world.

use starlings::internal::testing::NodeBuilderForTesting;
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, ms, secs, seeds};
use starlings_runner::StartError;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

use super::shop::{Printer, PrinterMethods as _, shop};

async fn on_voters(builder: NodeBuilder) -> Result<Node, StartError> {
    shop()
        .start_on(builder.tables(TablesConfig::voters(["a@test", "b@test", "c@test"]).in_memory()))
        .await
}

#[test]
fn a_shutdown_finishes_the_accepted_calls() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], async |it| shop().start_on(it).await).await?;
        sleep(secs(5)).await;
        let printer = a.pid::<Printer>(&b.whereis("printer").unwrap());
        let calls: Vec<_> = (0..5).map(|_| printer.label().send()).collect();
        sleep(ms(100)).await;
        b.shutdown_within(secs(8)).await;
        for call in calls {
            call.await?;
        }
        Ok(())
    });
}

#[test]
fn the_node_shuts_down_when_its_supervisor_gives_up() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], async |it| shop().start_on(it).await).await?;
        a.named::<Printer>("printer").unwrap().jam()?;
        Ok(until(DEADLINE, async || a.is_released()).await?)
    });
}

#[test]
fn a_tree_that_fails_to_start_fails_the_start() {
    seeds(1).run(async |world| {
        let start =
            async |it| shop().tree_with(async |_| Err("no paper".into())).start_on(it).await;
        assert_eq!(world.start(["a"], start).await.unwrap_err().to_string(), "no paper");
        Ok(())
    });
}

#[test]
fn the_tree_starts_only_with_a_quorum() {
    seeds(1).run(async |world| {
        let own = world.clone();
        let first = world.spawn(async move { own.start(["a"], on_voters).await.unwrap() });
        sleep(secs(120)).await;
        assert!(!first.is_finished());
        world.start(["b", "c"], on_voters).await?;
        let [a] = first.await?;
        assert!(a.whereis("printer").is_some());
        Ok(())
    });
}

/// Goal: with 3 voters and 12 pods, a surge of three pods exceeds the 16 replicas, but every started pod can read.
#[test]
#[ignore = "very slow"]
fn a_rollout_keeps_local_reads() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let [a, ..] = world.start(["a", "b", "c"], on_voters).await?;
        a.open_table::<u64, u64>("prices").await?.put(&0, &7).await?;
        let old = world.start_all((0..12).map(|it| format!("old{it}")), on_voters).await?;
        let pods = ["new0", "new1", "new2"].map(|name| {
            let world = world.clone();
            world.clone().spawn(async move {
                let [pod] = world.start([name], on_voters).await.unwrap();
                pod.open_table::<u64, u64>("prices").await.unwrap().get(&0).unwrap()
            })
        });
        sleep(secs(5)).await;
        assert_eq!(pods.iter().filter(|pod| pod.is_finished()).count(), 1);

        for pod in &old[..3] {
            pod.shutdown().await;
        }
        for pod in pods {
            assert_eq!(pod.await?, Some(7));
        }
        Ok(())
    });
}

#[test]
fn the_schema_lock_sees_the_types_and_named_values() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let builder = shop().into_builder();
    assert!(builder.has_named_values());
    starlings_testing::Schemas::of(&builder).accept(&path).unwrap();
    assert!(std::fs::read_to_string(path).unwrap().contains("test.printer"));
}

#[test]
fn a_runner_and_its_futures_can_move_between_threads() {
    fn assert_send(_: impl Send) {}
    assert_send(shop());
    assert_send(shop().run_tree());
    assert_send(shop().run(async |node, stop| {
        stop.await;
        node.tables().ready().await
    }));
    assert_send(async { anyhow::Ok(shop().start_on(Node::builder("a@test")).await?) });
}
