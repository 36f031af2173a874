//! Confirmed checkpoints survive a fault that meets another fault, or a change of the hosts.

use super::*;

/// Sequence: a host returns before anyone has claimed the shards of the lost winner, so its stale claims have no rival.
#[test]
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
