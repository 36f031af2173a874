//! What uses an attempt, and what happens after the last.

use starlings_fixtures::{ms, seeds};

use super::*;

// promise: supervisor.attempts
#[test]
fn a_child_finishes_after_its_last_attempt_and_its_siblings_continue() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 10).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("sibling".into(), Plan::Serve, ChildSpec::permanent).await??;
        owner.run("passes".into(), Plan::PassAfter(ms(1)), |step| step.attempts(3)).await??;
        owner.run("crashes".into(), Plan::FailAfter(ms(1)), |step| step.attempts(6)).await??;
        owner.run("broken".into(), Plan::FailToStart, |step| step.attempts(3)).await??;
        sleep(secs(60)).await;

        assert_eq!(ends_of("passes"), [(ExitReason::Normal, true)]);
        for (id, reason, count) in
            [("crashes", failure(), 6), ("broken", ExitReason::error("no compiler"), 3)]
        {
            let expected = (1..=count).map(|attempt| (reason.clone(), attempt == count));
            assert_eq!(ends_of(id), Vec::from_iter(expected));
            assert_eq!(hosts_of(id).len(), count);
        }
        assert_eq!((running_on(&a), hosts_of("sibling").len()), (vec!["sibling".to_owned()], 1));
        Ok(())
    });
}

// promise: supervisor.attempts
#[test]
fn a_lost_node_uses_an_attempt_but_a_shutdown_and_a_wait_do_not() {
    seeds(3).run(async |world| {
        let (boss, [mut a]) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("step".into(), Plan::Serve, |step| step.attempts(2)).await??;
        for is_graceful in [true, false, true, true, false] {
            if is_graceful {
                a.shutdown().await;
            } else {
                world.kill(&a);
            }
            sleep(secs(30)).await;
            a = world.restart(&a).await?;
            sleep(secs(10)).await;
        }

        let (stopped, lost) = ((ExitReason::Shutdown, false), ExitReason::NoConnection);
        let expected =
            [stopped.clone(), (lost.clone(), false), stopped.clone(), stopped, (lost, true)];
        assert_eq!(ends_of("step"), expected);
        assert_eq!(hosts_of("step").len(), 5);
        Ok(())
    });
}

#[test]
fn a_child_without_attempts_left_is_started_again_on_request_but_not_with_its_group() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 10).await?;
        let (service, service_ref) = placed("service", Placement::Spread).with_ref::<Step>(&boss);
        let (step, step_ref) =
            placed("step", Placement::Spread).attempts(2).with_ref::<Step>(&boss);
        let top = Supervisor::one_for_all().child(service).child(step).start(&boss).await?;
        for crashing in [&service_ref, &step_ref, &step_ref, &service_ref] {
            crashing.finish(failure())?;
            sleep(secs(1)).await;
        }
        assert_eq!((hosts_of("service").len(), hosts_of("step").len()), (4, 3));

        top.restart_child("step".into()).await??;
        step_ref.finish(failure())?;
        sleep(secs(1)).await;
        assert_eq!(hosts_of("step").len(), 5);
        Ok(())
    });
}

#[test]
fn an_intensity_that_the_program_has_set_counts_attempts() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let step = spec_on::<Step>(Placement::Spread, ("step".into(), Plan::FailAfter(ms(1))));
        let top = Supervisor::one_for_one().intensity(2, secs(5)).child(step.attempts(9));
        assert_eq!(boss.monitor(&top.start(&boss).await?).await.reason, ExitReason::Shutdown);
        assert_eq!(hosts_of("step").len(), 3);
        Ok(())
    });
}

#[test]
fn an_owner_stops_when_its_significant_child_fails_its_last_start() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        let exit = boss.monitor(&owner);
        owner
            .run("step".into(), Plan::FailToStart, |step| step.attempts(2).significant())
            .await??;
        assert!(exit.await.reason.to_string().contains("no compiler"));
        Ok(())
    });
}

#[test]
fn zero_attempts_are_refused_and_a_failed_only_attempt_is_the_callers_error() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        let none = owner.run("none".into(), Plan::Serve, |step| step.attempts(0)).await?;
        assert!(matches!(none, Err(StartChildError::Failed(SpawnError::BadArguments(_)))));
        let one = owner.run("one".into(), Plan::FailToStart, |step| step.attempts(1)).await?;
        assert!(matches!(one, Err(StartChildError::Failed(SpawnError::InitFailed(_)))));

        sleep(secs(10)).await;
        assert_eq!(log(|log| (log.runs.len(), log.ends.len())), (1, 0));
        Ok(())
    });
}
