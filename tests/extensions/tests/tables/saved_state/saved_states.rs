//! Saved states are read, listed and removed from outside their actors.

use std::ops::Bound::{Excluded, Unbounded};

use starlings::prelude::*;
use starlings::tables::SavedRows;
use starlings::until;
use starlings_fixtures::world::{cut_off, heal, silence, start_tables, three_voters};
use starlings_fixtures::{DEADLINE, alone_with_tables, assert_fails, simulate};
use tokio::time::sleep;

use super::journal::{Journal, JournalMethods as _, Progress, keyed, start, stored};
use super::ledger::{SECOND, count_owner_rows, supervise};

async fn add(node: &Node, kind: &str, key: &str, entry: u64) {
    node.keyed::<Journal>(kind).via(key).call(|it| it.add(entry)).await.unwrap();
}

fn keys(rows: Result<SavedRows<Vec<u64>>, TableError>) -> Vec<String> {
    rows.unwrap().map(|row| row.unwrap().0).collect()
}

/// Goal: a range omits the neighbouring kinds and the singletons, although they are stored in the same table.
// promise: state.outside
#[tokio::test(start_paused = true)]
async fn a_range_lists_the_keys_of_one_kind_in_order() {
    let node = alone_with_tables().await;
    start(&node).await.0.add(9).await.unwrap();
    for kind in ["car", "cart", "carts"] {
        supervise(&node, keyed(kind)).await;
        add(&node, kind, kind, 9).await;
    }
    for (key, entry) in [("b", 2), ("a", 1), ("ba", 3)] {
        add(&node, "cart", key, entry).await;
    }
    let carts = node.keyed::<Journal>("cart");
    carts.via("only read").call(|it| it.entries()).await.unwrap();

    let saved = carts.saved::<Vec<u64>>();
    assert_eq!(keys(saved.range(..).await), ["a", "b", "ba", "cart"]);
    assert_eq!(keys(saved.range("a".."ba").await), ["a", "b"]);
    assert_eq!(keys(saved.range(..="b").await), ["a", "b"]);
    assert_eq!(keys(saved.range((Excluded("b"), Unbounded)).await), ["ba", "cart"]);
    assert!(keys(saved.range("c".."a").await).is_empty());
    let last = saved.range(.."c").await.unwrap().next_back().unwrap().unwrap();
    assert_eq!(last, ("ba".to_owned(), vec![3]));
    assert_eq!(keys(node.tables().singleton_states().range(..).await), ["journal"]);
}

// promise: state.outside
#[tokio::test(start_paused = true)]
async fn reading_starts_no_actor_and_takes_no_state_over() {
    let node = alone_with_tables().await;
    supervise(&node, keyed("carts")).await;
    let carts = node.keyed::<Journal>("carts");
    let alice = carts.via("alice").pid().await.unwrap();
    alice.add(1).await.unwrap();
    assert_eq!(carts.saved().get("alice").await.unwrap(), Some(vec![1_u64]));
    assert_eq!(carts.saved::<Vec<u64>>().get("bob").await.unwrap(), None);
    assert_eq!(count_owner_rows(&node).await, 1);
    alice.add(2).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_wrong_type_and_an_empty_kind_are_errors() {
    let node = alone_with_tables().await;
    supervise(&node, keyed("carts")).await;
    add(&node, "carts", "alice", 1).await;
    add(&node, "carts", "bob", 1).await;
    let wrong = node.keyed::<Journal>("carts").saved::<String>();
    assert_fails!(wrong.get("alice").await, TableError::BadValue(why) if why.contains("`alice`"));
    assert_eq!(wrong.range(..).await.unwrap().filter(Result::is_err).count(), 2);
    assert!(wrong.remove("alice").await.unwrap());
    assert!(!wrong.remove(&"long".repeat(1000)).await.unwrap());

    start(&node).await.0.add(1).await.unwrap();
    let empty = node.tables().keyed_states::<Vec<u64>>("");
    assert_fails!(empty.get("journal").await, TableError::BadName);
    assert_fails!(empty.range(..).await, TableError::BadName);
    assert_fails!(empty.remove("journal").await, TableError::BadName);
}

/// Sequence: a state is acknowledged while the reader's replica receives nothing.
// promise: state.outside
#[test]
fn reads_see_every_acknowledged_state_or_fail() {
    simulate(async |world| {
        let [node, reader, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        silence(&world, &reader);
        journal.add(1).await.unwrap();
        let saved = reader.tables().singleton_states::<Vec<u64>>();
        let healing = async {
            sleep(SECOND).await;
            heal(&world).await;
        };
        let (state, rows, ()) =
            tokio::join!(biased; saved.get("journal"), saved.range(..), healing);
        assert_eq!(state.unwrap(), Some(vec![1]));
        assert_eq!(keys(rows), ["journal"]);
        cut_off(&world, &reader).await;
        assert_fails!(saved.get("journal").await, TableError::NoQuorum(_));
    });
}

// promise: state.outside
#[test]
fn an_instance_whose_state_was_removed_restarts_empty() {
    simulate(async |world| {
        let [other, node, _] = three_voters(&world).await;
        let singleton = spec::<Journal>(Progress::default()).cluster_name("journal");
        let supervisors =
            [supervise(&node, keyed("carts")).await, supervise(&node, singleton).await];
        let (cart, named) =
            (node.keyed::<Journal>("carts").via("alice"), node.names().via::<Journal>("journal"));
        cart.call(|it| it.add(1)).await.unwrap();
        named.call(|it| it.add(1)).await.unwrap();

        let saved = other.keyed::<Journal>("carts").saved::<Vec<u64>>();
        assert!(saved.remove("alice").await.unwrap());
        assert!(!saved.remove("alice").await.unwrap());
        assert!(other.tables().singleton_states::<()>().remove("journal").await.unwrap());
        until(DEADLINE, async || count_owner_rows(&node).await == 0).await.unwrap();
        assert_eq!(cart.call(|it| it.entries()).await, Ok(vec![]));
        assert_eq!(named.call(|it| it.entries()).await, Ok(vec![]));
        cart.call(|it| it.add(2)).await.unwrap();
        assert_eq!(saved.get("alice").await.unwrap(), Some(vec![2]));
        assert!(supervisors.iter().all(|it| node.is_alive(it.any())));
    });
}

/// Sequence: the removal happens during a handler that then persists, once with an earlier state and once without.
// promise: state.outside
#[tokio::test(start_paused = true)]
async fn a_running_handler_cannot_write_a_removed_state_back() {
    for has_state in [true, false] {
        let node = alone_with_tables().await;
        let (journal, _) = start(&node).await;
        if has_state {
            journal.add(1).await.unwrap();
        }
        let refused = journal.add_slowly(2).send();
        sleep(SECOND / 2).await;
        let removed = node.tables().singleton_states::<Vec<u64>>().remove("journal").await;
        assert_eq!(removed.unwrap(), has_state);
        assert_fails!(refused.await, CallError::Down(why) if why.kind() == ExitReason::REPLACED);
        assert!(stored(&node).await.is_empty());
    }
}

#[test]
fn only_the_owner_rows_of_lost_actors_without_a_state_are_removed() {
    simulate(async |world| {
        let config = TablesConfig::alone().stored_in("tables");
        let read = async |node: &Node, key: &str| {
            node.keyed::<Journal>("carts").via(key).call(|it| it.entries()).await.unwrap()
        };
        let node = start_tables(&world, "a", config).await;
        supervise(&node, keyed("carts")).await;
        add(&node, "carts", "saved", 1).await;
        read(&node, "lost").await;
        world.kill(&node);
        let node = world.restart(&node).await.unwrap();
        supervise(&node, keyed("carts")).await;
        read(&node, "running").await;
        assert_eq!(node.tables().remove_abandoned_owners().await.unwrap(), 1);
        assert_eq!(count_owner_rows(&node).await, 2);
        add(&node, "carts", "running", 2).await;
        assert_eq!(read(&node, "saved").await, [1]);
    });
}

#[test]
fn the_owner_rows_of_a_member_that_is_cut_off_are_kept() {
    simulate(async |world| {
        let [leader, _, apart] = three_voters(&world).await;
        let (journal, _) = start(&apart).await;
        journal.entries().await.unwrap();
        cut_off(&world, &apart).await;
        until(DEADLINE, async || count_owner_rows(&leader).await == 1).await.unwrap();
        assert_eq!(leader.tables().remove_abandoned_owners().await.unwrap(), 0);
    });
}
