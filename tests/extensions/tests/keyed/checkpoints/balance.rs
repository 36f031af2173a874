//! When running residents are rebalanced, and where those of a leaving host go.

use super::*;

async fn loads(hosts: &[Node]) -> Fallible<Vec<usize>> {
    let mut loads = Vec::new();
    for host in hosts {
        loads.push(ids_on(host).await?.len());
    }
    Ok(loads)
}

/// Starts enough residents to occupy all shards.
async fn crowded<const N: usize>(world: &World, keyed: Keyed<Score>) -> Fallible<[Node; N]> {
    let hosts = cluster_of(world, keyed).await?;
    for number in 0..90 {
        scores(&hosts[0]).start(&format!("s{number}"), Plan::Quiet).await?;
    }
    Ok(hosts)
}

/// Restarts one of two hosts, and checks after how many seconds it gets residents again, if it does within 70 s.
fn assert_rebalanced_after(keyed: &Keyed<Score>, expected_s: Option<u64>) {
    seeds(1).run(async |world| {
        let [_a, b] = crowded(&world, keyed.clone()).await?;
        b.shutdown().await;
        let b = world.restart(&b).await?;

        wait(expected_s.map_or(70, |seconds| seconds - 2)).await;
        assert_eq!(ids_on(&b).await?.len(), 0);
        wait(4).await;
        assert_eq!(ids_on(&b).await?.len() > 30, expected_s.is_some());
        Ok(())
    });
}

#[test]
fn residents_with_checkpoints_are_rebalanced_a_minute_after_a_host_has_left() {
    assert_rebalanced_after(&with_checkpoints(), Some(60));
}

#[test]
fn rebalance_running_alone_waits_for_ten_seconds() {
    assert_rebalanced_after(&without_checkpoints().rebalance_running(), Some(10));
}

#[test]
fn residents_without_checkpoints_stay() {
    assert_rebalanced_after(&without_checkpoints(), None);
}

#[test]
fn pin_running_keeps_residents_with_checkpoints_in_place() {
    assert_rebalanced_after(&with_checkpoints().pin_running(), None);
    assert_rebalanced_after(&without_checkpoints().pin_running().checkpoints::<State>(), None);
}

#[test]
fn an_added_host_gets_its_share_after_ten_seconds() {
    seeds(1).run(async |world| {
        let [_a] = crowded(&world, with_checkpoints()).await?;
        let [b] = hosts_of(&world, ["b"], with_checkpoints()).await?;
        wait(12).await;
        assert!(ids_on(&b).await?.len() > 30);
        Ok(())
    });
}

#[test]
fn a_rolling_restart_ends_balanced() {
    seeds(1).run(async |world| {
        let mut hosts: [Node; 3] = crowded(&world, with_checkpoints()).await?;
        restart_in_turn(&world, &mut hosts).await?;
        wait(65).await;

        let shards = hosts[0].kinds().remove(0).nodes;
        assert!(shards.len() == 3 && shards.values().all(|len| *len >= 5), "{shards:?}");
        assert_eq!(loads(&hosts).await?.iter().sum::<usize>(), 90);
        Ok(())
    });
}

#[test]
fn a_leaving_host_gives_its_residents_to_the_emptiest_one() {
    seeds(2).run(async |world| {
        let hosts: [Node; 3] = crowded(&world, without_checkpoints()).await?;
        let before = loads(&hosts).await?;
        let [d] = hosts_of(&world, ["d"], without_checkpoints()).await?;
        wait(1).await;

        let [a, b, c] = hosts;
        c.shutdown().await;
        wait(1).await;
        let after = loads(&[a, b, d]).await?;

        // Of 16 shards, one host has six, and the last of these may go to any host.
        assert!(after[2] + 10 >= before[2], "{before:?} has become {after:?}");
        assert_eq!(starts(), 90 + before[2]);
        Ok(())
    });
}

#[test]
fn residents_that_stay_lopsided_are_a_problem_of_the_fullest_host() {
    seeds(1).run(async |world| {
        let [a] = crowded(&world, without_checkpoints()).await?;
        let [b] = hosts_of(&world, ["b"], without_checkpoints()).await?;
        wait(55).await;
        assert_eq!(problem(&a, "ResidentsLopsided"), None);

        wait(40).await;
        let text = problem(&a, "ResidentsLopsided").unwrap();
        assert!(text.contains("`rebalance_running`"), "{text}");
        assert!(text.ends_with("this node has 90, and another has 0"), "{text}");
        assert_eq!(problem(&b, "ResidentsLopsided"), None);
        Ok(())
    });
}

#[test]
fn residents_that_are_pinned_on_purpose_are_no_problem() {
    seeds(1).run(async |world| {
        let [a] = crowded(&world, without_checkpoints().pin_running()).await?;
        hosts_of(&world, ["b"], without_checkpoints().pin_running()).await?;
        wait(95).await;
        assert_eq!(ids_on(&a).await?.len(), 90);
        assert_eq!(problem(&a, "ResidentsLopsided"), None);
        Ok(())
    });
}

#[test]
fn residents_that_are_spread_evenly_are_no_problem() {
    seeds(1).run(async |world| {
        let hosts: [Node; 2] = crowded(&world, without_checkpoints()).await?;
        wait(95).await;
        assert_eq!(hosts.map(|host| problem(&host, "ResidentsLopsided")), [None, None]);
        Ok(())
    });
}
