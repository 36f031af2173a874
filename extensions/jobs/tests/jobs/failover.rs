//! Lost workers, lost dispatchers and cut links.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::secs;
use starlings_jobs::prelude::*;
use tokio::time::{Instant, sleep};

use super::common::Task::{Sleep, Succeed};
use super::common::{Cluster, DAY, QUEUE, isolate, simulate, work};

/// See graphile/worker#222 and oban-bg/oban#603.
// promise: job.lease: A job is taken from a worker only after the worker has exited or was disconnected for 15 s, or
// after the job's timeout.
#[test]
fn the_jobs_of_a_killed_worker_restart_after_its_lease() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let first = cluster.worker("first", 1).await?;
        cluster.add(1, Sleep(secs(60))).await?;
        cluster.log.until(1).await;
        cluster.worker("second", 1).await?;
        world.kill(&first);
        let killed_at = Instant::now();
        let retry = cluster.log.until(2).await.remove(1);
        assert!((secs(15)..secs(17)).contains(&(retry.began - killed_at)), "{retry:?}");
        assert_eq!((retry.node.as_str(), retry.failures), ("second@test", 0));
        Ok(())
    });
}

/// See hexpm/hexpm#1825 and apalis-dev/apalis#530.
// promise: job.failover: A running job continues while its queue moves to another node, and does not run again because
// of that.
#[test]
#[ignore = "slow"]
fn a_long_job_runs_once_however_its_dispatcher_is_lost() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 4).await?;
        cluster.add(0, Sleep(secs(150))).await?;
        for (label, seconds_max) in [(1, 4), (2, 12), (3, 2)] {
            let dispatcher = cluster.dispatcher().await;
            let due = world.now() + secs(5);
            cluster.add(label, Succeed).at(due).await?;
            sleep(due.duration_since(world.now())? - secs(1) / 10).await;
            match label {
                1 => world.kill(&dispatcher),
                2 => world.power_off(&dispatcher),
                _ => dispatcher.shutdown().await,
            }
            let run = cluster.log.until(label as usize + 1).await.pop().unwrap();
            assert!(
                run.wall_clock < due + secs(seconds_max),
                "{label}: {:?}",
                run.wall_clock.duration_since(due)
            );
            world.restart(&dispatcher).await?.tables().all_voters_ready().await?;
            sleep(secs(15)).await;
        }
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [0, 1, 2, 3]);
        Ok(())
    });
}

// promise: job.lease
#[test]
#[ignore = "slow"]
fn a_worker_keeps_its_job_through_a_short_outage_and_stops_it_after_a_long_one() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let first = cluster.worker("first", 1).await?;
        cluster.add(1, Sleep(secs(600))).await?;
        cluster.log.until(1).await;
        cluster.worker("second", 1).await?;
        for (outage, runs) in [(10, 1), (40, 2)] {
            isolate(&world, &first);
            sleep(secs(outage)).await;
            world.heal();
            sleep(secs(45)).await;
            assert_eq!(cluster.log.runs().len(), runs);
        }
        let runs = cluster.log.runs();
        assert!(runs[0].ended.is_some() && runs[1].ended.is_none(), "{runs:?}");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_running_job_outlasts_the_loss_of_the_quorum() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 2).await?;
        cluster.add(1, Sleep(secs(20))).await?;
        cluster.log.until(1).await;
        cluster.add(2, Sleep(secs(90))).await?;
        cluster.log.until(2).await;
        for voter in cluster.voters() {
            world.power_off(&voter);
        }
        sleep(secs(60)).await;
        cluster.start_voters().await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 2]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_cut_link_between_two_candidates_causes_no_duel_even_with_slow_disks() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 1).await?;
        let mut dispatcher = cluster.dispatcher().await;
        let is_leader = |node: &Node| node.tables().voters().leader.as_ref() == Some(node.name());
        while is_leader(&dispatcher) {
            dispatcher.shutdown().await;
            world.restart(&dispatcher).await?.tables().all_voters_ready().await?;
            sleep(secs(2)).await;
            dispatcher = cluster.dispatcher().await;
        }
        let is_third = |node: &Node| !is_leader(node) && node.name() != dispatcher.name();
        world.partition(&[&dispatcher], &[&cluster.voters().into_iter().find(is_third).unwrap()]);
        for node in cluster.voters() {
            world.slow_disk(&node, secs(1) / 2..=secs(7) / 10);
        }
        for _ in 0..60 {
            sleep(secs(1)).await;
            assert_eq!(cluster.dispatcher().await.name(), dispatcher.name());
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_dispatcher_in_the_minority_starts_nothing_and_is_replaced() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let near = cluster.worker("near", 1).await?;
        let far = cluster.worker("far", 1).await?;
        let dispatcher = cluster.dispatcher().await;
        cluster.add(1, Succeed).after(secs(2)).await?;
        let voters = cluster.voters();
        let others = voters.iter().filter(|it| it.name() != dispatcher.name());
        world.partition(&[&dispatcher, &near], &others.chain([&far]).collect::<Vec<_>>());
        sleep(secs(30)).await;
        assert_eq!(cluster.log.runs()[0].node, "far@test");
        world.heal();
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1]);
        Ok(())
    });
}

#[test]
fn a_worker_that_shuts_down_finishes_short_jobs_and_returns_long_ones_without_a_failure() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let first = cluster.worker("first", 2).await?;
        cluster.add(1, Sleep(secs(3))).await?;
        cluster.log.until(1).await;
        cluster.add(2, Sleep(DAY)).await?;
        cluster.log.until(2).await;
        cluster.worker("second", 2).await?;
        first.shutdown().await;
        let stopped_at = Instant::now();
        sleep(secs(30)).await;
        assert_eq!(cluster.log.labels(), [1, 2, 2]);
        let second = cluster.log.runs().remove(2);
        assert!(second.failures == 0 && second.began < stopped_at + secs(1), "{second:?}");
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_shutdown_of_all_nodes_repeats_no_finished_job_and_fails_no_interrupted_one() {
    shut_down_all(secs(0));
    shut_down_all(secs(10));
}

fn shut_down_all(drain_time: std::time::Duration) {
    simulate(async |world| {
        let mut cluster = Cluster::start(&world).await?;
        cluster.drain_time = drain_time;
        let worker = Worker::of(QUEUE).job(work).slots(2);
        let restart = async || {
            let stop = |node: Node| world.spawn(async move { node.shutdown().await });
            for stopping in world.nodes().into_iter().map(stop).collect::<Vec<_>>() {
                stopping.await.unwrap();
            }
            cluster.start_voters_with(vec![worker.clone()]).await?;
            cluster.worker_of("w", worker.clone()).await
        };
        restart().await?;
        for label in 0..8 {
            let time = if label == 7 { secs(20) } else { secs(1 + u64::from(label) / 2) };
            cluster.add(label, Sleep(time)).max_failures(1).await?;
        }
        cluster.log.until(8).await;
        restart().await?;
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels()[8..], [7]);
        assert!(cluster.queue().dead_jobs(9).await?.is_empty());
        Ok(())
    });
}

// promise: job.once
#[test]
fn jobs_survive_a_power_failure_of_all_nodes() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        cluster.worker("w", 5).await?;
        for label in 0..50 {
            cluster.add(label, Sleep(secs(2))).await?;
        }
        cluster.log.until(12).await;
        for node in world.nodes() {
            world.power_off(&node);
        }
        cluster.start_voters().await?;
        cluster.worker("w", 5).await?;
        cluster.until_empty().await;
        let runs = cluster.log.runs();
        assert!((0..50).all(|label| runs.iter().any(|it| it.label == label && it.ended.is_some())));
        assert!(runs.len() <= 55);
        Ok(())
    });
}

/// The worker misses the acknowledgement of the first job, and then the assignment of the second. So it attaches again with an
/// outcome whose job id and attempt number are those of the second job.
#[test]
fn a_repeated_outcome_does_not_end_a_job_that_was_added_again() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let (worker, dispatcher) = (cluster.worker("w", 2).await?, cluster.dispatcher().await);
        // The job ends before its first report of progress, whose lost answer would hold the outcome back.
        let job = cluster.add(1, Sleep(secs(1) / 10));
        let id = job.clone().await?;
        cluster.log.until(1).await;
        world.one_way(&dispatcher, &worker);
        let attempts = async || cluster.queue().status(id).await.unwrap().map(|it| it.attempts);
        until(secs(3), async || attempts().await.is_none()).await?;
        job.await?;
        until(secs(1), async || attempts().await == Some(1)).await?;
        world.reset(&dispatcher, &worker);
        world.heal();
        cluster.until_empty().await;
        assert_eq!(cluster.log.labels(), [1, 1]);
        Ok(())
    });
}

#[test]
fn a_worker_interrupts_its_jobs_before_the_deadline_of_a_shutdown() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let worker = cluster.worker("w", 1).await?;
        let id = cluster.add(1, Sleep(secs(600))).max_failures(1).await?;
        cluster.log.until(1).await;
        worker.shutdown_within(secs(3)).await;
        sleep(secs(20)).await;
        let job = cluster.status(id).await;
        assert_eq!((job.state, job.failures), (starlings_jobs::JobState::Waiting, 0));
        Ok(())
    });
}

/// The nodes allow a long silence, so a paused one looks like one whose program blocks its threads.
// promise: job.takeover: A dispatcher that makes no progress for 6 s is replaced, even if its node stays connected.
#[test]
#[ignore = "slow"]
fn a_dispatcher_that_stands_still_loses_its_queue_and_an_idle_one_keeps_it() {
    simulate(async |world| {
        let mut cluster = Cluster::start(&world).await?;
        cluster.voters().iter().for_each(|node| world.kill(node));
        cluster.missed_heartbeats_max = 120;
        cluster.start_voters().await?;
        cluster.worker("w", 1).await?;
        sleep(secs(10)).await;
        let first = cluster.dispatcher().await;
        let other = cluster.voters().into_iter().find(|it| it.name() != first.name()).unwrap();
        for _ in 0..30 {
            sleep(secs(1)).await;
            assert_eq!(cluster.dispatcher().await.name(), first.name());
        }
        cluster.add(1, Succeed).after(secs(1)).await?;
        world.pause(&first);
        until(secs(15), async || cluster.log.labels() == [1]).await?;
        assert!(other.nodes().contains(first.name()));
        world.resume(&first);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_queue_that_runs_only_on_nodes_without_a_replica_is_a_problem() {
    simulate(async |world| {
        let cluster = Cluster::start(&world).await?;
        let guest = cluster.worker("guest", 1).await?;
        let queues = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child());
        queues.child(Queue::new("stranded").into_child()).start(&guest).await?;
        sleep(secs(30)).await;
        let problems = format!("{:?}", guest.report(guest.name(), "problems").await?.rows);
        assert_eq!(problems.matches("QueueWithoutReplica").count(), 1, "{problems}");
        assert!(problems.contains("stranded"), "{problems}");
        Ok(())
    });
}
