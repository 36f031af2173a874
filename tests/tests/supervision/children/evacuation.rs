//! The children of a node that is taken out of service.

use starlings_fixtures::{ms, seeds};

use super::*;

fn count_left(node: &Node) -> usize {
    node.placed_children().values().sum()
}

// promise: supervisor.evacuation
#[test]
fn permanent_children_move_with_their_casts_and_the_others_finish() {
    seeds(3).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 4).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        let service =
            owner.run("service".into(), Plan::Serve, |step| step.permanent().attempts(1)).await??;
        owner.run("step".into(), Plan::PassAfter(secs(30)), ChildSpec::transient).await??;
        let (own, own_ref) = placed("own", Placement::Spread).with_ref::<Step>(&a);
        Supervisor::one_for_one().intensity(0, secs(5)).child(own).start(&a).await?;
        let [b] = add_workers(&world, ["b"], 4).await?;

        for _ in 0..50 {
            service.note()?;
            own_ref.note()?;
        }
        a.evacuate_children().await;
        assert_eq!((running_on(&a), count_left(&a)), (vec!["step".to_owned()], 1));
        assert_eq!(running_on(&b), ["own", "service"]);

        for id in ["new 1", "new 2", "new 3"] {
            owner.run(id.into(), Plan::Serve, ChildSpec::transient).await??;
        }
        sleep(secs(60)).await;
        assert_eq!((count_left(&a), log(|log| log.notes)), (0, 100));
        assert_eq!(ends_of("service"), [(ExitReason::Shutdown, false)]);
        assert_eq!(ends_of("step"), [(ExitReason::Normal, true)]);

        a.resume_children();
        sleep(secs(1)).await;
        assert_eq!(running_on(&a), ["new 3"]);
        Ok(())
    });
}

#[test]
fn a_child_that_no_other_node_can_run_restarts_there_and_moves_when_one_can() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 4).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        let service = owner.run("service".into(), Plan::Serve, ChildSpec::permanent).await??;
        a.evacuate_children().await;
        owner.run("new".into(), Plan::Serve, ChildSpec::permanent).await??;
        service.finish(failure())?;
        sleep(secs(10)).await;
        assert_eq!((hosts_of("service"), count_left(&a)), (vec!["a".to_owned(); 2], 1));
        assert!(hosts_of("new").is_empty());

        let unlimited = async |builder: NodeBuilder| builder.spawnable::<Step>().start().await;
        let [b] = world.start(["b"], unlimited).await?;
        sleep(secs(2)).await;
        assert_eq!(running_on(&b), ["new", "service"]);
        Ok(())
    });
}

#[test]
fn a_permanent_child_keeps_running_until_another_node_has_room() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        owner.run("service".into(), Plan::Serve, ChildSpec::permanent).await??;
        let [b] = add_workers(&world, ["b"], 1).await?;
        owner.run("step".into(), Plan::PassAfter(secs(30)), ChildSpec::transient).await??;

        a.evacuate_children().await;
        sleep(secs(10)).await;
        assert_eq!((running_on(&a), ends_of("service")), (vec!["service".to_owned()], vec![]));
        sleep(secs(21)).await;
        assert_eq!((running_on(&b), count_left(&a)), (vec!["service".to_owned()], 0));
        Ok(())
    });
}

#[test]
fn a_node_that_connects_later_learns_of_the_evacuation() {
    seeds(2).run(async |world| {
        let (_, [a, b]) = cluster(&world, ["a", "b"], 4).await?;
        a.evacuate_children().await;
        let [late] = world.start(["late"], plain).await?;
        sleep(ms(500)).await;

        let in_order = Placement::FirstOf(vec![a.name().clone(), b.name().clone()]);
        Supervisor::one_for_one().child(placed("x", in_order)).start(&late).await?;
        Supervisor::one_for_one().child(placed("here", Placement::Here)).start(&a).await?;
        assert_eq!((hosts_of("x"), hosts_of("here")), (vec!["b".to_owned()], vec!["a".to_owned()]));
        assert_eq!(count_left(&a), 0);
        Ok(())
    });
}
