//! A node invents no store, and a transaction reads nothing that its commit would not check.

use std::fmt::Display;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::{NodeBuilder, StartNodeError};
use starlings_fixtures::voters::numbers;
use starlings_fixtures::{alone, alone_with_tables, assert_fails, simulate};
use starlings_jobs::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Wallet(u64);

#[actor(name = "test.wallet_without_a_store", durable = Strict)]
impl Wallet {
    #[call]
    fn deposit(&mut self, amount: u64) {
        self.0 += amount;
    }
}

struct Idle;

#[actor(name = "test.idle_without_a_store")]
impl Idle {
    fn init() -> Self {
        Self
    }
}

#[remote(name = "test.job_without_a_store")]
async fn nothing(_job: Job) {}

#[track_caller]
fn assert_names<T>(outcome: Result<T, impl Display>, remedy: &str) {
    let error = outcome.map(drop).unwrap_err().to_string();
    assert!(error.contains(remedy), "{error}");
}

async fn start_child(node: &Node, child: ChildSpec) -> Result<(), String> {
    let started = Supervisor::one_for_one().child(child).start(node).await;
    started.map(drop).map_err(|error| error.to_string())
}

async fn assert_has_no_store(node: &Node) {
    let remedy = "call `tables` on its builder";
    assert_names(node.open_table::<u8, u8>("prices").await, remedy);
    assert_names(node.tables().ready().await, remedy);
    assert_names(node.lock(["import"]).await, remedy);
    assert_names(node.queue("mail").add(nothing, ()).await, remedy);
    assert_names(start_child(node, Queue::new("mail").into_child()).await, remedy);
    assert_names(start_child(node, spec::<Idle>(()).strong_name("boss")).await, remedy);
    assert_names(start_child(node, spec::<Wallet>(()).cluster_name("till")).await, remedy);

    start_child(node, Keyed::<Wallet>::default().into_child("wallets")).await.unwrap();
    assert_names(node.keyed::<Wallet>("wallets").get("ada").deposit(1).await, remedy);
}

// promise: store.explicit
#[tokio::test(start_paused = true)]
async fn a_node_without_a_store_refuses_whatever_needs_one() {
    assert_has_no_store(&alone().await).await;
}

// promise: store.explicit
#[test]
fn so_does_a_node_of_a_cluster() {
    simulate(async |world| {
        let start = async |builder: NodeBuilder| builder.start().await;
        let [node, _] = world.start(["a", "b"], start).await.unwrap();
        assert_has_no_store(&node).await;
    });
}

// promise: store.explicit
#[test]
fn a_database_grants_locks_but_gives_its_node_no_tables() {
    simulate(async |world| {
        let database = world.database();
        let start = async move |builder: NodeBuilder| builder.store(database.clone()).start().await;
        let [node] = world.start(["a"], start).await.unwrap();
        node.lock(["import"]).await.unwrap().unlock().await.unwrap();
        assert_names(node.open_table::<u8, u8>("prices").await, "call `tables` on its builder too");
    });
}

// promise: store.explicit
#[tokio::test(start_paused = true)]
async fn tables_need_a_file_unless_they_may_be_lost() {
    for config in [TablesConfig::alone(), TablesConfig::voters(["a@h"])] {
        let started = Node::builder("a@h").tables(config).start().await;
        assert_fails!(started, StartNodeError::Tables(TableError::NoTables(why))
            if why.contains("stored_in") && why.contains("in_memory"));
    }
}

// promise: table.serial
#[tokio::test(start_paused = true)]
async fn a_read_past_tx_fails_the_transaction_even_if_the_closure_ignores_the_error() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    let index = table.index("by value", |value| *value).unwrap();
    index.build().await.unwrap();
    table.put(&1, &10).await.unwrap();

    let reads: [&(dyn Fn() -> Result<(), TableError> + Sync); 5] = [
        &|| table.get(&1).map(drop),
        &|| table.range(..).map(drop),
        &|| table.snapshot().map(drop),
        &|| table.changes(..).map(drop),
        &|| index.get(&10).map(drop),
    ];
    for read in reads {
        let sale = node.transaction(|tx| {
            assert_fails!(read(), TableError::UntrackedRead);
            tx.put(&table, &1, &0)
        });
        assert_fails!(sale.await, TableError::UntrackedRead);
        read().unwrap();
    }
    assert_eq!(table.get(&1).unwrap(), Some(10));

    let earlier = table.snapshot().unwrap();
    assert_eq!(node.transaction(|_| earlier.get(&1)).await.unwrap(), Some(10));
}

#[tokio::test(start_paused = true)]
async fn a_thread_can_read_again_after_a_closure_has_panicked() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    let panicking = async move { node.transaction::<()>(|_| panic!("on purpose")).await };
    assert!(tokio::spawn(panicking).await.is_err());
    assert_eq!(table.get(&1).unwrap(), None);
}
