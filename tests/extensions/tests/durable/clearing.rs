//! In a database, a cleared state keeps its owner until the instance exits.

use starlings::store::{StateChange, StateKey, StateWrite, Store as _};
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

#[test]
fn a_crash_after_many_states_were_cleared_at_once_leaves_no_record() {
    on_each(&[Store::Database], bank, async |world, node| {
        for key in 0..30 {
            account(&node, key).deposit(1).await?;
        }
        let closing = (0..30).map(|key| world.spawn(account(&node, key).close().into_future()));
        for closed in closing.collect::<Vec<_>>() {
            closed.await??;
        }
        assert_eq!(markers(&node).await?, 30);
        world.crash(&node);

        let node = world.restart(&node).await?;
        sleep(secs(60)).await;
        for key in 0..30 {
            let key = StateKey { kind: "accounts".into(), key: key.to_string().into() };
            assert_eq!(world.database().load(&key).await?.owner, None);
        }
        assert_eq!(markers(&node).await?, 0);
        Ok(())
    });
}

/// With rows, all instances of release 0.1.5 write the marker with the id 0.
#[test]
fn a_leftover_marker_with_the_id_0_is_removed() {
    on_each(&[Store::Database], bank, async |world, node| {
        account(&node, "k").deposit(1).await?;
        account(&node, "k").close().await?;
        let stored = node.tables().keyed_states::<(String, AnyPid)>("starlings.senders");
        let (name, _) = stored.first(.., 1).await?.pop().ok_or("no marker")?;
        let key_of = |name: &str| StateKey { kind: "starlings.senders".into(), key: name.into() };
        let database = world.database();
        let marker = database.load(&key_of(&name)).await?.state.ok_or("no value")?;
        account(&node, "k").deposit(1).await?;

        let (key, change) = (key_of("accounts/0"), StateChange::Save(marker));
        database.take_over(&key, None, 1).await?;
        database.write(&StateWrite::new(key, 1, 1, change)).await?;
        assert!(stored.get("accounts/0").await?.is_some());

        sleep(secs(90)).await;
        assert_eq!(markers(&node).await?, 0);
        assert_eq!(account(&node, "k").balance().await?, OPENING_BALANCE + 1);
        Ok(())
    });
}
