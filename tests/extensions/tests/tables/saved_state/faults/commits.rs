//! What one instance commits, and what follows from an unknown outcome.

use starlings_fixtures::seeds;
use starlings_jobs::JobError;
use starlings_jobs::prelude::*;
use starlings_testing::DatabaseFault;

use super::*;

#[test]
fn only_a_call_or_a_cast_can_save_after_a_removal() {
    for store in [Store::File, Store::Database] {
        seeds(1).run(async |world| {
            let [a] = start(&world, ["a"], store).await?;
            let (tally, states) = (&tallies(&a)[0], a.tables().keyed_states::<u64>("tallies"));
            tally.add().await??;
            let pid = tally.pid().await?;
            tally.reset().await??;
            sleep(secs(5)).await;
            assert_eq!(states.get("k0").await?, None);
            tally.bump()?;
            assert_eq!(pid.add().await??, 2);
            assert_eq!(states.get("k0").await?, Some(2));
            Ok(())
        });
    }
}

#[test]
fn an_instance_is_replaced_after_a_save_with_an_unknown_outcome() {
    seeds(2).run(async |world| {
        let [a] = start(&world, ["a"], Store::Database).await?;
        add_to_all(&a, 1).await?;
        // More often than a supervisor would restart a child that crashes.
        for total in 2..12 {
            for tally in &tallies(&a)[KEYS - 1..] {
                assert_eq!(tally.total().await?, total - 1);
                world.break_database(&[&a], DatabaseFault::LostAnswers);
                let outcome = tally.add().timeout(secs(60)).await?;
                assert!(matches!(outcome, Err(TableError::Forgotten)), "{outcome:?}");
                world.heal();
                assert_eq!(tally.total().await?, total);
            }
        }
        Ok(())
    });
}

#[test]
fn an_instance_that_nothing_would_restart_reports_its_doubt() {
    seeds(1).run(async |world| {
        let [a] = start(&world, ["a"], Store::Database).await?;
        let tally = a.spawn::<Tally>(()).cluster_name("alone").await?;
        world.break_database(&[&a], DatabaseFault::LostAnswers);
        assert!(tally.add().timeout(secs(60)).await?.is_err());
        world.heal();
        assert_eq!(tally.total().await?, 0);
        assert!(a.problems().iter().any(|it| it.kind == "SaveInDoubt"));
        Ok(())
    });
}

struct Plan;

#[actor(name = "test.plan")]
impl Plan {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved::<bool>().await.map(|_| Self)
    }

    #[cast]
    async fn begin(&mut self, cx: &mut Cx<Self>) -> Result<(), JobError> {
        cx.persist(&false)?;
        cx.remind("end", secs(60), &()).await.map(drop)
    }

    #[call]
    fn due(&mut self, _: Reminder, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.persist(&true)
    }
}

/// Goal: whenever the node is killed, each stored state has its reminder, which ends the plan.
// promise: state.commit: What a handler persists and reminds between two awaits is committed together, if both are in one
// store and the store accepts the reminder.
#[test]
fn a_persisted_state_and_its_reminder_are_committed_together() {
    let startup = async |builder: NodeBuilder| {
        let node = builder.tables(TablesConfig::voters(["a@test"]).stored_in("t")).start().await?;
        node.tables().ready().await?;
        let reminders = Reminders::new().deliver(|plan: Ref<Plan>, it| plan.due(it));
        let plans = Keyed::<Plan>::by(|_| ()).shards(4).into_child("plans");
        Supervisor::one_for_one().child(reminders.into_child()).child(plans).start(&node).await?;
        Fallible::Ok(node)
    };
    seeds(2).run(async |world| {
        let [a] = world.start(["a"], startup).await?;
        world.slow_disk(&a, secs(1) / 20..=secs(1) / 10);
        for key in 0..50 {
            a.keyed::<Plan>("plans").get(format!("k{key}")).begin()?;
            sleep(secs(1) / 50).await;
        }
        world.kill(&a);
        let a = world.restart(&a).await?;
        sleep(secs(120)).await;
        let plans = a.tables().keyed_states::<bool>("plans").first(.., 50).await?;
        assert!(!plans.is_empty() && plans.iter().all(|(_, has_ended)| *has_ended), "{plans:?}");
        Ok(())
    });
}

struct Blocker;

#[actor(name = "test.blocker")]
impl Blocker {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved::<bool>().await.map(|_| Self)
    }

    #[call]
    fn save(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(cx.save(&true)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_handler_can_block_on_its_save() -> Fallible {
    let node =
        Node::builder("a@localhost").tables(TablesConfig::alone().in_memory()).start().await?;
    Ok(node.spawn::<Blocker>(()).cluster_name("blocker").await?.save().await??)
}
