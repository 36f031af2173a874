//! Stored types that change, and values that cannot be stored.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use starlings::prelude::*;
use starlings::tables::VALUE_BYTES_MAX;
use starlings_fixtures::voters::{LIST, until_all_voters_up};
use starlings_fixtures::{Idle, IdleMethods as _, assert_fails, simulate};
use starlings_testing::World;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Status {
    Open,
    Paid,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Order {
    status: Status,
    cents: u32,
}

/// The same types, one release later.
mod later {
    use serde::{Deserialize, Serialize};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Status {
        Open,
        Cancelled,
        Paid,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct Order {
        pub(super) cents: i64,
        pub(super) note: Option<String>,
        pub(super) status: Status,
    }

    pub(super) const fn paid(cents: i64) -> Order {
        Order { cents, note: None, status: Status::Paid }
    }
}

const fn paid(cents: u32) -> Order {
    Order { status: Status::Paid, cents }
}

async fn table<V: Serialize + DeserializeOwned>(node: &Node) -> Table<u64, V> {
    node.open_table("orders").await.unwrap()
}

async fn named() -> Node {
    Node::builder("a@h").tables(TablesConfig::alone().in_memory()).start().await.unwrap()
}

async fn positional() -> Node {
    Node::builder("a@h")
        .positional_values()
        .tables(TablesConfig::alone().in_memory())
        .start()
        .await
        .unwrap()
}

/// Three voters, of which only the last stores named values.
async fn mixed(world: &World) -> [Node; 3] {
    let [a, b] = world
        .start(["a@h", "b@h"], async |it| {
            it.tables(TablesConfig::voters(LIST).in_memory()).positional_values().start().await
        })
        .await
        .unwrap();
    let [c] = world
        .start(["c@h"], async |it| it.tables(TablesConfig::voters(LIST).in_memory()).start().await)
        .await
        .unwrap();
    until_all_voters_up(&world.nodes()).await;
    [a, b, c]
}

#[track_caller]
fn assert_bad_value<T>(result: Result<T, TableError>, parts: &[&str]) {
    assert_fails!(result, TableError::BadValue(why) if parts.iter().all(|part| why.contains(part)));
}

// promise: value.evolves
#[tokio::test(start_paused = true)]
async fn a_row_with_names_is_read_after_its_type_has_changed() {
    let node = named().await;
    table(&node).await.put(&1, &paid(5)).await.unwrap();
    let orders = table(&node).await;
    node.transaction(|tx| tx.put(&orders, &2, &paid(6))).await.unwrap();
    let later = table::<later::Order>(&node).await;
    let rows: Vec<_> = later.range(..).unwrap().map(Result::unwrap).collect();
    assert_eq!(rows, [(1, later::paid(5)), (2, later::paid(6))]);
}

// promise: value.variants
#[tokio::test(start_paused = true)]
async fn a_row_without_names_is_refused_after_its_type_has_changed() {
    let node = positional().await;
    table(&node).await.put(&7, &Status::Paid).await.unwrap();
    let parts = ["row 7 of table `orders`", "`Status::Paid`", "positional_values()"];
    assert_bad_value(table::<later::Status>(&node).await.get(&7), &parts);
    assert_eq!(table(&node).await.get(&7).unwrap(), Some(Status::Paid), "the row is intact");
}

// promise: value.readable: A row or a saved state is acknowledged only if it can be read back as its type. Otherwise
// the write fails with `BadValue`, and the stored value is unchanged. `SaveState::save` documents one exception with
// `positional_values`.
#[tokio::test(start_paused = true)]
async fn a_write_is_acknowledged_only_if_it_can_be_read_back() {
    #[derive(Serialize, Deserialize)]
    struct Lossy {
        #[serde(skip_serializing)]
        #[expect(dead_code, reason = "it is required and never written")]
        secret: u8,
    }
    for node in [positional().await, named().await] {
        let documents = table::<Value>(&node).await;
        documents.put(&7, &json!({"a": [1]})).await.unwrap();

        let lossy = table(&node).await;
        let parts = ["row 7 of table `orders`", "read back", "`secret`"];
        assert_bad_value(lossy.put(&7, &Lossy { secret: 1 }).await, &parts);
        assert_bad_value(
            node.transaction(|tx| tx.put(&lossy, &7, &Lossy { secret: 1 })).await,
            &parts,
        );

        let mut deep = (0..10_000).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
        assert_bad_value(documents.put(&7, &deep).await, &["row 7 of table `orders`", "nested"]);
        // Drop the value level by level, since `drop` would recurse.
        while let Value::Array(mut inner) = deep {
            deep = inner.remove(0);
        }
        assert_eq!(documents.get(&7).unwrap(), Some(json!({"a": [1]})));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pid_in_a_row_with_names_can_be_sent_to() {
    let node = named().await;
    let idle = node.spawn::<Idle>(()).await.unwrap();
    let pids = table(&node).await;
    pids.put(&1, &idle).await.unwrap();
    assert_eq!(pids.snapshot().unwrap().stats().rows_without_names, 0);
    let ended = node.monitor(&idle);
    pids.get(&1).unwrap().unwrap().quit().unwrap();
    let _ = ended.await;
}

// promise: value.evolves
#[test]
fn a_rewrite_lets_the_type_of_old_rows_change() {
    simulate(async |world| {
        let [plain, _, named] = &mixed(&world).await;
        let (old, new) = (table::<Order>(plain).await, table::<Order>(named).await);
        let by_cents = old.index("cents", |order| order.cents).unwrap();
        new.index("cents", |order| order.cents).unwrap();
        by_cents.build().await.unwrap();
        let fill =
            plain.transaction(|tx| (0..300).try_for_each(|key| tx.put(&old, &key, &paid(1))));
        fill.await.unwrap();
        assert_eq!(old.snapshot().unwrap().stats().rows_without_names, 300);
        assert_bad_value(old.rewrite().await, &["positional_values()"]);

        assert_eq!(new.rewrite().await.unwrap(), 300);
        assert_eq!(new.rewrite().await.unwrap(), 0);
        let stats = old.fresh().await.unwrap().stats();
        assert_eq!((stats.rows, stats.rows_without_names), (300, 0));
        assert_eq!(by_cents.get(&1).unwrap().len(), 300);
        assert_eq!(table(plain).await.get(&299).unwrap(), Some(later::paid(1)));

        old.put(&0, &paid(2)).await.unwrap();
        old.remove(&1).await.unwrap();
        let stats = old.snapshot().unwrap().stats();
        assert_eq!((stats.rows, stats.rows_without_names), (299, 1));
    });
}

/// Sequence: the rewrite reads a row, another node writes it, and then the rewrite reaches the leader.
#[test]
fn a_rewrite_does_not_undo_a_write_that_comes_between() {
    simulate(async |world| {
        let [plain, _, named] = &mixed(&world).await;
        let (old, new) = (table::<Order>(plain).await, table::<Order>(named).await);
        for cents in 0..20 {
            old.put(&1, &paid(0)).await.unwrap();
            let write = async {
                tokio::time::sleep(Duration::from_millis(u64::from(cents) / 2)).await;
                old.put(&1, &paid(cents + 1)).await
            };
            let (rewritten, written) = tokio::join!(new.rewrite(), write);
            rewritten.unwrap();
            written.unwrap();
            assert_eq!(old.fresh().await.unwrap().get(&1).unwrap(), Some(paid(cents + 1)));
        }
    });
}

#[test]
fn a_rewrite_converts_all_that_it_can_and_names_a_row_that_it_cannot_read() {
    simulate(async |world| {
        type Blob = Option<Option<Vec<u8>>>;
        let [plain, _, named] = &mixed(&world).await;
        let old = table::<Blob>(plain).await;
        let large = Some(Some(vec![200; VALUE_BYTES_MAX / 2]));
        table(plain).await.put(&1, &"a text".to_owned()).await.unwrap();
        for (key, value) in [(2, &Some(None)), (3, &large), (4, &None)] {
            old.put(&key, value).await.unwrap();
        }
        let new = table::<Blob>(named).await;
        assert_bad_value(new.rewrite().await, &["row 1 of table `orders`"]);
        assert_eq!(new.snapshot().unwrap().stats().rows_without_names, 3);
        let rest: Vec<_> = new.range(2..).unwrap().map(|row| row.unwrap().1).collect();
        assert!(rest == [Some(None), large, None]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_failed_build_names_table_index_and_row() {
    let node = positional().await;
    let titles = table::<String>(&node).await;
    titles.put(&41, &"x".repeat(2000)).await.unwrap();
    let index = titles.index("title", String::clone).unwrap();
    let too_long = index.build().await.unwrap_err().to_string();
    assert!(too_long.contains("index `title` for row 41 of table `orders`"), "{too_long}");

    index.remove().await.unwrap();
    table(&node).await.put(&40, &true).await.unwrap();
    assert_bad_value(index.build().await, &["row 40 of table `orders`", "index `title`"]);
}

/// Keeps an [`Order`] as its saved state.
struct Desk(Option<Order>);

#[actor(name = "test.order_desk", spawnable = false)]
impl Desk {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved().await.map(Self)
    }
    #[call]
    fn loaded(&self) -> Option<Order> {
        self.0.clone()
    }
    #[call]
    async fn pay(&mut self, cents: u32, cx: &mut Cx<Self>) -> Result<(), String> {
        cx.save(&paid(cents)).await.map_err(|error| error.to_string())
    }
    /// Saves a state of a type that it loads, but with a required field that is never written.
    #[call]
    async fn save_unreadable(&mut self, cx: &mut Cx<Self>) -> Result<(), String> {
        #[derive(Serialize, Deserialize)]
        struct Lossy {
            #[serde(skip_serializing)]
            #[expect(dead_code, reason = "it is required and never written")]
            secret: String,
        }
        assert!(cx.saved::<Lossy>().await.is_err());
        cx.save(&Lossy { secret: "secret".to_owned() }).await.map_err(|error| error.to_string())
    }
    #[call]
    async fn save_a_text(&mut self, cx: &mut Cx<Self>) -> Result<(), String> {
        cx.save("no order").await.map_err(|error| error.to_string())
    }
    /// Loads the state as the next release would.
    #[call]
    async fn later_cents(&mut self, cx: &mut Cx<Self>) -> Result<Option<i64>, String> {
        let order = cx.saved::<later::Order>().await.map_err(|error| error.to_string())?;
        Ok(order.map(|order| order.cents))
    }
    #[call]
    fn hand_on_document(&mut self, cx: &mut Cx<Self>) -> bool {
        #[derive(Serialize)]
        struct Document {
            #[serde(flatten)]
            order: Order,
        }
        cx.hand_on(&Document { order: paid(1) }).is_ok()
    }
}

async fn desk(node: &Node) -> Pid<Desk> {
    node.spawn::<Desk>(()).cluster_name("desk").await.unwrap()
}

// promise: value.readable
#[tokio::test(start_paused = true)]
async fn a_state_is_saved_only_if_the_next_instance_can_load_it() {
    for node in [positional().await, named().await] {
        let first = desk(&node).await;
        first.pay(5).await.unwrap().unwrap();
        let refused = first.save_unreadable().await.unwrap().unwrap_err();
        assert!(
            refused.contains("the saved state of `desk`") && refused.contains("read back"),
            "{refused}"
        );
        let ended = node.monitor(&first);
        node.kill(&first);
        let _ = ended.await;
        assert_eq!(desk(&node).await.loaded().await.unwrap(), Some(paid(5)));
    }
}

/// Goal: a program with positional values may save a type that it has not loaded, because it may load a new type
/// only after the old one has failed. A program with named values may not.
#[tokio::test(start_paused = true)]
async fn a_state_of_a_type_that_was_not_loaded_is_refused_only_with_named_values() {
    let (plain, named) = (positional().await, named().await);
    desk(&plain).await.save_a_text().await.unwrap().unwrap();
    let refused = desk(&named).await.save_a_text().await.unwrap().unwrap_err();
    assert!(refused.contains("read back"), "{refused}");
}

// promise: value.evolves
#[test]
fn a_rewrite_lets_the_type_of_saved_states_change_while_their_actors_run() {
    simulate(async |world| {
        let [plain, _, named] = &mixed(&world).await;
        let tables = named.tables();
        let singleton = desk(plain).await;
        singleton.pay(5).await.unwrap().unwrap();
        let kind = Keyed::<Desk>::by(|_| ()).into_child("desks");
        Supervisor::one_for_one().child(kind).start(plain).await.unwrap();
        let desks = plain.keyed::<Desk>("desks");
        for key in ["x", "y"] {
            desks.via(key).call(|desk| desk.pay(6)).await.unwrap().unwrap();
        }
        let refused = singleton.later_cents().await.unwrap().unwrap_err();
        assert!(refused.contains("`desk`") && refused.contains("positional_values()"), "{refused}");

        assert_eq!(tables.rewrite_keyed_states::<Order>("desk").await.unwrap(), 0);
        assert_bad_value(
            tables.rewrite_keyed_states::<String>("desks").await,
            &["key `x` of kind `desks`"],
        );
        assert_eq!(tables.saved_state_stats().unwrap().rows_without_names, 3);
        assert_eq!(tables.rewrite_keyed_states::<Order>("desks").await.unwrap(), 2);
        assert_eq!(tables.rewrite_singleton_state::<Order>("desk").await.unwrap(), 1);
        assert_eq!(tables.saved_state_stats().unwrap().rows_without_names, 0);

        assert_eq!(singleton.later_cents().await.unwrap(), Ok(Some(5)));
        desks.via("x").call(|desk| desk.pay(7)).await.unwrap().unwrap();
    });
}

// promise: value.evolves
#[tokio::test(start_paused = true)]
async fn caches_and_handoffs_follow_the_setting() {
    let node = named().await;
    let cache = node.open_cache("orders").await.unwrap();
    cache.put("put", &paid(1)).unwrap();
    cache.put_all([("all", paid(1))]).unwrap();
    cache.put_if_absent("absent", &paid(1)).unwrap();
    cache.update("updated", |_| Some(paid(1))).unwrap();
    for key in ["put", "all", "absent", "updated"] {
        assert_eq!(cache.get(key), Ok(Some(later::paid(1))), "{key}");
    }
    assert!(desk(&node).await.hand_on_document().await.unwrap());

    let node = positional().await;
    let cache = node.open_cache("orders").await.unwrap();
    cache.put("pair", &(Status::Paid, Status::Paid)).unwrap();
    let refused = cache.get::<(Status, later::Status)>("pair").unwrap_err().to_string();
    assert!(
        refused.contains("`Status::Paid`") && refused.contains("positional_values()"),
        "{refused}"
    );
    assert!(desk(&node).await.hand_on_document().await.unwrap());
}
