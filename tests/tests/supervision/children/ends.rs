//! What an owner learns of its children, and how children are started and listed.

use starlings::inspection::Query;
use starlings_fixtures::{ms, seeds};

use super::*;

// promise: supervisor.ends
#[test]
fn an_owner_learns_why_each_short_step_has_exited() {
    seeds(2).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 100).await?;
        world.delay(&boss, &a, ms(1)..=ms(2));
        let owner = boss.spawn::<Owner>(()).await?;
        for number in 0..10 {
            owner
                .run(format!("good {number}"), Plan::PassAfter(ms(0)), ChildSpec::temporary)
                .await??;
            owner
                .run(format!("bad {number}"), Plan::FailAfter(ms(0)), ChildSpec::temporary)
                .await??;
        }
        sleep(secs(5)).await;

        for number in 0..10 {
            assert_eq!(ends_of(&format!("good {number}")), [(ExitReason::Normal, true)]);
            assert_eq!(ends_of(&format!("bad {number}")), [(failure(), true)]);
        }
        Ok(())
    });
}

#[test]
fn a_child_that_its_owner_stops_has_one_final_event_even_if_it_is_pending() {
    seeds(2).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        let running = owner.run("running".into(), Plan::Serve, ChildSpec::permanent).await??;
        let pending = owner.run("pending".into(), Plan::Serve, ChildSpec::permanent).await??;
        owner.cancel(pending).await?;
        owner.cancel(running).await?;
        sleep(secs(5)).await;

        assert_eq!(ends_of("running"), [(ExitReason::Shutdown, true)]);
        assert_eq!(ends_of("pending"), [(ExitReason::Shutdown, true)]);
        assert!(hosts_of("pending").is_empty());
        Ok(())
    });
}

struct Careless;

#[actor]
impl Careless {
    async fn init(cx: &mut Cx<Self>) -> Result<Self> {
        let args = ("step".to_owned(), Plan::FailAfter(ms(10)));
        cx.child_on::<Step>(Placement::Spread, args, |step| step.attempts(5)).await?;
        Ok(Self)
    }
}

#[test]
fn an_owner_without_a_handler_is_sent_nothing() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Careless>(()).await?;
        sleep(secs(5)).await;

        assert_eq!(hosts_of("step").len(), 5);
        assert_eq!(boss.actor_info(owner.any()).unwrap().handled, 0);
        assert!(!<Careless as starlings::actors::Actor>::handles_event(std::any::TypeId::of::<
            ChildExited,
        >()));
        assert_eq!(boss.report(boss.name(), Query::new("problems")).await?.total, 0);
        Ok(())
    });
}

#[test]
fn the_tree_shows_the_ids_of_running_and_pending_children() {
    seeds(1).run(async |world| {
        let (boss, _) = cluster(&world, ["a"], 1).await?;
        let owner = boss.spawn::<Owner>(()).await?;
        for id in ["lint", "test"] {
            owner.run(id.into(), Plan::Serve, ChildSpec::transient).await??;
        }

        let tree = boss.report(boss.name(), Query::new("tree")).await?;
        let ids: Vec<String> = tree.column("id").map(ToString::to_string).collect();
        assert!(ids.ends_with(&["children", "lint", "test"].map(String::from)), "{ids:?}");
        Ok(())
    });
}

#[test]
fn start_as_accepts_an_actor_without_a_name_only_on_its_own_node() {
    seeds(1).run(async |world| {
        let (boss, [a]) = cluster(&world, ["a"], 1).await?;
        let supervisor = Supervisor::dynamic().start(&boss).await?;
        let owner = supervisor.start_as::<Owner>((), ChildSpec::transient).await?;
        owner.run("step".into(), Plan::Serve, ChildSpec::transient).await??;

        let remote = a.pid::<Supervisor>(supervisor.any());
        let refused = remote.start_as::<Owner>((), ChildSpec::transient).await;
        assert_eq!(refused.unwrap_err(), StartChildError::StaysHere);
        Ok(())
    });
}
