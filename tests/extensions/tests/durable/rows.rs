//! Messages and request IDs as rows: commits in doubt, limits, expiry, and the copy to a database.

use starlings::store::{RowRange, RowTable, StateKey};
use starlings_testing::DatabaseFault;

use super::*;

const BOTH: &[Store] = &[Store::File, Store::Database];

#[derive(Default, Serialize, Deserialize)]
struct Invoice(u64);

#[actor(name = "test.invoice", durable = Strict, idempotency_secs = 30, sends_to(Account))]
impl Invoice {
    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    #[call]
    fn close(&self, reply_bytes: usize, cx: &mut Cx<Self>) -> String {
        cx.clear_state();
        cx.passivate();
        "x".repeat(reply_bytes)
    }

    #[call]
    fn mail(&self, to: Ref<Account>, cx: &mut Cx<Self>) {
        cx.send(&to).relay("x".repeat(1_000_000), 0);
    }
}

fn children() -> Vec<ChildSpec> {
    bank()
        .into_iter()
        .chain([Keyed::<Invoice>::default().shards(4).into_child("invoices")])
        .collect()
}

fn invoice(node: &Node) -> Ref<Invoice> {
    node.keyed("invoices").get("k")
}

async fn stored_rows(world: &World, table: u8) -> Fallible<Vec<starlings::store::StoredRow>> {
    let all = [RowRange { from: Vec::new(), to: vec![255] }];
    Ok(world.database().rows(RowTable(table), &all, 1000).await?.rows)
}

/// Sequence: a commit is applied, its answer is lost for longer than one attempt lasts, and a further handler commits meanwhile.
#[test]
fn a_commit_in_doubt_inserts_its_messages_once() {
    on_each(&[Store::Database], bank, async |world, node| {
        let from = account(&node, "k");
        from.deposit(1).await?;
        world.break_database(&[&node], DatabaseFault::LostAnswers);
        for first in [0, 2] {
            from.tell(treasury(&node), first, 2).timeout(ms(100)).await.unwrap_err();
        }

        sleep(secs(40)).await;
        world.heal();
        sleep(secs(20)).await;
        assert_eq!(treasury(&node).notes().await?, [0, 1, 2, 3]);
        Ok(())
    });
}

/// Sequence: the link between two nodes is slow, so a wake-up from the third can overtake the entry with its message.
#[test]
fn a_receiver_whose_replica_lags_needs_no_sweep() {
    seeds(1).run(async |world| {
        let [a, b, c] = start_with(&world, ["a", "b", "c"], Store::Voters, bank).await?;
        for [from, to, third] in [[&a, &b, &c], [&b, &c, &a], [&c, &a, &b]] {
            let sender = account(from, key_on(from).await?);
            let receiver = account(to, key_on(to).await?);
            world.delay(to, third, ms(100)..=ms(100));
            sender.tell(receiver.clone(), 0, 2).await?;

            sleep(ms(600)).await;
            assert_eq!(receiver.notes().await?, [0, 1]);
            world.heal();
        }
        Fallible::Ok(())
    });
}

#[test]
fn order_holds_across_pages_and_a_sender_that_was_removed() {
    on_each(BOTH, bank, async |_, node| {
        for first in [0, 300] {
            account(&node, "k").tell(late(&node), first, 300).await?;
            node.keyed::<Account>("accounts").saved::<Account>().remove("k").await?;
        }
        let [message] = &*node.tables().waiting_messages(10, |_| true).await? else { panic!() };
        assert_eq!((message.waiting, &*message.error), (600, ""));
        assert!(message.discard().await?);

        start_late(&node).await?;
        assert_eq!(late(&node).notes().await?, (1..600).collect::<Vec<_>>());
        Ok(())
    });
}

#[test]
fn a_message_is_either_discarded_or_handled() {
    on_each(&[Store::Database], bank, async |_, node| {
        for delay in 0..10 {
            outside(&node).has_bug.store(true, SeqCst);
            treasury(&node).tell(account(&node, delay), 13, 1).await?;
            sleep(secs(1)).await;
            let [message] = &*node.undelivered::<Account>("treasury", 10).await? else { panic!() };

            outside(&node).has_bug.store(false, SeqCst);
            message.retry().await?;
            sleep(ms(delay / 3)).await;
            let is_discarded = message.discard().await?;
            sleep(secs(1)).await;
            assert_eq!(account(&node, delay).notes().await?.is_empty(), is_discarded);
        }
        Ok(())
    });
}

#[test]
fn a_message_for_a_receiver_that_cannot_start_is_listed_with_the_cause() {
    on_each(BOTH, bank, async |_, node| {
        let earlier = Supervisor::one_for_one()
            .child(Keyed::<Invoice>::default().into_child("late"))
            .start(&node)
            .await?;
        node.keyed::<Invoice>("late").get("k").add().await?;
        node.stop(earlier.any(), ExitReason::Normal);
        sleep(secs(5)).await;

        treasury(&node).tell(late(&node), 1, 1).await?;
        start_late(&node).await?;
        let [message] = &*node.undelivered::<Account>("treasury", 10).await? else { panic!() };
        assert!(
            message.error.contains("did not start") && message.attempts > 0,
            "{}",
            message.error
        );
        assert!(message.discard().await?);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_full_inbox_refuses_only_the_calls_that_send_to_it() {
    on_each(BOTH, children, async |_, node| {
        let mut sent = 0;
        while sent < 100 && invoice(&node).mail(late(&node)).await.is_ok() {
            sent += 1;
        }
        assert!((67..75).contains(&sent) && problems(&node, "BacklogFull") == 1, "{sent}");
        let error = invoice(&node).mail(late(&node)).await.unwrap_err();
        assert!(error.is_retry_safe() && error.to_string().contains("full backlog"), "{error}");
        let refused = invoice(&node).mail(late(&node)).idempotency_key("1").await;
        assert!(matches!(refused, Err(DurableError::BacklogFull)), "{refused:?}");
        invoice(&node).mail(treasury(&node)).await?;

        start_late(&node).await?;
        sleep(secs(10)).await;
        assert_eq!(late(&node).notes().await?.len(), sent);
        Ok(invoice(&node).mail(late(&node)).await?)
    });
}

#[test]
#[ignore = "very slow"]
fn the_tables_refuse_new_request_ids_at_their_limit_until_some_expire() {
    seeds(1).run(async |world| {
        let [node] = world
            .start(["a"], async |builder: NodeBuilder| {
                builder.tables(TablesConfig::alone().in_memory()).start().await
            })
            .await?;
        Supervisor::one_for_one()
            .child(Keyed::<Invoice>::default().into_child("invoices"))
            .start(&node)
            .await?;
        let close = |id: u32| invoice(&node).close(1_000_000).idempotency_key(&id.to_string());
        for id in 0..269 {
            close(id).await?;
        }

        assert!(matches!(close(269).await, Err(DurableError::RequestIdsFull)));
        close(0).await?;
        sleep(secs(60)).await;
        close(269).await?;
        Ok(())
    });
}

#[test]
fn a_request_id_outlasts_an_outage_and_a_jump_of_the_clock_and_then_leaves_nothing() {
    on_each(&[Store::Database], children, async |world, node| {
        let others = || vec![Keyed::<Invoice>::default().shards(4).into_child("others")];
        start_with(world, ["b"], Store::Database, others).await?;
        invoice(&node).add().idempotency_key("1").await?;
        world.break_database(&[&node], DatabaseFault::Unreachable);
        world.set_clock(&node, world.now() + secs(86_400));
        sleep(secs(100)).await;
        world.heal();
        sleep(secs(20)).await;
        assert_eq!(invoice(&node).add().idempotency_key("1").await?, 1);

        invoice(&node).close(1).idempotency_key("2").await?;
        sleep(secs(50)).await;
        for table in 1..=4 {
            assert_eq!(stored_rows(world, table).await?, []);
        }
        let key = StateKey { kind: "invoices".into(), key: "k".into() };
        assert_eq!(world.database().load(&key).await?.owner, None);
        Ok(())
    });
}

#[test]
fn overlapping_retries_run_once_and_outlive_a_passivation() {
    on_each(BOTH, children, async |world, node| {
        let (mut adds, mut closes) = (Vec::new(), Vec::new());
        for number in 0..60 {
            adds.push(
                world.spawn(invoice(&node).add().idempotency_key(&(number / 12).to_string())),
            );
            let other = node.keyed::<Invoice>("invoices").get("other");
            closes.push(world.spawn(other.close(0).idempotency_key(&number.to_string())));
            sleep(ms(1)).await;
        }

        for (number, (add, close)) in (0..).zip(adds.into_iter().zip(closes)) {
            assert_eq!(add.await??, number / 12 + 1);
            close.await??;
        }
        assert_eq!(node.problems().len(), 0, "{:?}", node.problems());
        Ok(())
    });
}

#[test]
fn a_copy_to_a_database_carries_messages_and_request_ids() {
    on_each(&[Store::File], bank, async |world, node| {
        treasury(&node).tell(late(&node), 0, 2).idempotency_key("1").await?;
        node.tables().copy_states_to(world.database()).await?;
        node.shutdown().await;

        let [node] = start_with(world, ["a"], Store::DatabaseAndTables, bank).await?;
        treasury(&node).tell(late(&node), 0, 2).idempotency_key("1").await?;
        treasury(&node).tell(late(&node), 2, 1).await?;
        start_late(&node).await?;
        node.tables().copy_states_to(world.database()).await?;
        sleep(secs(6)).await;
        assert_eq!(late(&node).notes().await?, [0, 1, 2]);
        Ok(())
    });
}

#[test]
fn a_call_that_times_out_during_its_lookup_never_runs() {
    on_each(&[Store::Database], bank, async |world, node| {
        account(&node, "k").deposit(1).await?;
        world.break_database(&[&node], DatabaseFault::Unreachable);
        account(&node, "k").deposit(2).timeout(ms(100)).idempotency_key("1").await.unwrap_err();

        world.heal();
        sleep(secs(3)).await;
        assert_eq!(account(&node, "k").balance().await?, OPENING_BALANCE + 1);
        Ok(())
    });
}

#[test]
fn calls_with_and_without_request_ids_keep_their_order() {
    on_each(BOTH, bank, async |_, node| {
        let account = account(&node, "k");
        account.deposit(1).await?;

        let (first, second, balance) = tokio::join!(
            biased;
            account.deposit(2).idempotency_key("1"),
            account.deposit(4).idempotency_key("2"),
            account.balance().into_future(),
        );
        first.and(second)?;
        assert_eq!(balance?, OPENING_BALANCE + 7);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn one_handler_sends_25_000_small_messages() {
    on_each(&[Store::File], bank, async |_, node| {
        account(&node, "k").tell(late(&node), 0, 25_000).await?;
        assert_eq!(node.tables().waiting_messages(1, |_| true).await?[0].waiting, 25_000);
        Ok(())
    });
}

#[test]
fn sends_whose_keys_exceed_the_limit_of_a_handler_are_refused_with_that_limit() {
    on_each(&[Store::Database], bank, async |_, node| {
        let long = account(&node, "k".repeat(500));
        let error = long.tell(long.clone(), 0, 3000).await.unwrap_err();
        assert!(error.to_string().contains("the limit for one handler is 3 MiB"), "{error}");
        Ok(())
    });
}

#[test]
fn the_request_ids_of_a_kind_without_hosts_expire_slowly() {
    on_each(&[Store::Database], children, async |world, node| {
        invoice(&node).add().idempotency_key("1").await?;
        node.shutdown().await;

        start_with(world, ["a"], Store::Database, bank).await?;
        sleep(secs(300)).await;
        assert_eq!(stored_rows(world, 2).await?.len(), 1);
        sleep(secs(300)).await;
        assert_eq!(stored_rows(world, 2).await?, []);
        Ok(())
    });
}
