//! Confirmed checkpoints survive a fault that meets another fault, or a change of the hosts.

use super::*;

/// Sequence: a host returns before anyone has claimed the shards of the lost winner, so its stale claims have no rival.
#[test]
#[ignore = "very slow"]
fn a_host_that_returns_after_the_winner_was_lost_continues_from_the_newer_checkpoints() {
    for (absence, plan) in [(Absence::Partition, Plan::Quiet), (Absence::Pause, Plan::Ticking)] {
        seeds(1).run(async |world| {
            let [a, b, c] = cluster(&world, plan).await?;
            absence.begin(&world, &[&a, &b], &[&c]).await;
            add_to_all(&a, 7).await?;
            world.power_off(&b);
            wait(2).await;

            absence.end(&world, &[&c]);
            wait(60).await;
            assert_eq!(read_all(&a).await?, [12; TOTAL]);
            add_to_all(&c, 1).await?;
            assert_eq!(roster_len(&a), 2 * TOTAL);
            Ok(())
        });
    }
}

/// Sequence: the loser's instances are in a long handler, and hand their states on when the winner has been killed.
#[test]
fn the_late_state_of_a_loser_does_not_replace_a_newer_checkpoint() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        add_to_all(&a, 7).await?;
        for score in all(&c) {
            score.work(secs(5))?;
        }

        world.heal();
        until_connected(&c, &b).await;
        wait(1).await;
        kill(&world, &b).await;
        wait(10).await;
        assert_eq!(read_all(&a).await?, [12; TOTAL]);
        Ok(())
    });
}

#[test]
fn a_cluster_that_kills_have_shrunk_wins_against_a_paused_host() {
    seeds(1).run(async |world| {
        let [a, b, c, d, e] = cluster(&world, Plan::Quiet).await?;
        kill(&world, &d).await;
        kill(&world, &e).await;
        wait(10).await;
        Absence::Pause.begin(&world, &[&a, &b], &[&c]).await;
        add_to_all(&a, 7).await?;

        world.resume(&c);
        wait(20).await;
        assert_eq!(read_all(&c).await?, [12; TOTAL]);
        Ok(())
    });
}

/// Sequence: the new hosts claim shards whose last claims they have never seen.
#[test]
fn hosts_that_were_added_during_a_pause_win_against_the_paused_one() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        world.pause(&c);
        wait(9).await;
        world.power_off(&b);
        let [_d, _e] = hosts_of(&world, ["d", "e"], with_checkpoints()).await?;
        wait(20).await;
        add_to_all(&a, 7).await?;

        world.resume(&c);
        wait(20).await;
        assert_eq!(read_all(&c).await?, [12; TOTAL]);
        Ok(())
    });
}

/// Kills the third host, and starts it again behind a cut link to the first. Returns when it has declared the kind.
async fn restart_behind_cut_link(world: &World, [a, _, c]: &[Node; 3]) -> Fallible<Node> {
    world.partition(&[a], &[c]);
    kill(world, c).await;
    wait(5).await;
    world.restart(c).await
}

/// Changes scores all the time, and checks that each continues from the last confirmed one.
async fn keep_adding(node: &Node, ids: &[String], from: u32, rounds: u32) -> Fallible {
    for expected in from + 1..=from + rounds {
        for id in ids {
            assert_eq!(scores(node).get(id).add(1).await??, expected);
        }
    }
    Ok(())
}

/// Sequence: the new host sees no claim to the shards of the first, but gets its checkpoints through the second.
#[test]
fn a_host_that_starts_behind_a_cut_link_leaves_the_shards_of_a_live_host_alone() {
    seeds(2).run(async |world| {
        let hosts = cluster(&world, Plan::Quiet).await?;
        let [a, b, _] = &hosts;
        let c = restart_behind_cut_link(&world, &hosts).await?;
        let (on_a, before) = (ids_on(a).await?, starts());
        keep_adding(b, &on_a, 5, 20).await?;
        wait(10).await;
        assert_eq!((ids_on(a).await?, starts()), (on_a.clone(), before));

        // The new host takes its share once the first is really lost.
        kill(&world, a).await;
        keep_adding(&c, &on_a, 25, 1).await?;
        assert!(ids_on(&c).await?.iter().any(|id| on_a.contains(id)));
        Ok(())
    });
}

/// Sequence: the new host finds no checkpoints, and starts second instances. These give way to the first checkpoints, and
/// their states wait on the new host until the first is lost.
#[test]
fn instances_behind_a_cut_link_give_way_to_the_first_checkpoints_of_a_live_host() {
    seeds(2).run(async |world| {
        let hosts = cluster_of(&world, with_checkpoints()).await?;
        let [a, b, _] = &hosts;
        start_all(a, Plan::HandsOnAtExit).await?;
        let c = restart_behind_cut_link(&world, &hosts).await?;
        starlings::until(secs(10), async || !ids_on(&c).await.unwrap().is_empty()).await?;

        let on_a = ids_on(a).await?;
        keep_adding(b, &on_a, 0, 20).await?;
        wait(10).await;
        assert_eq!(ids_on(a).await?, on_a);

        keep_adding(b, &on_a, 20, 1).await?;
        kill(&world, a).await;
        keep_adding(&c, &on_a, 21, 1).await
    });
}
