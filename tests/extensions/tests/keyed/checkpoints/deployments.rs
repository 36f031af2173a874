//! Deployments of many residents, with a runner and the default settings.

use starlings_runner::{Runner, StartError};

use super::*;

async fn start_host(builder: NodeBuilder) -> Result<Node, StartError> {
    let scores = Keyed::<Score>::residents().checkpoints::<State>().into_child("scores");
    let tree = Supervisor::one_for_one().child(scores);
    Runner::new("scores").without_store().tree(tree).start_on(builder).await
}

/// Restarts three hosts in turn. Each must run a fifth of the residents 90 s later.
fn assert_balanced_after_restarts(total: usize, age_s: u64, pause_s: u64) {
    seeds(1).run(async |world| {
        let mut hosts = world.start(["a", "b", "c"], start_host).await?;
        wait(age_s).await;
        for number in 0..total {
            scores(&hosts[0]).start(&format!("s{number}"), Plan::Quiet).await?;
        }

        for host in &mut hosts {
            host.shutdown().await;
            *host = world.restart(host).await?;
            wait(pause_s).await;
        }
        wait(90).await;

        let mut loads = Vec::new();
        for host in &hosts {
            loads.push(ids_on(host).await?.len());
        }
        assert_eq!(loads.iter().sum::<usize>(), total);
        assert!(loads.iter().all(|load| *load >= total / 5), "{loads:?}");
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_settled_cluster_is_balanced_after_a_rolling_restart() {
    assert_balanced_after_restarts(1000, 30, 3);
}

#[test]
#[ignore = "very slow"]
fn a_new_cluster_is_balanced_after_a_rolling_restart_without_pauses() {
    assert_balanced_after_restarts(300, 0, 0);
}

#[test]
#[ignore = "very slow"]
fn hundreds_of_states_that_terminate_records_are_there_in_init() {
    seeds(4).run(async |world| {
        let [a, _b, c] = world.start(["a", "b", "c"], start_host).await?;
        let ids: Vec<_> = (0..600).map(|number| format!("s{number}")).collect();
        for id in &ids {
            scores(&a).start(id, Plan::RecordsAtExit).await?;
            scores(&a).get(id).pad(2000).await?;
            scores(&a).get(id).add_in_memory(5).await?;
        }
        assert!(ids_on(&c).await?.len() > 100);

        c.shutdown().await;
        for id in &ids {
            assert_eq!(scores(&a).get(id).read().await?, 5, "{id}");
        }
        Ok(())
    });
}
