//! The report `residents` says when and why each resident has last started.

use starlings::inspection::{Cell, Query};
use starlings_fixtures::log_to;
use tempfile::NamedTempFile;

use super::*;

const ID: &str = "s0";

/// Returns the node of the resident, the whole seconds since its start, and the reason for that.
async fn last_start(world: &World) -> Fallible<(Node, u64, String)> {
    for node in world.nodes() {
        let report = node.report(node.name(), Query::new("residents")).await?;
        if let Some(Cell::Time(age)) = report.cell(0, "age") {
            return Ok((node, age.as_secs(), report.cell(0, "start_reason").unwrap().to_string()));
        }
    }
    Err("the resident has not started".into())
}

/// Waits for a start that is about to happen, checks its reason, and returns its node.
async fn expect_start(world: &World, expected: &str) -> Fallible<Node> {
    wait(5).await;
    let (node, age, reason) = last_start(world).await?;
    assert!(reason == expected && (2..=5).contains(&age), "{reason} {age} s ago, not {expected}");
    Ok(node)
}

#[test]
fn a_row_tells_a_first_start_from_a_crash_a_move_and_a_lost_node() {
    for keyed in [with_checkpoints, without_checkpoints] {
        seeds(2).run(async |world| {
            let [a, ..]: [Node; 4] = cluster_of(&world, keyed().pin_running()).await?;
            scores(&a).start(ID, Plan::HandsOnAtExit).await?;
            let host = expect_start(&world, "first").await?;
            let _ = scores(&host).get(ID).add(1).await?;

            scores(&host).get(ID).crash()?;
            expect_start(&world, "crash").await?;
            scores(&host).passivate(ID).await?;
            expect_start(&world, "exit").await?;
            host.shutdown().await;
            let host = expect_start(&world, "move").await?;
            world.kill(&host);
            let host = expect_start(&world, "lost_node").await?;

            scores(&host).stop(ID).await?;
            scores(&host).start(ID, Plan::Quiet).await?;
            expect_start(&world, "first").await.map(drop)
        });
    }
}

#[test]
fn a_stand_in_that_restarts_from_the_original_names_the_conflict() {
    seeds(1).run(async |world| {
        let [a, ..]: [Node; 3] = cluster_of(&world, without_checkpoints()).await?;
        scores(&a).start(ID, Plan::HandsOnAtExit).await?;
        let host = expect_start(&world, "first").await?;

        Absence::Pause.begin(&world, &[], &[&host]).await;
        scores(&world.nodes()[0]).get(ID).read().await?;
        Absence::Pause.end(&world, &[&host]);
        wait(20).await;
        assert_eq!(last_start(&world).await?.2, "conflict");
        Ok(())
    });
}

#[test]
fn only_a_shutdown_that_no_host_has_asked_for_logs_how_to_finish() {
    seeds(1).run(async |world| {
        let log = NamedTempFile::new()?;
        let _guard = log_to(tracing_subscriber::fmt().with_writer(log.reopen()?).finish());
        let advice = || {
            let text = std::fs::read_to_string(&log).unwrap();
            text.lines()
                .filter(|line| line.contains("`ExitReason::Normal`"))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };

        let mut hosts: [Node; 3] = cluster(&world, Plan::Quiet).await?;
        restart_in_turn(&world, &mut hosts).await?;
        scores(&hosts[0]).stop("s1").await?;
        scores(&hosts[0]).get("s2").finish().await?;
        wait(2).await;
        assert_eq!(advice().len(), 0);

        scores(&hosts[0]).get(ID).shut_down()?;
        wait(2).await;
        let [line] = &advice()[..] else { panic!("{:?}", advice()) };
        assert!(line.contains("key=s0") && line.contains("is restarted"), "{line}");
        assert_eq!(scores(&hosts[0]).get(ID).read().await?, 5);
        Ok(())
    });
}
