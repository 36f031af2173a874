//! A worker on which every step fails, and the order of retries.

use starlings_fixtures::{ms, seeds};

use super::*;

fn break_worker(worker: &Node, plan: Plan) {
    log(|log| log.fault = Some((worker.name().clone(), plan)));
}

fn count_passed() -> usize {
    log(|log| log.ends.iter().filter(|end| end.reason == ExitReason::Normal).count())
}

async fn run_steps(owner: &Pid<Owner>, count: usize, plan: Plan) -> Fallible {
    for number in 0..count {
        owner.run(number.to_string(), plan, |step| step.attempts(3)).await??;
    }
    Ok(())
}

#[test]
fn a_broken_worker_fails_no_step_for_good_and_is_used_again_after_its_repair() {
    for fault in [Plan::FailAfter(ms(5)), Plan::FailToStart] {
        seeds(2).run(async |world| {
            let (boss, [_, b, _]) = cluster(&world, ["a", "b", "c"], 8).await?;
            break_worker(&b, fault);
            run_steps(&boss.spawn::<Owner>(()).await?, 200, Plan::PassAfter(secs(10))).await?;
            sleep(secs(60)).await;
            assert!(boss.problems().iter().any(|problem| problem.kind == "ChildrenFailOnNode"));

            log(|log| log.fault = None);
            starlings::until(secs(31), async || running_on(&b).len() == 8).await?;
            sleep(secs(100)).await;
            assert_eq!(count_passed(), 200);
            Ok(())
        });
    }
}

#[test]
fn a_retry_prefers_another_worker_even_without_limits() {
    seeds(2).run(async |world| {
        let (boss, []) = cluster(&world, [], 1).await?;
        let unlimited = async |builder: NodeBuilder| builder.spawnable::<Step>().start().await;
        let [_, b] = world.start(["a", "b"], unlimited).await?;
        break_worker(&b, Plan::FailAfter(ms(5)));

        run_steps(&boss.spawn::<Owner>(()).await?, 20, Plan::PassAfter(secs(10))).await?;
        sleep(secs(20)).await;
        assert_eq!(count_passed(), 20);
        Ok(())
    });
}

#[test]
fn steps_that_fail_everywhere_leave_no_place_empty() {
    seeds(2).run(async |world| {
        let (boss, _) = cluster(&world, ["a", "b", "c"], 8).await?;
        run_steps(&boss.spawn::<Owner>(()).await?, 240, Plan::FailAfter(secs(1))).await?;
        sleep(secs(33)).await;
        assert_eq!(count_finished(), 240);
        Ok(())
    });
}

#[test]
fn one_failed_start_does_not_keep_a_step_from_the_only_free_place() {
    seeds(2).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("service".into(), Plan::Serve, ChildSpec::permanent).await??;
        let [b] = add_workers(&world, ["b"], 1).await?;

        break_worker(&b, Plan::FailToStart);
        owner.run("step".into(), Plan::Serve, |step| step.attempts(100)).await??;
        log(|log| log.fault = None);
        sleep(secs(1)).await;
        assert_eq!(running_on(&b), ["step"]);
        Ok(())
    });
}

#[test]
fn a_retry_keeps_its_position_in_the_queue() {
    seeds(2).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("first".into(), Plan::FailAfter(secs(1)), |step| step.attempts(3)).await??;
        run_steps(&owner, 20, Plan::PassAfter(secs(1))).await?;
        sleep(secs(6)).await;
        assert_eq!(hosts_of("first").len(), 3);
        Ok(())
    });
}

#[test]
fn a_step_that_cannot_start_anywhere_does_not_defeat_an_evacuation() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 4).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("service".into(), Plan::Serve, ChildSpec::permanent).await??;
        owner.run("step".into(), Plan::FailAfter(secs(10)), |step| step.attempts(3)).await??;
        let [b] = add_workers(&world, ["b"], 4).await?;
        owner.run("typo".into(), Plan::FailToStart, |step| step.attempts(5)).await??;
        sleep(secs(2)).await;

        a.evacuate_children().await;
        sleep(secs(35)).await;
        assert_eq!(hosts_of("step"), ["a", "b", "b"]);
        assert_eq!(running_on(&b), ["service"]);
        Ok(())
    });
}
