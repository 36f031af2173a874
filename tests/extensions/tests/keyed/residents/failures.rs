//! Crashes of residents, lost nodes and partitions.

use starlings::inspection::Query;

use super::*;

#[test]
fn a_crashed_resident_restarts_with_its_arguments_and_its_queued_casts() {
    seeds(1).run(async |world| {
        let [_a, _b, _c, web] = cluster(&world).await?;
        start_all(&web, 0..1).await?;
        for crashes in 1..=5 {
            get(&web, 0).crash()?;
            get(&web, 0).add(1)?;
            assert_scores(&web, 0..1, crashes).await?;
            wait(31).await;
        }
        assert_eq!(starts(), 6);
        Ok(())
    });
}

#[test]
fn a_resident_that_keeps_failing_backs_off_and_is_reported() {
    let crashes = |ms| (Plan::CrashAfter(Duration::from_millis(ms)), "a bug");
    for (plan, cause) in [crashes(0), crashes(1500), (Plan::FailToStart, "no pitch")] {
        seeds(1).run(async |world| {
            LOG.take();
            let [a] = world.start(["a"], host).await?;
            start_all(&a, 0..10).await?;
            matches(&a).start("bad", plan).await?;
            wait(110).await;

            assert_eq!(count(|instance| instance.plan == plan), 9);
            let error = matches(&a).get("bad").read().await.unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
            assert!(a.problems().iter().any(|problem| problem.kind == "ResidentKeepsFailing"));

            let report = a.report(a.name(), Query::new("residents").sort_by("failures")).await?;
            let cells = |row| {
                ["id", "state", "failures"]
                    .map(|column| report.cell(row, column).unwrap().to_string())
            };
            assert_eq!([cells(0), cells(1)], [["bad", "backoff", "9"], ["m0", "running", "0"]]);
            assert!(report.cell(0, "last_error").unwrap().to_string().contains(cause));
            assert_eq!(report.total, 11);

            // A new resident does not inherit the pause.
            assert!(matches(&a).stop("bad").await?);
            matches(&a).start("bad", Plan::Play(0)).await?;
            assert_eq!(matches(&a).get("bad").read().await?, (Plan::Play(0), 0));
            wait(40).await;
            assert_eq!((alive(), starts()), (11, 20));
            Ok(())
        });
    }
}

async fn restart_after_a_kill(world: &World, total: u32) -> Fallible {
    let [a, _b, _c, web] = cluster(world).await?;
    start_all(&web, 0..total).await?;
    let lost = alive_on(&a);
    kill(world, &a);

    wait(3).await;
    assert_eq!(alive(), total as usize);
    wait(30).await;
    assert_eq!(starts(), total as usize + lost);
    assert_scores(&web, 0..total, 0).await
}

// promise: residents.run
#[test]
fn only_the_residents_of_a_killed_node_restart() {
    seeds(1).run(async |world| restart_after_a_kill(&world, 100).await);
}

#[test]
#[ignore = "very slow"]
fn thousands_of_residents_run_again_after_a_kill() {
    let count = if cfg!(starlings_long) { 5000 } else { 2000 };
    seeds(1).run(async |world| restart_after_a_kill(&world, count).await);
}

#[test]
fn each_listed_resident_runs_after_its_starter_was_killed() {
    seeds(2).run(async |world| {
        let [a, _b, _c, web] = cluster(&world).await?;
        for number in 0..80 {
            let matches = matches(&a);
            let start = async move { matches.start(&id(number), Plan::Play(number)).await };
            world.spawn(world.on(&a, start));
            if number % 4 == 0 {
                sleep(Duration::from_millis(1)).await;
            }
        }
        kill(&world, &a);
        wait(30).await;

        assert!(alive() > 0);
        assert_eq!(matches(&web).list().await?.len(), alive());
        Ok(())
    });
}

async fn finish_on_both_sides(world: &World, partition_s: u64) -> Fallible {
    let [a, b, c, web] = cluster(world).await?;
    start_all(&web, 0..60).await?;
    world.partition(&[&a], &[&b, &c, &web]);
    wait(30).await;
    assert_eq!(alive(), 120);

    for number in 0..15 {
        get(&web, number).finish().await?;
        matches(&web).stop(&id(number + 15)).await?;
        matches(&a).stop(&id(number + 30)).await?;
        get(&a, number + 45).finish().await?;
    }
    wait(partition_s).await;
    world.heal();
    wait(60).await;

    assert_eq!((alive(), matches(&web).list().await?.len()), (15, 15));
    assert_scores(&web, 45..60, 0).await
}

// promise: residents.stop
#[test]
fn a_stop_on_either_side_and_a_finish_on_the_larger_side_end_a_resident() {
    seeds(1).run(async |world| finish_on_both_sides(&world, 20).await);
}

#[test]
#[ignore = "slow"]
fn residents_stay_gone_after_a_partition_that_outlasts_their_tombstones() {
    seeds(1).run(async |world| finish_on_both_sides(&world, 700).await);
}

// promise: residents.stop
#[test]
fn a_stop_ends_an_earlier_start_on_the_other_side_of_a_partition() {
    seeds(1).run(async |world| {
        let [a, b, c, web] = cluster(&world).await?;
        world.partition(&[&a], &[&b, &c, &web]);
        wait(30).await;

        matches(&web).stop(&id(10)).await?;
        // The clocks order a stop and a start, and all of the following may take no virtual time.
        wait(1).await;
        start_all(&a, 0..11).await?;
        for number in 0..10 {
            assert!(!matches(&web).stop(&id(number)).await?);
        }
        world.heal();
        wait(60).await;

        assert_eq!((alive(), matches(&web).list().await?), (1, vec![id(10)]));
        Ok(())
    });
}

// promise: residents.sides
#[test]
fn the_instances_of_the_larger_side_keep_running_although_the_smaller_side_has_finished() {
    seeds(1).run(async |world| {
        let keyed = declared().checkpoints::<u32>().pin_running();
        let [a, b, c, web] = cluster_of(&world, keyed).await?;
        start_all(&web, 0..20).await?;
        world.partition(&[&a], &[&b, &c, &web]);
        wait(15).await;

        let mut winners = Vec::new();
        for number in 0..20 {
            get(&web, number).add_safely(1).await??;
            winners.push(get(&web, number).pid().await?);
        }
        for number in 0..10 {
            get(&a, number).finish().await?;
        }
        world.heal();
        wait(30).await;

        assert_eq!((alive(), matches(&a).list().await?.len()), (20, 20));
        for winner in winners {
            winner.read().await?;
        }
        Ok(())
    });
}

// promise: residents.checkpoint
// promise: residents.changes
#[test]
fn the_checkpoints_of_the_only_instance_that_has_changed_survive_on_the_smaller_side_too() {
    seeds(1).run(async |world| {
        let [a, b, c, web] = cluster_of(&world, declared().checkpoints::<u32>()).await?;
        start_all(&web, 0..30).await?;
        world.partition(&[&a], &[&b, &c, &web]);
        wait(15).await;
        for number in 0..30 {
            let side = if number % 2 == 0 { &a } else { &web };
            get(side, number).add_safely(5).await??;
        }
        world.heal();
        wait(30).await;
        assert_scores(&web, 0..30, 5).await
    });
}

// promise: residents.changes
#[test]
fn the_checkpoints_of_the_larger_side_survive_a_partition_and_then_a_kill() {
    seeds(1).run(async |world| {
        let [a, b, c, web] = cluster_of(&world, declared().checkpoints::<u32>()).await?;
        start_all(&web, 0..30).await?;
        for number in 0..30 {
            get(&web, number).add_safely(5).await??;
        }

        world.partition(&[&a], &[&b, &c, &web]);
        wait(15).await;
        for number in 0..30 {
            get(&web, number).add_safely(7).await??;
            get(&a, number).add_safely(1000).await??;
        }
        world.heal();
        wait(30).await;

        kill(&world, &b);
        wait(5).await;
        assert_scores(&web, 0..30, 12).await
    });
}

#[test]
fn a_frozen_host_only_delays_the_starts_on_other_hosts() {
    seeds(1).run(async |world| {
        let [a, _b, _c, web] = cluster(&world).await?;
        world.pause(&a);
        start_all(&web, 0..20).await?;
        world.resume(&a);
        wait(60).await;

        assert_eq!(alive(), 20);
        Ok(())
    });
}

#[test]
fn a_restart_of_all_hosts_forgets_the_residents_even_with_a_store() {
    seeds(1).run(async |world| {
        LOG.take();
        let database = world.database();
        let startup = async move |builder: NodeBuilder| host(builder.store(database.clone())).await;
        let [a] = world.start(["a"], startup).await?;
        start_all(&a, 0..10).await?;
        kill(&world, &a);
        let a = world.restart(&a).await?;
        wait(40).await;

        assert_eq!((starts(), matches(&a).list().await?.len()), (10, 0));
        assert_eq!(a.kind_stats("matches").await[0].1.clone()?.failed_starts, 0);
        Ok(())
    });
}
