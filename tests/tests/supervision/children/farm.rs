//! Ten owners on two nodes keep three workers with eight places each busy.

use starlings_fixtures::{ms, seeds};

use super::*;

const PLACES: usize = 8;
const ATTEMPTS: usize = 3;

/// Starts the farm, and hands `count` steps to its owners.
async fn start_farm(
    world: &World,
    count: usize,
    plan: fn(usize) -> Plan,
) -> Fallible<([Node; 2], [Node; 3])> {
    let (boss, workers) = cluster(world, ["a", "b", "c"], PLACES).await?;
    let [second] = world.start(["second"], plain).await?;
    let bosses = [boss, second];
    for (boss, worker) in
        bosses.iter().flat_map(|boss| workers.iter().map(move |worker| (boss, worker)))
    {
        world.delay(boss, worker, ms(1)..=ms(2));
    }
    sleep(secs(1)).await;

    let mut owners = Vec::new();
    for boss in bosses.iter().cycle().take(10) {
        owners.push(boss.spawn::<Owner>(()).await?);
    }
    for (number, owner) in (0..count).zip(owners.iter().cycle()) {
        owner.run(number.to_string(), plan(number), |step| step.attempts(3)).await??;
    }
    Ok((bosses, workers))
}

// promise: supervisor.places
// promise: supervisor.ends
#[test]
fn limits_and_outcomes_hold_while_workers_are_killed_frozen_cut_off_and_restarted() {
    seeds(2).run(async |world| {
        let plan = |number: usize| {
            let time = ms(4_000 + 10 * number as u64);
            if number.is_multiple_of(7) { Plan::FailAfter(time) } else { Plan::PassAfter(time) }
        };
        let ([one, two], mut workers) = start_farm(&world, 400, plan).await?;
        for round in 0..8 {
            let worker = workers[round % 3].clone();
            sleep(world.random(ms(500)..ms(5_000))).await;
            match round % 4 {
                0 => world.kill(&worker),
                1 => world.pause(&worker),
                2 => world.partition(&[&worker], &[&one, &two]),
                _ => worker.shutdown().await,
            }

            sleep(world.random(secs(2)..secs(25))).await;
            match round % 4 {
                1 => world.resume(&worker),
                2 => world.heal(),
                _ => workers[round % 3] = world.restart(&worker).await?,
            }
        }
        assert!(count_finished() < 400, "the faults must hit a busy farm");
        sleep(secs(300)).await;

        assert_eq!(log(|log| log.peak), PLACES);
        for number in 0..400 {
            let id = number.to_string();
            let ends = ends_of(&id);
            let excused = ends.iter().filter(|(reason, _)| *reason == ExitReason::Shutdown).count();
            assert!(hosts_of(&id).len() - excused <= ATTEMPTS, "{id}: {ends:?}");

            let ((reason, is_final), earlier) = ends.split_last().unwrap();
            assert!(*is_final && earlier.iter().all(|(_, is_final)| !is_final), "{id}: {ends:?}");
            if *reason == ExitReason::Normal {
                assert!(matches!(plan(number), Plan::PassAfter(_)));
            } else {
                assert_eq!(ends.len() - excused, ATTEMPTS, "{id}: {ends:?}");
            }
        }
        Ok(())
    });
}

#[test]
fn steps_of_a_tenth_of_a_second_keep_nine_tenths_of_the_places_full() {
    seeds(1).run(async |world| {
        start_farm(&world, 1_000, |_| Plan::PassAfter(ms(100))).await?;
        let (from, time) = (Instant::now(), secs(2));
        sleep(time).await;
        assert!(log(|log| log.runs.len()) < 1_000, "the owners must always have more");

        let within = |run: &Run| {
            run.ended.unwrap_or(from + time).saturating_duration_since(run.began.max(from))
        };
        let used: Duration = log(|log| log.runs.iter().map(within).sum());
        let share = used.as_secs_f64() / (time.as_secs_f64() * 3.0 * PLACES as f64);
        assert!(share >= 0.9, "{share}");
        Ok(())
    });
}
