//! How soon a resident restarts after a crash.

use super::*;

async fn one_resident(world: &World) -> Fallible<(Node, Ref<Score>)> {
    let [a] = cluster_of(world, with_checkpoints()).await?;
    scores(&a).start("s0", Plan::Quiet).await?;
    let score = scores(&a).get("s0");
    Ok((a, score))
}

#[test]
fn a_resident_that_works_between_its_crashes_restarts_once_a_second() {
    seeds(1).run(async |world| {
        let (a, score) = one_resident(&world).await?;
        let began = world.elapsed();
        for round in 1..=20 {
            assert_eq!(score.add(1).await??, round);
            score.crash()?;
            sleep(ms(10)).await;
        }

        assert_eq!((starts(), (world.elapsed() - began).as_secs()), (20, 19));
        assert!(problem(&a, "ResidentKeepsFailing").unwrap().contains("`evacuate_keys`"));
        Ok(())
    });
}

#[test]
fn one_completed_message_ends_the_backoff() {
    seeds(1).run(async |world| {
        let (_a, score) = one_resident(&world).await?;
        for _ in 0..5 {
            score.crash()?;
        }
        wait(10).await;
        assert!(score.read().await.unwrap_err().to_string().contains("waits for its restart"));

        wait(10).await;
        assert_eq!((score.read().await?, starts()), (0, 6));
        score.crash()?;
        sleep(ms(10)).await;
        assert_eq!((score.read().await?, starts()), (0, 7));
        Ok(())
    });
}

#[test]
fn a_resident_that_fails_with_its_own_reason_backs_off() {
    seeds(1).run(async |world| {
        let (_a, score) = one_resident(&world).await?;
        for _ in 0..5 {
            score.give_up()?;
        }

        wait(10).await;
        assert!(score.read().await.unwrap_err().to_string().contains("waits for its restart"));
        Ok(())
    });
}

#[test]
fn a_resident_that_is_killed_after_each_message_does_not_back_off() {
    seeds(1).run(async |world| {
        let (a, score) = one_resident(&world).await?;
        for round in 1..=6 {
            assert_eq!(score.add(1).await??, round);
            a.kill(&score.pid().await?);
            sleep(ms(10)).await;
        }
        Ok(())
    });
}
