//! Saved state as of 0.1.4: periodic reminders, a save after a removal, the copy to a database, and the simulated database.

use std::time::Duration;

use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_jobs::prelude::*;
use starlings_testing::{DatabaseFault, SimulatedDatabase, World};

const MINUTE: Duration = Duration::from_secs(60);

struct Meter(u32);

#[actor(name = "compat.meter")]
impl Meter {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }
    #[call]
    async fn begin(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.persist(&self.0)?;
        cx.remind_every("read", Duration::ZERO, Duration::from_secs(1), &()).await?;
        Ok(())
    }
    #[call]
    fn due(&mut self, _reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0 += 1;
        cx.persist(&self.0)
    }
    #[call]
    async fn reset(&mut self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0 = 0;
        cx.remove_saved().await
    }
    #[call]
    fn readings(&self) -> u32 {
        self.0
    }
}

async fn start(builder: NodeBuilder) -> Result<Node, Box<dyn std::error::Error>> {
    let node = builder.tables(["a@test"]).start().await?;
    Supervisor::one_for_one()
        .child(Reminders::new().deliver(|meter: Ref<Meter>, it| meter.due(it)).into_child())
        .child(Keyed::<Meter>::by(|_| ()).into_child("meters"))
        .start(&node)
        .await?;
    Ok(node)
}

async fn copy(node: &Node, postgres: starlings_postgres::Postgres) -> Result<u64, TableError> {
    node.tables().copy_jobs_to(postgres.clone()).await?;
    node.tables().copy_all_to(postgres).await
}

fn main() {
    assert_eq!(TableError::WrongStore(String::new()).kind(), "WrongStore");
    let _ = (ExitReason::NO_STORE, starlings::actors::DeadLetterReason::NotStored);
    World::seeds(1).run(async |world| {
        let [a] = world.start(["a"], start).await?;
        let meter = a.keyed::<Meter>("meters").get("gas");
        meter.reset().await??;
        meter.begin().await??;
        until(MINUTE, async || meter.readings().await.is_ok_and(|count| count >= 3)).await?;

        let _: SimulatedDatabase = world.database();
        let _ = a.tables().copy_states_only_to(world.new_database()).await;
        world.break_database(&[&a], DatabaseFault::Unreachable);
        world.restart_database();
        Ok(())
    });
}
