//! Which node may own the saved state of an actor type.

use starlings_fixtures::seeds;
use starlings_testing::DatabaseFault;
use tokio::time::Instant;

use super::*;

// promise: state.home: No node loads an actor's state from another store than that of the hosts that it has met.
#[test]
#[ignore = "slow"]
fn a_node_with_another_store_runs_no_actor_even_when_it_is_the_last_host() {
    let pairs = [
        (Store::File, Store::File),
        (Store::Database, Store::Memory),
        (Store::Database, Store::OtherDatabase),
        (Store::File, Store::Database),
    ];
    for (right, wrong) in pairs {
        seeds(1).run(async |world| {
            let [a] = start(&world, ["a"], right).await?;
            add_to_all(&a, 1).await?;
            let [b] = start(&world, ["b"], wrong).await?;
            add_to_all(&b, 2).await?;
            world.kill(&a);
            sleep(secs(15)).await;
            for tally in &tallies(&b)[KEYS - 1..] {
                assert!(tally.total().await.is_err(), "{right:?} and {wrong:?}");
            }
            world.restart(&a).await?;
            sleep(secs(15)).await;
            add_to_all(&b, 3).await
        });
    }
}

// promise: state.home: If the state was only in the memory of a node that is gone, the actor starts empty.
#[test]
fn a_type_whose_state_was_in_memory_starts_empty_on_another_node() {
    seeds(1).run(async |world| {
        let [a] = start(&world, ["a"], Store::Memory).await?;
        add_to_all(&a, 1).await?;
        let [b] = start(&world, ["b"], Store::Memory).await?;
        add_to_all(&b, 2).await?;
        world.kill(&a);
        sleep(secs(15)).await;
        add_to_all(&b, 1).await?;
        let problems = b.problems();
        assert_eq!(problems.iter().filter(|it| it.kind == "SavedStateLost").count(), 2);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_node_that_is_cut_off_deposes_nobody() {
    for store in [Store::Voters, Store::Database] {
        seeds(2).run(async |world| {
            let [a, b, c] = start(&world, ["a", "b", "c"], store).await?;
            add_to_all(&a, 1).await?;
            world.partition(&[&c], &[&a, &b]);
            sleep(secs(15)).await;
            let mut on_a = Vec::new();
            for (tally, from_c) in tallies(&a).into_iter().zip(tallies(&c)) {
                if tally.host().await? == *a.name() {
                    on_a.push((tally.pid().await?, tally));
                }
                world.spawn(async move {
                    for _ in 0..30 {
                        let _ = from_c.total().timeout(secs(1) / 2).await;
                        sleep(secs(1) / 5).await;
                    }
                });
            }
            for round in 0..100 {
                if round == 60 {
                    for (pid, _) in &on_a {
                        assert_eq!(pid.total().await?, 61, "{store:?}");
                    }
                    world.heal();
                }
                on_a.iter().try_for_each(|(_, tally)| tally.bump())?;
                sleep(secs(1) / 10).await;
            }
            sleep(secs(20)).await;
            for (_, tally) in on_a {
                assert_eq!(tally.total().await?, 101, "{store:?}");
            }
            Ok(())
        });
    }
}

#[test]
fn keys_answer_soon_after_one_kill_and_after_two() {
    seeds(2).run(async |world| {
        let [a, b, c, d] = start(&world, ["a", "b", "c", "d"], Store::Database).await?;
        add_to_all(&a, 1).await?;
        world.kill(&d);
        let killed_at = Instant::now();
        sleep(secs(1)).await;
        add_to_all(&a, 2).await?;
        assert!(killed_at.elapsed() < secs(3));
        sleep(secs(15)).await;
        world.kill(&b);
        world.kill(&c);
        sleep(secs(7)).await;
        add_to_all(&a, 3).await
    });
}

#[test]
#[ignore = "very slow"]
fn a_node_that_alone_cannot_write_gives_its_actors_up_and_reports_their_casts() {
    for store in [Store::Voters, Store::Database] {
        seeds(2).run(async |world| {
            let [a, b, c] = start(&world, ["a", "b", "c"], store).await?;
            add_to_all(&a, 1).await?;
            let dead = count_dead_letters(&[&a, &b, &c]);
            let host = a.names().get::<Tally>("tally").host().await?;
            let (sick, healthy) = if host == *a.name() { (&a, &b) } else { (&b, &a) };
            let sick = if host == *c.name() { &c } else { sick };
            world.slow_disk(sick, secs(3000)..=secs(3000));
            world.break_database(&[sick], DatabaseFault::Unreachable);
            for _ in 0..60 {
                tallies(healthy).iter().try_for_each(|tally| tally.bump())?;
                sleep(secs(1)).await;
            }
            let mut stored = 0;
            for tally in tallies(healthy) {
                stored += tally.add().await?? - 2;
            }
            let (accepted, dead) = (60 * (KEYS as u64 + 1), dead.load(SeqCst));
            assert!(
                stored + dead >= accepted && dead < accepted / 3,
                "{store:?}: {stored}, {dead}"
            );
            Ok(())
        });
    }
}

#[test]
#[ignore = "very slow"]
fn an_outage_of_all_nodes_moves_nothing_and_loses_nothing() {
    seeds(2).run(async |world| {
        let [a, b, c] = start(&world, ["a", "b", "c"], Store::Database).await?;
        world.break_database(&[&a, &b, &c], DatabaseFault::Unreachable);
        tallies(&a).iter().try_for_each(|tally| tally.bump())?;
        sleep(secs(300)).await;
        world.restart_database();
        world.heal();
        sleep(secs(15)).await;
        add_to_all(&a, 2).await
    });
}

#[test]
fn a_singleton_waits_for_its_store() {
    seeds(1).run(async |world| {
        let [a] = start(&world, ["a"], Store::Voters).await?;
        sleep(secs(120)).await;
        start(&world, ["b", "c"], Store::Voters).await?;
        add_to_all(&a, 1).await
    });
}

#[test]
fn a_start_after_a_graceful_stop_waits_for_nobody() {
    seeds(2).run(async |world| {
        let [a, b, c] = start(&world, ["a", "b", "c"], Store::Database).await?;
        add_to_all(&a, 1).await?;
        sleep(secs(2)).await;
        tokio::join!(biased; a.shutdown(), b.shutdown(), c.shutdown());
        let [d] = start(&world, ["d"], Store::Database).await?;
        let began = Instant::now();
        add_to_all(&d, 2).await?;
        assert!(began.elapsed() < secs(1));
        Ok(())
    });
}

#[test]
fn a_singleton_with_one_candidate_runs_in_a_partition() {
    seeds(1).run(async |world| {
        let [a, b, c] = start(&world, ["a", "b", "c"], Store::Database).await?;
        Supervisor::one_for_one().child(spec::<Tally>(()).cluster_name("own")).start(&c).await?;
        add_to_all(&c, 1).await?;
        world.partition(&[&c], &[&a, &b]);
        sleep(secs(30)).await;
        assert_eq!(c.names().get::<Tally>("own").add().await??, 1);
        Ok(())
    });
}

/// Sequence: a node that is cut off begins to start keys, which wait for the store. Some of these starts fail just before the
/// partition heals, and others just after. The node then wins its shards back, in which the larger side was running those keys.
#[test]
fn starts_that_a_partition_has_failed_do_not_fail_the_calls_after_it() {
    seeds(2).run(async |world| {
        let [a, b, c] = start(&world, ["a", "b", "c"], Store::Voters).await?;
        let tally = |node: &Node, key: u32| node.keyed::<Tally>("tallies").get(key.to_string());
        world.partition(&[&c], &[&a, &b]);
        sleep(secs(15)).await;

        for key in 0..60 {
            tally(&a, key).total().await?;
        }
        for key in 0..60 {
            c.task(tally(&c, key).total().into_future());
            sleep(secs(1) / 10).await;
        }

        world.heal();
        for _ in 0..30 {
            let calls = (0..60).map(|key| a.task(tally(&a, key).total().into_future()));
            for call in calls.collect::<Vec<_>>() {
                assert_eq!(call.await??, 0);
            }
            sleep(secs(1) / 10).await;
        }
        Ok(())
    });
}
