//! The simulated database.

use std::time::Duration;

use starlings::prelude::*;
use starlings::store::{StateKey, Store as _};
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Fallible, seeds};
use starlings_testing::{DatabaseFault, SimulatedDatabase, World};

async fn start(world: &World, name: &str, store: SimulatedDatabase) -> Fallible<Node> {
    let startup = async move |builder: NodeBuilder| builder.store(store.clone()).start().await;
    world.start([name], startup).await.map(|[node]| node)
}

#[test]
fn a_fault_affects_only_its_node_and_another_database_shares_nothing() {
    seeds(2).run(async |world| {
        let a = start(&world, "a", world.database()).await?;
        let b = start(&world, "b", world.database()).await?;
        world.break_database(&[&a], DatabaseFault::Unreachable);
        assert!(a.lock(["key"]).timeout(Duration::from_secs(2)).await.is_err());
        let lock = b.lock(["key"]).await?;
        assert_eq!(world.database().held_keys(9).await?.len(), 1);
        assert!(world.new_database().held_keys(9).await?.is_empty());

        let key = StateKey { kind: "kind".into(), key: "key".into() };
        world.database().take_over(&key, None, 7).await?;
        world.heal();
        world.restart_database();
        until(Duration::from_secs(5), async || !lock.is_held()).await?;
        assert!(a.lock(["key"]).timeout(Duration::from_secs(30)).await?.token() > lock.token());

        assert_eq!(world.database().load(&key).await?.owner, Some(7));
        Ok(())
    });
}
