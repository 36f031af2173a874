//! Checkpoints survive crashes, moves, lost hosts and partitions.

use super::*;

#[test]
fn checkpoints_survive_a_killed_host() {
    for plan in [Plan::Quiet, Plan::Ticking] {
        seeds(1).run(async |world| {
            let [a, _b, c] = cluster(&world, plan).await?;
            kill(&world, &c).await;
            assert_eq!(read_all(&a).await?, [5; TOTAL]);
            Ok(())
        });
    }
}

#[test]
fn checkpoints_survive_killed_actors() {
    seeds(1).run(async |world| {
        let [a, _b, _c] = cluster(&world, Plan::Quiet).await?;
        for _ in 0..2 {
            for score in all(&a) {
                a.kill(&score.pid().await?);
            }
            wait(2).await;
            assert_eq!(read_all(&a).await?, [5; TOTAL]);
        }
        assert_eq!((starts(), RECEIVED.take()), (3 * TOTAL, vec![]));
        Ok(())
    });
}

#[test]
fn a_checkpoint_survives_the_exit_of_a_linked_actor_on_a_stopping_node() {
    seeds(1).run(async |world| {
        let [a] = cluster(&world, Plan::Quiet).await?;
        let [b] = world.start(["b"], async |builder| builder.start().await).await?;
        b.ready().await;
        let worker = Supervisor::one_for_one().start(&b).await?;
        scores(&a).get("s0").link_to(worker.into()).await?;

        let before = starts();
        b.shutdown().await;
        wait(5).await;
        assert_eq!((starts() - before, read_all(&a).await?), (1, vec![5; TOTAL]));
        Ok(())
    });
}

#[test]
fn a_checkpoint_that_terminate_records_reaches_the_next_host() {
    seeds(2).run(async |world| {
        let [a, b, c] = cluster_of(&world, with_checkpoints()).await?;
        start_all(&a, Plan::RecordsAtExit).await?;
        for score in all(&a) {
            score.pad(2000).await?;
            score.add_in_memory(5).await?;
        }

        c.shutdown().await;
        assert_eq!(read_all(&a).await?, [5; TOTAL]);
        b.shutdown().await;
        assert_eq!(read_all(&a).await?, [5; TOTAL]);
        Ok(())
    });
}

#[test]
fn checkpoints_survive_a_rolling_restart_and_then_a_kill() {
    seeds(1).run(async |world| {
        let mut hosts: [Node; 3] = cluster(&world, Plan::Quiet).await?;
        for turn in 0..3 {
            restart_in_turn(&world, &mut hosts[turn..=turn]).await?;
            add_to_all(&hosts[turn], 1).await?;
        }
        wait(70).await;
        assert_eq!(roster_len(&hosts[1]), 2 * TOTAL);

        kill(&world, &hosts[0]).await;
        assert_eq!(read_all(&hosts[1]).await?, [8; TOTAL]);
        assert_eq!(RECEIVED.take(), [0; 0]);
        Ok(())
    });
}

/// The absent hosts return, and then lose all others, so that they must have the right checkpoints.
async fn larger_side_wins<const N: usize>(world: &World, absence: Absence, plan: Plan) -> Fallible {
    let hosts: [Node; N] = cluster(world, plan).await?;
    let hosts = hosts.each_ref();
    let (staying, absent) = hosts.split_at(N.div_ceil(2));
    absence.begin(world, staying, absent).await;
    add_to_all(staying[0], 7).await?;
    if absence == Absence::Partition {
        add_to_all(absent[0], 1000).await?;
    }

    absence.end(world, absent);
    wait(20).await;
    assert_eq!(read_all(absent[0]).await?, [12; TOTAL]);
    assert_eq!(roster_len(absent[0]), 2 * TOTAL);

    for host in staying {
        kill(world, host).await;
    }
    assert_eq!(read_all(absent[0]).await?, [12; TOTAL]);
    Ok(())
}

#[test]
fn two_hosts_win_against_a_paused_one() {
    seeds(1).run(async |world| larger_side_wins::<3>(&world, Absence::Pause, Plan::Ticking).await);
}

#[test]
fn two_hosts_win_against_one_that_is_cut_off() {
    let absence = Absence::Partition;
    seeds(1).run(async |world| larger_side_wins::<3>(&world, absence, Plan::Ticking).await);
}

#[test]
fn three_hosts_win_against_two_paused_ones() {
    seeds(1).run(async |world| larger_side_wins::<5>(&world, Absence::Pause, Plan::Quiet).await);
}

#[test]
fn three_hosts_win_against_two_that_are_cut_off() {
    let absence = Absence::Partition;
    seeds(1).run(async |world| larger_side_wins::<5>(&world, absence, Plan::Quiet).await);
}

#[test]
fn one_host_wins_against_a_paused_one() {
    seeds(1).run(async |world| larger_side_wins::<2>(&world, Absence::Pause, Plan::Ticking).await);
}

#[test]
fn the_changes_of_the_smaller_side_beat_an_idle_larger_side() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        add_to_all(&c, 1000).await?;
        world.heal();
        wait(20).await;

        kill(&world, &a).await;
        assert_eq!(read_all(&c).await?, [1005; TOTAL]);
        Ok(())
    });
}

/// Sequence: before the hosts notice a partition, a resident of the larger side confirms a change, and crashes. With
/// `UNLUCKY`, its `init` then fails, so it has no instance when they notice.
// promise: residents.changes
#[test]
fn a_change_of_the_larger_side_still_counts_after_a_crash() {
    for score in [12, UNLUCKY] {
        seeds(1).run(async |world| {
            let [a, b, c] = cluster(&world, Plan::Quiet).await?;
            let id = ids_on(&a).await?.remove(0);
            world.partition(&[&a, &b], &[&c]);
            scores(&a).get(&id).add(score - 5).await??;
            scores(&a).get(&id).crash()?;
            wait(15).await;

            assert_eq!(scores(&c).get(&id).add(1000).await??, 1005);
            IS_BUG_FIXED.set(true);
            world.heal();
            wait(40).await;
            assert_eq!(scores(&c).get(&id).read().await?, score);
            Ok(())
        });
    }
}

/// Sequence: before the hosts notice a partition, a host of the larger side shuts down. One of its residents has just changed.
// promise: residents.changes
#[test]
fn a_resident_that_moves_on_the_larger_side_wins_only_if_it_has_changed() {
    for (points, expected) in [(0, 1005), (7, 12)] {
        seeds(1).run(async |world| {
            let [a, b, c, d] = cluster(&world, Plan::Quiet).await?;
            let id = ids_on(&d).await?.remove(0);
            world.partition(&[&a, &b, &d], &[&c]);
            scores(&a).get(&id).add_without_waiting(points).await?;
            d.shutdown().await;
            wait(15).await;

            assert_eq!(scores(&c).get(&id).add(1000).await??, 1005);
            world.heal();
            wait(40).await;
            assert_eq!(scores(&c).get(&id).read().await?, expected);
            Ok(())
        });
    }
}

/// Sequence: during a partition, a host of the larger side shuts down, and a busy resident confirms its first change meanwhile.
/// After the longer work, its shard has already moved.
// promise: residents.changes
#[test]
fn a_change_of_the_larger_side_counts_although_its_shard_is_moving() {
    for work in [ms(150), secs(2)] {
        seeds(1).run(async |world| {
            let [a, b, c, d] = cluster(&world, Plan::Quiet).await?;
            let id = ids_on(&d).await?.remove(0);
            Absence::Partition.begin(&world, &[&a, &b, &d], &[&c]).await;
            let added = scores(&d).get(&id).add_after(work, 7).into_future();
            let stopped = async {
                sleep(ms(20)).await;
                d.shutdown().await;
            };
            assert_eq!(tokio::join!(biased; added, stopped).0?, Ok(12));

            assert_eq!(scores(&c).get(&id).add(1000).await??, 1005);
            world.heal();
            wait(20).await;
            assert_eq!(scores(&c).get(&id).read().await?, 12);
            Ok(())
        });
    }
}

#[test]
fn a_host_that_resumes_does_not_make_the_smaller_side_larger() {
    seeds(1).run(async |world| {
        let [a, b, c, d, e] = cluster(&world, Plan::Quiet).await?;
        Absence::Partition.begin(&world, &[&a, &b, &c], &[&d, &e]).await;
        add_to_all(&a, 7).await?;
        for host in [&d, &e] {
            add_to_all(host, 1000).await?;
            host.evacuate_keys().await?;
            host.resume_keys();
            wait(1).await;
        }
        add_to_all(&d, 1000).await?;

        world.heal();
        wait(20).await;
        assert_eq!(read_all(&d).await?, [12; TOTAL]);
        Ok(())
    });
}

// promise: residents.checkpoint
#[test]
fn a_former_host_does_not_confirm_a_checkpoint() {
    seeds(1).run(async |world| {
        let [a, b] = cluster(&world, Plan::Quiet).await?;
        let [former] = world.start(["c"], NodeBuilder::start).await?;
        let host = with_checkpoints().into_child("scores");
        let supervisor = Supervisor::one_for_one().child(host).start(&former).await?;
        wait(1).await;
        supervisor.terminate_child("scores".into()).await??;
        wait(1).await;

        let score = scores(&a).get(ids_on(&a).await?.remove(0));
        assert_eq!(score.add(1).await?, Ok(6));
        world.pause(&b);
        assert_eq!(score.add(1).await?, Err(CheckpointError::Unconfirmed));
        Ok(())
    });
}

#[test]
fn the_changes_of_the_smaller_side_beat_a_larger_side_that_has_never_recorded() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster_of(&world, with_checkpoints()).await?;
        start_all(&a, Plan::Quiet).await?;
        let undisturbed = ids_on(&a).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        add_to_all(&c, 1000).await?;
        world.heal();
        wait(8).await;

        kill(&world, &a).await;
        for id in undisturbed {
            assert_eq!(scores(&b).get(id).read().await?, 1000);
        }
        Ok(())
    });
}

#[test]
fn residents_that_were_started_on_the_smaller_side_keep_their_checkpoints() {
    seeds(2).run(async |world| {
        let [a, b, c] = cluster_of(&world, with_checkpoints()).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        start_all(&c, Plan::Quiet).await?;
        add_to_all(&c, 5).await?;
        world.heal();
        wait(20).await;
        assert_eq!(read_all(&a).await?, [5; TOTAL]);

        kill(&world, &a).await;
        assert_eq!(read_all(&b).await?, [5; TOTAL]);
        Ok(())
    });
}

#[test]
fn the_only_survivor_continues_and_passes_its_checkpoints_to_new_hosts() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        kill(&world, &a).await;
        kill(&world, &b).await;
        add_to_all(&c, 7).await?;

        let [d, _e] = hosts_of(&world, ["d", "e"], with_checkpoints()).await?;
        wait(2).await;
        kill(&world, &c).await;
        assert_eq!(read_all(&d).await?, [12; TOTAL]);
        Ok(())
    });
}

#[test]
fn a_host_that_has_started_alone_does_not_outrank_the_cluster() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        kill(&world, &c).await;
        wait(5).await;
        world.partition(&[&a, &b], &[&c]);
        let c = world.restart(&c).await?;
        wait(20).await;
        assert_eq!(scores(&c).list().await?, [""; 0]);

        let before = starts();
        world.heal();
        until_connected(&a, &c).await;
        wait(5).await;
        assert_eq!((read_all(&c).await?, starts()), (vec![5; TOTAL], before));
        Ok(())
    });
}

#[test]
fn in_an_even_split_a_resident_without_checkpoints_beats_its_empty_copy() {
    seeds(1).run(async |world| {
        let [a, b] = cluster_of(&world, without_checkpoints()).await?;
        start_all(&a, Plan::Quiet).await?;
        add_to_all_in_memory(&a, 5).await?;

        Absence::Partition.begin(&world, &[&a], &[&b]).await;
        assert_eq!(starts(), 2 * TOTAL);
        world.heal();
        wait(30).await;
        assert_eq!(read_all(&a).await?, [5; TOTAL]);
        Ok(())
    });
}
