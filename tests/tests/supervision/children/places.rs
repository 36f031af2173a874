//! A node's limit for an actor type, and the children that wait for a place.

use starlings::StartNodeError;
use starlings::supervision::{ChildState, SupervisorSpec};
use starlings_fixtures::{ms, seeds};

use super::*;

// promise: supervisor.places
#[test]
fn a_node_keeps_its_limit_against_all_nodes_and_fills_a_free_place_within_a_second() {
    seeds(3).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 2).await?;
        let [far] = world.start(["far"], plain).await?;
        world.delay(&far, &a, ms(40)..=ms(50));
        sleep(secs(1)).await;
        for (number, node) in [&a, &boss, &far].repeat(3).into_iter().enumerate() {
            let owner = node.spawn::<Owner>(()).await?;
            owner
                .run(number.to_string(), Plan::PassAfter(secs(20)), ChildSpec::temporary)
                .await??;
        }
        for node in [&a, &boss] {
            let refused = node.on(a.name()).spawn::<Step>(("plain".into(), Plan::Serve)).await;
            assert!(refused.unwrap_err().is_retry_safe());
        }
        sleep(secs(120)).await;

        assert_eq!((count_finished(), log(|log| log.peak)), (9, 2));
        for runs in log(|log| log.runs.clone()).windows(3) {
            assert!(runs[2].began - runs[0].ended.unwrap() < secs(1), "{runs:?}");
        }
        Ok(())
    });
}

#[test]
fn every_placement_chooses_a_node_with_room_and_then_waits() {
    seeds(1).run(async |world| {
        let (boss, [a, b]) = cluster(&world, ["a", "b"], 1).await?;
        let first = Placement::choose(|all| all.first().map(|candidate| candidate.node.clone()));
        let in_order = Placement::FirstOf(vec![a.name().clone(), b.name().clone()]);
        for placement in [Placement::Spread, in_order, first] {
            let children = ["x", "y", "z"].map(|id| placed(id, placement.clone()));
            let top = children.into_iter().fold(Supervisor::one_for_one(), SupervisorSpec::child);
            let top = top.start(&boss).await?;
            assert_eq!(top.which_children().await?[2].state, ChildState::Restarting);

            top.terminate_child("y".into()).await??;
            sleep(ms(100)).await;
            assert_eq!(top.count_children().await?.active, 2);
            assert_eq!(top.which_children().await?[2].restarts, 0);
            boss.stop(&top, ExitReason::Shutdown);
            sleep(secs(1)).await;
        }
        Ok(())
    });
}

#[test]
fn a_child_waits_only_for_the_nodes_that_its_function_accepts() {
    seeds(1).run(async |world| {
        let (boss, [a, b]) = cluster(&world, ["a", "b"], 1).await?;
        let name = a.name().clone();
        let only_a = Placement::choose(move |all| {
            all.iter().map(|candidate| candidate.node.clone()).find(|node| *node == name)
        });
        let top = Supervisor::one_for_one().child(placed("x", only_a.clone()));
        let top = top.child(placed("y", only_a)).start(&boss).await?;
        let before = world.traffic(&boss).writes;
        sleep(secs(10)).await;
        assert!(world.traffic(&boss).writes - before < 100);

        let nowhere = top.start_child(placed("z", Placement::choose(|_| None))).await;
        assert!(matches!(nowhere, Err(StartChildError::Failed(SpawnError::NoPlace { .. }))));
        top.terminate_child("x".into()).await??;
        sleep(secs(1)).await;
        assert_eq!((running_on(&a), running_on(&b)), (vec!["y".to_owned()], vec![]));
        Ok(())
    });
}

#[test]
fn a_waiting_child_gets_its_casts_and_outlasts_the_loss_of_all_nodes() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("first".into(), Plan::Serve, ChildSpec::temporary).await??;
        let second = owner.run("second".into(), Plan::Serve, ChildSpec::temporary).await??;
        second.note()?;
        world.kill(&a);
        sleep(secs(300)).await;

        let [b] = add_workers(&world, ["b"], 1).await?;
        sleep(ms(100)).await;
        assert_eq!((running_on(&b), log(|log| log.notes)), (vec!["second".to_owned()], 1));
        Ok(())
    });
}

#[test]
fn a_temporary_child_that_has_waited_is_not_retried_when_its_init_fails() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("first".into(), Plan::PassAfter(secs(1)), ChildSpec::temporary).await??;
        owner.run("broken".into(), Plan::FailToStart, ChildSpec::temporary).await??;
        owner.run("third".into(), Plan::PassAfter(secs(1)), ChildSpec::temporary).await??;
        sleep(secs(10)).await;

        assert_eq!(ends_of("broken"), [(ExitReason::error("no compiler"), true)]);
        assert_eq!((hosts_of("broken").len(), count_finished()), (1, 3));
        Ok(())
    });
}

#[test]
fn a_local_child_that_has_waited_does_not_end_its_supervisor_when_its_init_fails() {
    seeds(1).run(async |world| {
        let (_, [a]) = cluster(&world, ["a"], 1).await?;
        let top = Supervisor::dynamic().start(&a).await?;
        for (id, plan) in [("first", Plan::PassAfter(secs(1))), ("broken", Plan::FailToStart)] {
            top.start_as::<Step>((id.into(), plan), ChildSpec::transient).await?;
        }
        assert!(hosts_of("broken").is_empty());

        sleep(secs(10)).await;
        assert!(hosts_of("broken").len() > 4 && a.is_alive(top.any()));
        Ok(())
    });
}

#[test]
fn a_frozen_supervisor_holds_a_free_place_for_less_than_a_second() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 1).await?;
        let [other] = world.start(["other"], plain).await?;
        sleep(secs(1)).await;
        let (owner, frozen) = (boss.spawn::<Owner>(()).await?, other.spawn::<Owner>(()).await?);
        let first = owner.run("first".into(), Plan::Serve, ChildSpec::temporary).await??;
        frozen.run("late".into(), Plan::Serve, ChildSpec::temporary).await??;
        sleep(secs(1)).await;
        let second = owner.run("second".into(), Plan::Serve, ChildSpec::temporary).await??;

        world.pause(&other);
        first.finish(ExitReason::Normal)?;
        sleep(secs(1)).await;
        assert_eq!(running_on(&a), ["second"]);

        world.resume(&other);
        sleep(secs(1)).await;
        second.finish(ExitReason::Normal)?;
        sleep(secs(1)).await;
        assert_eq!(running_on(&a), ["late"]);
        Ok(())
    });
}

#[test]
fn the_later_children_of_a_group_wait_with_one_that_has_no_place() {
    seeds(1).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 2).await?;
        let other = boss.on(a.name()).spawn::<Step>(("other".into(), Plan::Serve)).await?;
        let local = spec::<Step>(("local".into(), Plan::Serve));
        let group = || {
            let top = Supervisor::one_for_all().child(placed("x", Placement::Spread));
            top.child(placed("y", Placement::Spread)).child(local.clone())
        };
        group().start(&boss).await?;
        sleep(secs(10)).await;
        assert_eq!((hosts_of("x").len(), running_on(&boss).len()), (1, 0));
        other.finish(ExitReason::Normal)?;
        sleep(secs(1)).await;
        assert_eq!((running_on(&a).len(), running_on(&boss).len()), (2, 1));

        let second = group().start(&boss).await?;
        for id in ["x", "y"] {
            second.terminate_child(id.into()).await??;
        }
        sleep(secs(1)).await;
        assert_eq!(running_on(&boss).len(), 2, "the last child waits for no terminated one");
        Ok(())
    });
}

#[test]
fn a_child_that_no_node_could_run_fails_its_first_start_and_zero_places_are_refused() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let top = Supervisor::dynamic().start(&boss).await?;
        top.start_child(placed("x", Placement::Spread)).await?;
        let gpu = placed("y", Placement::labelled([("role", "gpu")])).attempts(3);
        let refused = top.start_child(gpu).await;
        assert!(matches!(refused, Err(StartChildError::Failed(SpawnError::NoPlace { .. }))));

        let useless = async |builder: NodeBuilder| builder.spawnable_up_to::<Step>(0).start().await;
        let refused = world.start(["b"], useless).await.unwrap_err().to_string();
        assert!(refused.contains(&StartNodeError::NoPlaces("ci.step").to_string()), "{refused}");
        Ok(())
    });
}

/// The traffic must grow with the number of starts, and not with the time for which children wait.
#[test]
#[ignore = "very slow"]
fn ten_thousand_children_wait_for_a_hundred_places_without_polling() {
    seeds(1).allow_nondeterminism().run(async |world| {
        let (boss, _) = cluster(&world, ["a", "b", "c", "d"], 25).await?;
        for first in (0..10_000).step_by(10) {
            let owner = boss.spawn::<Owner>(()).await?;
            for number in first..first + 10 {
                let time = if number < 100 { secs(60) } else { ms(100) };
                owner
                    .run(number.to_string(), Plan::PassAfter(time), ChildSpec::transient)
                    .await??;
            }
        }

        let before = world.traffic(&boss).bytes;
        sleep(secs(30)).await;
        let idle = world.traffic(&boss).bytes - before;
        assert!(idle < 20_000 && count_finished() == 0, "{idle} bytes");

        sleep(secs(45)).await;
        assert_eq!(
            (count_finished(), log(|log| (log.runs.len(), log.peak))),
            (10_000, (10_000, 25))
        );
        let busy = world.traffic(&boss).bytes - before;
        assert!(busy < 10_000 * 300, "{busy} bytes");
        Ok(())
    });
}
