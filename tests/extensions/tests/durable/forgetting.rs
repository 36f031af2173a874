//! An operator deletes idempotency keys before they expire.

use starlings::inspection::Query;
use starlings::store::{RowAction, RowChange, RowRange, RowTable};
use starlings_fixtures::log_to;

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Printer;

#[actor(name = "test.printer", durable = Strict)]
impl Printer {
    #[call]
    fn print(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

#[test]
fn only_the_keys_of_the_kind_that_expire_soonest_are_deleted() {
    on_each(&[Store::File, Store::Database], bank, async |_, node| {
        let actors = [account(&node, "b"), account(&node, "a"), treasury(&node)];
        let deposit_to_all = async || {
            let mut balances = Vec::new();
            for actor in &actors {
                actor.deposit(1).idempotency_key("1").await?;
                balances.push(actor.balance().await? % OPENING_BALANCE);
                sleep(secs(1)).await;
            }
            Fallible::Ok(balances)
        };
        deposit_to_all().await?;

        let tables = node.tables();
        for (kind, count) in [("account", 9), ("treasury", 9), ("", 9), ("accounts", 0)] {
            assert_eq!(tables.forget_idempotency_keys(kind, count).await?, 0);
        }
        assert_eq!(tables.forget_idempotency_keys("accounts", 1).await?, 1);
        assert_eq!(deposit_to_all().await?, [2, 1, 1]);
        assert_eq!(tables.forget_idempotency_keys("/treasury", usize::MAX).await?, 1);
        assert_eq!(deposit_to_all().await?, [2, 1, 2]);
        Ok(())
    });
}

#[test]
fn two_deletions_at_once_count_each_key_once_and_spare_the_memos_of_reminders() {
    on_each(&[Store::Database], bank, async |world, node| {
        for id in 0..20 {
            account(&node, "k").deposit(1).idempotency_key(&id.to_string()).await?;
        }
        let key = [&b"accounts\0\0"[..], &[0, 0, 0, 0, 0, 1, 0, 0], b"/memo\0\0"].concat();
        let memo = RowChange { table: RowTable(3), key, action: RowAction::Put("".into()) };
        world.database().change_rows(&[memo]).await?;

        let tables = node.tables();
        let forget = || tables.forget_idempotency_keys("accounts", 15);
        let (one, other) = tokio::join!(biased; forget(), forget());
        assert_eq!(one? + other?, 20);
        let all = [RowRange { from: Vec::new(), to: vec![255] }];
        assert_eq!(world.database().rows(RowTable(3), &all, 9).await?.rows.len(), 1);
        Ok(())
    });
}

#[test]
fn a_large_count_does_not_go_on_to_delete_new_keys() {
    on_each(&[Store::Database], bank, async |_, node| {
        let deposit = |key: u32, count: u32| {
            let account = account(&node, key.to_string());
            tokio::spawn(async move {
                for id in 0..count {
                    account.deposit(1).idempotency_key(&id.to_string()).await.unwrap();
                }
            })
        };
        deposit(0, 20).await?;

        let callers: Vec<_> = (1..9).map(|key| deposit(key, 50)).collect();
        sleep(ms(30)).await;
        let deleted = node.tables().forget_idempotency_keys("accounts", usize::MAX).await?;
        assert!((20..150).contains(&deleted), "{deleted}");
        for caller in callers {
            caller.await?;
        }
        Ok(())
    });
}

#[test]
fn a_store_without_rows_advises_the_switch() {
    on_each(&[Store::Database], Vec::new, async |world, node| {
        world.database().raise_durable_format(DurableFormat::Embedded).await?;
        let error = node.tables().forget_idempotency_keys("accounts", 1).await.unwrap_err();
        assert!(error.to_string().contains("runs durable actors"), "{error}");
        Ok(())
    });
}

/// Sequence: one kind fills the tables with keys that last a day, so another kind refuses calls even an hour later.
#[test]
#[ignore = "very slow"]
fn full_tables_warn_first_and_accept_calls_again_once_keys_are_deleted() {
    seeds(1).max_time(secs(10_000)).run(async |world| {
        let [node] = world
            .start(["a"], async |builder: NodeBuilder| {
                builder.tables(TablesConfig::alone().in_memory()).start().await
            })
            .await?;
        let printers = Keyed::<Printer>::default().into_child("printers");
        let accounts = Keyed::<Account>::by(|_| 0).into_child("accounts");
        Supervisor::one_for_one().child(printers).child(accounts).start(&node).await?;
        let printer = node.keyed::<Printer>("printers").get("k");
        let file = tempfile::NamedTempFile::new()?;
        let _log = log_to(tracing_subscriber::fmt().with_writer(file.reopen()?).finish());
        for id in 0..269 {
            printer.print(1_000_000).idempotency_key(&id.to_string()).await?;
            let warning_count = std::fs::read_to_string(&file)?.matches("three quarters").count();
            assert_eq!(warning_count, usize::from(id >= 202));
        }
        let report = node.report(node.name(), Query::new("idempotency_keys")).await?;
        assert_eq!(report.cell(0, "bytes_max"), Some(&(256_u64 << 20).into()));

        sleep(secs(3600)).await;
        let deposit = || account(&node, "k").deposit(1).idempotency_key("new");
        let error = deposit().await.unwrap_err();
        assert!(error.to_string().contains("`durable forget-keys`"), "{error}");
        assert_eq!(node.tables().forget_idempotency_keys("printers", 100).await?, 100);
        Fallible::Ok(deposit().await?)
    });
}
