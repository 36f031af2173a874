//! Starting, finishing, stopping and listing in a healthy cluster.

use starlings::keyed::KeyedError;

use super::*;

#[test]
fn a_started_resident_is_listed_answers_at_once_and_is_never_idle() {
    seeds(1).run(async |world| {
        let [a, b, c, web] = cluster(&world).await?;
        slow_down(&world, &a, [&b, &c]);
        for number in 0..30 {
            matches(&web).start(&id(number), Plan::Play(number)).await?;
            assert!(matches(&web).list().await?.contains(&id(number)));
            assert_scores(&web, number..number + 1, 0).await?;
        }

        wait(200).await;
        assert_eq!((alive(), starts()), (30, 30));
        assert!(matches(&a).list().await?.is_sorted());
        Ok(())
    });
}

#[test]
fn one_of_two_concurrent_starts_wins_with_its_arguments() {
    seeds(1).run(async |world| {
        let [a, b, _c, web] = cluster(&world).await?;
        let (one, other) = (matches(&a), matches(&web));
        for id in (0..20).map(id) {
            let outcomes = tokio::join!(biased; one.start(&id, Plan::Play(1)), other.start(&id, Plan::Play(2)));
            let (plan, _) = matches(&b).get(&id).read().await?;

            let in_use = Err(KeyedError::InUse(id));
            let expected = if plan == Plan::Play(1) { (Ok(()), in_use) } else { (in_use, Ok(())) };
            assert_eq!(outcomes, expected);
        }
        assert_eq!(starts(), 20);
        Ok(())
    });
}

#[test]
fn finished_and_stopped_residents_stay_gone_after_a_kill() {
    seeds(1).run(async |world| {
        let [a, _b, _c, web] = cluster(&world).await?;
        start_all(&web, 0..40).await?;
        for number in 0..20 {
            get(&web, number).finish().await?;
            assert!(matches(&web).stop(&id(number + 20)).await?);
            matches(&web).start(&id(number + 40), Plan::FinishAfter(Duration::ZERO)).await?;
        }
        wait(1).await;
        kill(&world, &a);
        wait(40).await;

        let error = get(&web, 0).read().await.unwrap_err();
        assert!(error.to_string().contains("no resident has this id"), "{error}");
        assert!(!matches(&web).stop(&id(20)).await?);
        assert_eq!((alive(), starts(), matches(&web).list().await?.len()), (0, 60, 0));
        Ok(())
    });
}

#[test]
fn a_reused_id_starts_at_once_without_the_state_of_its_earlier_resident() {
    seeds(1).run(async |world| {
        let [_a, _b, _c, web] = cluster(&world).await?;
        for number in 0..20 {
            matches(&web).start(&id(number), Plan::Play(77)).await?;
            get(&web, number).add(5)?;
            assert_eq!(get(&web, number).read().await?, (Plan::Play(77), 5));
            if number % 2 == 0 {
                matches(&web).stop(&id(number)).await?;
            } else {
                get(&web, number).finish().await?;
            }

            let began = world.elapsed();
            matches(&web).start(&id(number), Plan::Play(number)).await?;
            assert_scores(&web, number..number + 1, 0).await?;
            assert!(world.elapsed() - began < Duration::from_millis(500));
        }
        assert_eq!((alive(), starts()), (20, 40));
        Ok(())
    });
}

#[test]
fn casts_that_no_resident_handles_become_dead_letters_and_start_nothing() {
    seeds(1).run(async |world| {
        LOG.take();
        let [a] = world.start(["a"], host).await?;
        let mut dead_letters = a.dead_letters();
        start_all(&a, 0..1).await?;
        get(&a, 0).finish_slowly(Duration::from_secs(1))?;
        get(&a, 0).add(1)?;
        wait(2).await;
        assert_eq!(dead_letters.try_recv()?.name, "m0");

        get(&a, 0).add(1)?;
        wait(1).await;
        assert_eq!(dead_letters.try_recv()?.name, "m0");

        start_all(&a, 0..1).await?;
        assert_scores(&a, 0..1, 0).await?;
        assert_eq!(starts(), 2);
        Ok(())
    });
}

#[test]
fn late_casts_neither_reach_the_next_resident_nor_delay_a_shutdown() {
    seeds(1).run(async |world| {
        let [_a, _b, _c, web] = cluster(&world).await?;
        start_all(&web, 0..20).await?;
        for number in 0..20 {
            get(&web, number).finish().await?;
            get(&web, number).add(5)?;
        }
        wait(1).await;

        for number in 0..10 {
            matches(&web).start(&id(number), Plan::Play(number)).await?;
            get(&web, number).add(1)?;
        }
        assert_scores(&web, 0..10, 1).await?;

        let began = world.elapsed();
        web.shutdown().await;
        assert!(world.elapsed() - began < Duration::from_secs(1));
        Ok(())
    });
}

#[test]
fn residents_outlast_a_restart_of_their_only_host_child() {
    seeds(1).run(async |world| {
        LOG.take();
        let [a] = world.start(["a"], client).await?;
        let tree = || Supervisor::one_for_one().child(declared().into_child("matches"));
        let first = tree().start(&a).await?;
        start_all(&a, 0..10).await?;
        a.stop(&first, ExitReason::Shutdown);
        wait(5).await;
        assert_eq!(alive(), 0);

        tree().start(&a).await?;
        wait(5).await;
        assert_eq!(alive(), 10);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_list_of_several_pages_has_each_id_once() {
    seeds(1).run(async |world| {
        LOG.take();
        let [a] = world.start(["a"], host).await?;
        start_all(&a, 0..16_500).await?;
        matches(&a).stop(&id(7)).await?;

        let mut expected: Vec<_> = (0..16_500).filter(|number| *number != 7).map(id).collect();
        expected.sort();
        assert!(matches(&a).list().await? == expected);
        Ok(())
    });
}
