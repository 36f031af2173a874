//! In a database, a cleared state keeps its owner until the instance exits.

use starlings::store::{StateKey, Store as _};
use starlings_testing::DatabaseFault;

use super::*;

#[test]
fn an_instance_that_has_lost_its_record_during_an_outage_cannot_clear_it() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::Database, bank).await?;
        let [other] = start_with(&world, ["b"], Store::Database, Vec::new).await?;
        account(&node, "k").deposit(1).await?;

        world.break_database(&[&node], DatabaseFault::Unreachable);
        let closing = world.spawn(account(&node, "k").close().timeout(secs(60)).into_future());
        sleep(secs(7)).await;
        assert!(other.tables().keyed_states::<Account>("accounts").remove("k").await?);
        world.heal();
        assert_eq!(closing.await?.unwrap_err().kind(), "Down");
        Ok(())
    });
}

#[test]
fn a_cleared_record_keeps_its_owner_until_the_exit_removes_it() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::Database, bank).await?;
        let (database, key) =
            (world.database(), StateKey { kind: "accounts".into(), key: "k".into() });
        account(&node, "k").deposit(1).await?;
        let owner = database.load(&key).await?.owner;

        account(&node, "k").close().await?;
        assert_eq!(database.load(&key).await?.owner, owner);
        assert_eq!(node.keyed::<Account>("accounts").saved::<Account>().get("k").await?, None);

        sleep(secs(35)).await;
        assert_eq!(database.load(&key).await?.owner, None);
        Ok(())
    });
}

#[test]
fn a_crash_after_the_state_was_cleared_leaves_no_record() {
    on_each(&[Store::Database], bank, async |world, node| {
        account(&node, "k").deposit(1).await?;
        account(&node, "k").close().await?;
        world.crash(&node);

        let node = world.restart(&node).await?;
        sleep(secs(60)).await;
        let key = StateKey { kind: "accounts".into(), key: "k".into() };
        assert_eq!(world.database().load(&key).await?.owner, None);
        assert_eq!(markers(&node).await?, 0);
        Ok(())
    });
}
