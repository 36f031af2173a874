//! Messages that cannot be delivered stay stored, are reported, and can be retried or discarded.

use super::*;

#[test]
#[ignore = "slow"]
fn a_poison_message_restarts_nothing_and_arrives_once_the_bug_is_fixed() {
    on_one(bank, async |_, node| {
        outside(&node).has_bug.store(true, SeqCst);
        let pid = treasury(&node).pid().await?;
        account(&node, "k").tell(treasury(&node), 12, 3).await?;
        account(&node, "k").transfer(account(&node, "other"), 1).await?;
        sleep(secs(600)).await;
        assert_eq!(stored_balance(&node, "other").await?, OPENING_BALANCE + 1);
        assert_eq!((treasury(&node).notes().await?, treasury(&node).pid().await?), (vec![12], pid));
        let [message] = &*node.undelivered::<Account>("accounts", 10).await? else { panic!() };
        let listed = (&*message.from, &*message.to, &*message.method, message.waiting);
        assert_eq!(listed, ("accounts/k", "treasury", "note", 2));
        assert!(message.error.contains("an unlucky number") && problems(&node, "Undelivered") > 0);

        outside(&node).has_bug.store(false, SeqCst);
        assert!(message.retry().await?);
        sleep(secs(1)).await;
        assert_eq!(treasury(&node).notes().await?, [12, 13, 14]);
        assert!(!message.discard().await?);
        assert!(node.undelivered::<Account>("accounts", 10).await?.is_empty());
        Ok(())
    });
}

#[test]
fn discarding_a_message_lets_the_later_ones_through() {
    on_one(bank, async |_, node| {
        outside(&node).has_bug.store(true, SeqCst);
        treasury(&node).tell(account(&node, "k"), 13, 2).await?;
        sleep(secs(100)).await;
        let [message] = &*node.undelivered::<Account>("treasury", 10).await? else { panic!() };
        assert!(message.discard().await? && !message.discard().await?);
        sleep(secs(1)).await;
        assert_eq!(account(&node, "k").notes().await?, [14]);
        Ok(())
    });
}

#[test]
fn a_send_to_a_mistyped_kind_is_reported_and_can_be_discarded() {
    on_one(bank, async |_, node| {
        account(&node, "k").transfer(node.keyed("acounts").get("bob"), 1).await?;
        sleep(secs(12)).await;
        let reported = node.problems().into_iter().find(|it| it.kind == "Undelivered").unwrap();
        assert!(reported.why.contains("acounts/bob"), "{reported:?}");
        assert!(node.undelivered::<Account>("accounts", 10).await?[0].discard().await?);
        sleep(secs(60)).await;
        assert_eq!(markers(&node).await?, 0);
        Ok(())
    });
}

/// A later build of [`Account`].
#[derive(Default, Serialize, Deserialize)]
struct Changed {
    notes: Vec<u64>,
}

#[actor(name = "test.account", durable = Strict)]
impl Changed {
    #[cast]
    fn note(&mut self, number: u64, extra: Option<u64>) {
        self.notes.push(number + extra.unwrap_or(100));
    }
}

#[test]
fn a_stored_message_outlives_a_new_argument_and_waits_if_its_method_is_gone() {
    seeds(1).run(async |world| {
        let [a] = start_with(&world, ["a"], Store::Database, bank).await?;
        let to = a.keyed::<Account>("changed").get("k");
        account(&a, "k").tell(to.clone(), 1, 1).await?;
        account(&a, "k").transfer(to, 1).await?;
        let changed = || vec![Keyed::<Changed>::default().into_child("changed")];
        start_with(&world, ["b"], Store::Database, changed).await?;
        sleep(secs(30)).await;
        let state = a.tables().keyed_states::<Changed>("changed").get("k").await?;
        assert_eq!(state.unwrap().notes, [101]);
        let listed = a.undelivered::<Account>("accounts", 10).await?;
        assert_eq!(listed[0].error, "`deposit`: the receiver has no such method");
        Ok(())
    });
}

/// Method: there are more senders than one read of an inbox returns.
#[test]
#[ignore = "slow"]
fn poison_messages_of_many_senders_are_all_listed_and_delay_no_other_sender() {
    let count = if cfg!(starlings_long) { 10_000 } else { 600 };
    on_each(&[Store::Database], bank, async |world, node| {
        // Each of these messages fails, because `Changed` lacks its method.
        let changed = Keyed::<Changed>::default().into_child("late");
        Supervisor::one_for_one().child(changed).start(&node).await?;
        let send = |key| account(&node, key).transfer(late(&node), 1).timeout(secs(60));
        let calls: Vec<_> = (0..count).map(|key| world.spawn(send(key).into_future())).collect();
        for call in calls {
            call.await??;
        }

        account(&node, "last").tell(late(&node), 1, 1).await?;
        sleep(secs(6)).await;
        let states = node.tables().keyed_states::<Changed>("late");
        assert_eq!(states.get("k").await?.unwrap().notes, [101]);
        let failing =
            node.tables().waiting_messages(2 * count, |message| message.attempts > 0).await?;
        assert_eq!(failing.len(), count);

        states.remove("k").await?;
        node.shutdown().await;
        let [node] = start_with(world, ["a"], Store::Database, Vec::new).await?;
        start_late(&node).await?;
        sleep(secs(60)).await;
        assert_eq!(late(&node).balance().await?, i64::try_from(count)?);
        Ok(())
    });
}

#[test]
fn a_receiver_that_is_gone_for_a_day_gets_each_message_once() {
    on_each(&[Store::File, Store::Database], bank, async |world, node| {
        account(&node, "k").tell(late(&node), 0, 3).await?;
        world.crash(&node);
        sleep(secs(86_400)).await;

        let node = world.restart(&node).await?;
        let [message] = &*node.tables().waiting_messages(10, |_| true).await? else { panic!() };
        assert!(message.age >= secs(86_400) && message.waiting == 3);
        start_late(&node).await?;
        assert_eq!(late(&node).notes().await?, [0, 1, 2]);
        Ok(())
    });
}
