//! Invalid use of tables fails with a typed error that names the cause, and loses no data.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::tables::{KEY_BYTES_MAX, NoQuorumCause, VALUE_BYTES_MAX, WRITES_MAX};
use starlings::{StartNodeError, until};
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{LIST, leader_first, numbers, until_all_voters_up};
use starlings_fixtures::world::{start_tables, three_voters};
use starlings_fixtures::{
    DEADLINE, Idle, alone_with_tables, assert_fails, paused, reconnect, simulate,
};

#[test]
#[ignore = "slow"]
fn keys_values_and_transactions_are_taken_up_to_their_bounds() {
    simulate(async |world| {
        let [_, node, other] = three_voters(&world).await;
        let table = node.open_table::<String, String>("texts").await.unwrap();
        // A key takes two bytes more than its text, and this value takes three more.
        let (key, value) = ("k".repeat(KEY_BYTES_MAX - 2), "v".repeat(VALUE_BYTES_MAX - 3));
        table.put(&key, &value).await.unwrap();
        let refused = table.put(&format!("{key}k"), &String::new()).await;
        assert_fails!(refused, TableError::TooLarge { size_max: KEY_BYTES_MAX, .. });
        let refused = table.put("k", &format!("{value}v")).await;
        assert_fails!(refused, TableError::TooLarge { size_max: VALUE_BYTES_MAX, .. });
        let write = async |count: usize, value: &String| {
            node.transaction(|tx| {
                (0..count).try_for_each(|it| tx.put(&table, &it.to_string(), value))
            })
            .await
        };
        write(3, &value).await.unwrap();
        assert_fails!(write(4, &value).await, TableError::TooLarge { .. });
        write(WRITES_MAX, &String::new()).await.unwrap();
        // Neither a new table's description nor a second write to the same row counts towards the limit.
        let (new, keys) = (numbers(&node).await, || (0..WRITES_MAX as u64).chain([0]));
        node.transaction(|tx| keys().try_for_each(|key| tx.put(&new, &key, &0))).await.unwrap();
        let refused = write(WRITES_MAX + 1, &String::new()).await;
        assert_fails!(refused, TableError::TooLarge { size_max: WRITES_MAX, .. });
        let there =
            other.open_table::<String, String>("texts").await.unwrap().fresh().await.unwrap();
        assert_eq!((there.stats().rows, there.get(&key).unwrap()), (WRITES_MAX + 1, Some(value)));
    });
}

#[tokio::test(start_paused = true)]
async fn wrong_names_and_types_are_refused() {
    let node = alone_with_tables().await;
    for name in ["", "starlings.locks", "a\nb", &"n".repeat(256)] {
        assert_fails!(node.open_table::<u8, u8>(name).await, TableError::BadName);
    }
    let early = node.open_table::<String, i64>("numbers").await.unwrap();
    put(&node, 1, 1).await;
    assert_fails!(early.put("one", &1).await, TableError::WrongKey { .. });
    assert_fails!(node.open_table::<i64, i64>("numbers").await, TableError::WrongKey { .. });
    let texts = node.open_table::<u64, String>("numbers").await.unwrap();
    assert_fails!(texts.get(&1), TableError::BadValue(_));
    assert_fails!(node.lock([""; 0]).await, TableError::BadName);
    assert_fails!(node.lock(["k".repeat(KEY_BYTES_MAX + 1)]).await, TableError::TooLarge { .. });
    assert_eq!(committed_rows(&node).await, [(1, 1)]);
}

/// Sequence: an empty table is opened with one key type, and is then first written with another key type of the same
/// length.
#[tokio::test(start_paused = true)]
async fn a_handle_with_other_keys_reads_nothing() {
    let node = alone_with_tables().await;
    let early = node.open_table::<i64, i64>("numbers").await.unwrap();
    put(&node, 1, 1).await;
    assert_fails!(early.get(&1), TableError::WrongKey { .. });
    assert_fails!(early.range(..), TableError::WrongKey { .. });
    assert_fails!(early.fresh().await, TableError::WrongKey { .. });
    assert_fails!(early.remove(&1).await, TableError::WrongKey { .. });
    assert_fails!(early.watch(.., node.system().unwrap()), TableError::WrongKey { .. });
    assert_fails!(node.transaction(|tx| tx.get(&early, &1)).await, TableError::WrongKey { .. });
    assert_fails!(node.transaction(|tx| tx.range(&early, ..)).await, TableError::WrongKey { .. });
}

#[tokio::test(start_paused = true)]
async fn a_closure_that_panics_writes_nothing_and_stops_nothing() {
    let node = alone_with_tables().await;
    let (there, table) = (node.clone(), numbers(&node).await);
    let panics = tokio::spawn(async move {
        there.transaction::<()>(|tx| tx.put(&table, &1, &1).map(|()| panic!("on purpose"))).await
    });
    assert!(panics.await.is_err());
    put(&node, 2, 2).await;
    assert_eq!(committed_rows(&node).await, [(2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_bad_list_is_refused_at_the_start() {
    let eight = (0..8).map(|number| format!("n{number}@h")).collect();
    let list = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    for list in [list(&[]), list(&["a"]), list(&["a@h", "a@h"]), eight] {
        let started =
            Node::builder("a@h").tables(TablesConfig::voters(list).in_memory()).start().await;
        assert_fails!(started, StartNodeError::Tables(TableError::BadList(_)));
    }
}

#[test]
fn lists_that_differ_found_no_group() {
    simulate(async |world| {
        let a = start_tables(&world, "a", LIST).await;
        start_tables(&world, "b", LIST).await;
        let c = start_tables(&world, "c", ["a@h", "c@h"]).await;
        let refused = numbers(&a).await.put(&1, &1).await;
        assert_fails!(refused, TableError::NoQuorum(NoQuorumCause::ListsDiffer(node)) if node.as_str() == "c@h");
        c.shutdown().await;
        put(&start_tables(&world, "c", LIST).await, 1, 1).await;
    });
}

#[test]
fn nodes_without_a_list_keep_their_own_tables() {
    simulate(async |world| {
        let [a, b] = world
            .start(["a", "b"], async |it| {
                it.tables(TablesConfig::alone().in_memory()).start().await
            })
            .await
            .unwrap();
        reconnect(&a, &b).await;
        put(&a, 1, 0).await;
        put(&b, 2, 0).await;
        assert_eq!(committed_rows(&a).await, [(1, 0)]);
        assert_eq!(committed_rows(&b).await, [(2, 0)]);
    });
}

/// Sequence: a second node with the same name reaches one voter, while the first node reaches the other. This test does
/// not use a simulated world, which cannot run two nodes with one name.
#[tokio::test(start_paused = true)]
async fn a_voter_that_is_started_twice_votes_once() {
    let network = MemoryNetwork::default();
    let builder = |name: &str| {
        paused::builder(&network, name)
            .full_mesh(false)
            .tables(TablesConfig::voters(LIST).in_memory())
    };
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let node = builder(name).start().await.unwrap();
        for peer in &nodes {
            reconnect(&node, peer).await;
        }
        nodes.push(node);
    }
    until_all_voters_up(&nodes).await;
    let [leader, other, first] = leader_first(nodes);
    let [of_leader, of_other, of_first] =
        [&leader, &other, &first].map(|node| node.name().as_str().trim_end_matches("@h"));
    put(&leader, 1, 1).await;
    network.part(of_other, of_leader);
    network.part(of_other, of_first);
    let is_alone =
        async || [&leader, &first].iter().all(|it| other.connected_instance(it.name()).is_none());
    until(DEADLINE, is_alone).await.unwrap();
    let twin = builder(of_first).listen("memory:twin").pipe(network.pipe("twin"));
    let twin = twin.start().await.unwrap();
    reconnect(&twin, &other).await;
    for node in [&twin, &other, &twin, &other] {
        assert_fails!(numbers(node).await.put(&1, &3).await, TableError::NoQuorum(_));
    }
    put(&first, 1, 2).await;
    twin.shutdown().await;
    for (node, name) in [(&leader, of_leader), (&first, of_first)] {
        network.heal(of_other, name);
        reconnect(&other, node).await;
    }
    assert_eq!(committed_rows(&other).await, [(1, 2)]);
}

#[tokio::test(start_paused = true)]
async fn one_transaction_makes_no_more_tables_than_there_may_be() {
    let (node, mut tables) = (alone_with_tables().await, Vec::new());
    for number in 0..=4096 {
        tables.push(node.open_table::<u8, u8>(&number.to_string()).await.unwrap());
    }
    let write = async |tables: &[Table<u8, u8>]| {
        node.transaction(|tx| tables.iter().try_for_each(|table| tx.put(table, &0, &0))).await
    };
    assert_fails!(write(&tables).await, TableError::TooLarge { size_max: 4096, .. });
    write(&tables[1..]).await.unwrap();
    assert_fails!(write(&tables[..1]).await, TableError::TooLarge { size_max: 4096, .. });
}

#[tokio::test(start_paused = true)]
async fn a_table_that_is_reset_takes_another_kind_of_key() {
    let node = alone_with_tables().await;
    let (table, mistaken) =
        (numbers(&node).await, node.open_table::<String, i64>("numbers").await.unwrap());
    mistaken.put("x", &1).await.unwrap();
    assert_fails!(table.put(&1, &1).await, TableError::WrongKey { .. });
    assert_fails!(node.tables().reset("numbers").await, TableError::NotEmpty);
    assert!(mistaken.remove("x").await.unwrap());
    assert_fails!(table.put(&1, &1).await, TableError::WrongKey { .. });
    let (watch, _) = mistaken.watch(.., &node.spawn::<Idle>(()).await.unwrap()).unwrap();
    node.tables().reset("numbers").await.unwrap();
    let both =
        node.transaction(|tx| tx.put(&mistaken, "x", &1).and_then(|()| tx.put(&table, &1, &1)));
    assert_fails!(both.await, TableError::WrongKey { .. });
    numbers(&node).await.put(&1, &1).await.unwrap();
    assert_eq!(table.get(&1).unwrap(), Some(1));
    assert!(!mistaken.unwatch(watch), "the reset must have ended the watch");
    assert_fails!(mistaken.range(..), TableError::WrongKey { .. });
    assert_fails!(mistaken.put("x", &1).await, TableError::WrongKey { .. });
}

#[tokio::test(start_paused = true)]
async fn a_hidden_node_takes_no_list() {
    let started =
        Node::builder("a@h").hidden().tables(TablesConfig::voters(LIST).in_memory()).start().await;
    assert_fails!(started, StartNodeError::Tables(TableError::BadList(_)));
}
