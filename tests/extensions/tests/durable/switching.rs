//! The switch of a store from the format `Embedded` to rows, and the conversion of its records.
//!
//! Both fixtures were written by the protocol of that format, for the [`bank`] and the further kind `retired`:
//!
//! - `gone` has only an idempotency key, and `idle` has transferred 5 to `k` with one.
//! - `k`, with an idempotency key, and the treasury have messages for actors of the kind `late`.
//! - An actor of the kind `retired` has more such messages than one commit converts, because both keys are long.
//! - The treasury has applied the note 7, which is still in the outbox of `k`.

use starlings::store::{StateChange, StateKey, StateWrite, StoredState};
use starlings_testing::DatabaseFault;

use super::pooled::Pooled;
use super::*;

/// The tables of `a@test`, with markers and positional values.
const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/durable/embedded.backup");

/// The kind, key, form and bytes of each record in a database. It has no markers.
const RECORDS: &str = include_str!("embedded.json");

pub(super) async fn store_old_records(world: &World) -> Fallible {
    let database = world.database();
    database.raise_durable_format(DurableFormat::Embedded).await?;

    let records: Vec<(String, String, u64, Vec<u8>)> = serde_json::from_str(RECORDS)?;
    for (kind, key, form, bytes) in records {
        let key = StateKey { kind: kind.into(), key: key.into() };
        let change = StateChange::Save(StoredState { bytes, form });
        database.take_over(&key, None, 1).await?;
        database.write(&StateWrite::new(key, 1, 1, change)).await?;
    }
    Ok(())
}

pub(super) async fn start_bank(node: &Node) -> Fallible {
    let tree = bank().into_iter().fold(Supervisor::one_for_one(), |tree, it| tree.child(it));
    tree.start(node).await?;
    Ok(())
}

/// Checks that the messages arrive without a call of their senders, and that the idempotency keys are known.
async fn assert_whole(node: &Node) -> Fallible {
    start_late(node).await?;
    sleep(secs(30)).await;
    for (key, count) in [("k", 3), ("treasury", 2), (&"r".repeat(500), 1100)] {
        let notes = node.keyed::<Account>("late").get(key).notes().await?;
        assert_eq!(notes, (0..count).collect::<Vec<_>>(), "{key}");
    }

    let balance = account(node, "idle").transfer(account(node, "k"), 5).idempotency_key("1");
    assert_eq!(balance.await?, OPENING_BALANCE - 5);
    account(node, "k").tell(late(node), 0, 3).idempotency_key("1").await?;
    assert!(account(node, "gone").deposit(1).idempotency_key("1").await.is_err());

    sleep(secs(1)).await;
    assert_eq!(late(node).notes().await?, [0, 1, 2]);
    assert_eq!(treasury(node).notes().await?, [7]);
    assert_eq!(account(node, "k").balance().await?, OPENING_BALANCE + 5);
    assert!(node.tables().waiting_messages(1, |_| true).await?.is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restored_backup_is_converted_whole_even_if_its_states_were_rewritten() -> Fallible {
    for rewrites in [false, true] {
        let folder = tempfile::tempdir()?;
        let tables = TablesConfig::voters(["a@test"]).stored_in(folder.path().join("tables"));
        tables.restore("a@test", BACKUP).await?;
        let builder = Node::builder("a@test").tables(tables).provide(Arc::<Outside>::default());
        let node = builder.start().await?;
        assert_eq!(node.tables().durable_format().await?, DurableFormat::Embedded);
        if rewrites {
            assert_eq!(node.tables().rewrite_keyed_states::<Account>("accounts").await?, 2);
        }

        start_bank(&node).await?;
        assert_whole(&node).await?;
        node.shutdown().await;
    }
    Ok(())
}

/// Method: the first node is killed when the database has applied one change, or two, and so on, until it finishes before that.
#[test]
#[ignore = "very slow"]
fn a_kill_at_each_step_of_a_conversion_loses_and_repeats_nothing() {
    let has_finished = std::sync::atomic::AtomicBool::new(false);
    let mut step_count = 0;
    while !has_finished.load(SeqCst) {
        step_count += 1;
        seeds(1).run(async |world| {
            store_old_records(&world).await?;
            let left = Arc::new(AtomicU64::new(step_count));
            let (own, changes_left) = (world.clone(), Arc::clone(&left));
            let startup = async move |builder: NodeBuilder| {
                let store = Pooled { changes_left: Arc::clone(&changes_left), ..Pooled::new(&own) };
                builder.store(store).provide(Arc::<Outside>::default()).start().await
            };
            let [node] = world.start(["a"], startup).await?;
            let host = node.clone();
            drop(world.spawn(async move { start_bank(&host).await.is_ok() }));

            sleep(secs(40)).await;
            has_finished.store(left.load(SeqCst) > 0, SeqCst);
            world.kill(&node);
            let [node] = start_with(&world, ["a"], Store::Database, bank).await?;
            assert_whole(&node).await
        });
        assert!(step_count < 200, "the conversion does not end");
    }
    assert!(step_count > 12, "{step_count}");
}

#[test]
fn nodes_that_convert_at_once_lose_and_repeat_nothing_despite_late_requests() {
    seeds(2).run(async |world| {
        store_old_records(&world).await?;
        let [a, b, c] = start_with(&world, ["a", "b", "c"], Store::Database, Vec::new).await?;
        for node in [&a, &b, &c] {
            Supervisor::one_for_one().child(bank().remove(0)).start(node).await?;
        }
        world.break_database(&[&b], DatabaseFault::LateRequests);
        world.break_database(&[&c], DatabaseFault::LostAnswers);
        sleep(secs(30)).await;

        world.heal();
        sleep(secs(30)).await;
        Supervisor::one_for_one().child(bank().remove(1)).start(&a).await?;
        assert_whole(&a).await
    });
}

#[test]
fn a_host_that_starts_without_its_database_converts_it_later() {
    on_each(&[Store::Database], Vec::new, async |world, node| {
        store_old_records(world).await?;
        world.break_database(&[&node], DatabaseFault::Unreachable);
        Supervisor::one_for_one().child(bank().remove(0)).start(&node).await?;
        sleep(secs(60)).await;

        world.heal();
        sleep(secs(30)).await;
        assert_eq!(node.tables().waiting_messages(9, |_| true).await?.len(), 4);
        let gone = StateKey { kind: "accounts".into(), key: "gone".into() };
        assert_eq!(world.database().load(&gone).await?.owner, None);

        Supervisor::one_for_one().child(bank().remove(1)).start(&node).await?;
        assert_whole(&node).await
    });
}

#[test]
fn a_new_database_that_forbids_listing_the_kinds_is_healthy() {
    seeds(1).run(async |world| {
        let own = world.clone();
        let startup = async move |builder: NodeBuilder| {
            let store = Pooled { forbids_kinds: true, ..Pooled::new(&own) };
            builder.store(store).provide(Arc::<Outside>::default()).start().await
        };
        let [node] = world.start(["a"], startup).await?;
        start_late(&node).await?;
        late(&node).deposit(1).await?;

        sleep(secs(60)).await;
        assert!(node.problems().is_empty(), "{:?}", node.problems());
        Ok(())
    });
}

struct Saver;

#[actor(name = "test.saver")]
impl Saver {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved::<Account>().await?;
        Ok(Self)
    }

    #[call]
    fn ping(&self) {}
}

#[test]
fn a_program_without_durable_actors_leaves_the_store_and_its_ledgers_alone() {
    let savers = || vec![Keyed::<Saver>::by(|_| ()).into_child("accounts")];
    on_each(&[Store::Database], savers, async |world, node| {
        store_old_records(world).await?;
        let savers = node.keyed::<Saver>("accounts");
        savers.get("new").ping().await?;
        let error = savers.get("k").ping().await.unwrap_err();
        assert!(error.to_string().contains("must keep `durable = Strict`"), "{error}");

        sleep(secs(60)).await;
        assert_eq!(node.tables().durable_format().await?, DurableFormat::Embedded);
        Ok(())
    });
}

#[test]
fn a_peer_that_does_not_answer_does_not_fail_the_first_start() {
    seeds(1).run(async |world| {
        let [host, peer] = start_with(&world, ["a", "b"], Store::Database, Vec::new).await?;
        start_late(&host).await?;

        world.pause(&peer);
        late(&host).deposit(1).await?;
        assert_eq!(host.tables().durable_format().await?, DurableFormat::Rows);
        Ok(())
    });
}
