//! A discard that races a reachable receiver costs no other message.

use super::*;

/// Discards a message at each stage of its retry, while the receiver also handles casts.
async fn race(world: &World, host: &Node, operator: &Node, to: Ref<Account>) -> Fallible {
    let (pid, mut balance) = (to.pid().await?, to.balance().await?);
    let mut handled = Vec::new();
    for delay in 0..16 {
        outside(host).has_bug.store(true, SeqCst);
        account(host, "sender").tell(to.clone(), 13, 2).await?;
        sleep(secs(1)).await;
        let [message] = &*host.undelivered::<Account>("accounts", 1).await? else { panic!() };
        let listed = operator.tables().waiting_messages(1, |_| true).await?.remove(0);

        outside(host).has_bug.store(false, SeqCst);
        let (message, payee) = (message.clone(), to.clone());
        let retry = world.spawn(async move {
            sleep(ms(8)).await;
            message.retry().await
        });
        let casts = world.spawn(async move {
            for _ in 0..40 {
                payee.tip().unwrap();
                sleep(ms(1)).await;
            }
        });
        sleep(ms(2 * delay)).await;
        if !listed.discard().await? {
            handled.push(13);
        }
        handled.push(14);
        balance += 40;

        retry.await??;
        casts.await?;
        sleep(secs(1)).await;
        assert_eq!(to.balance().await?, balance);
        assert_eq!(to.notes().await?, handled);
        assert_eq!(to.pid().await?, pid);
    }
    Ok(())
}

#[test]
#[ignore = "very slow"]
fn a_discard_that_races_the_handler_loses_no_cast() {
    on_each(&[Store::File, Store::Database], bank, async |world, node| {
        world.slow_disk(&node, ms(3)..=ms(5));
        race(world, &node, &node, account(&node, "k")).await?;
        race(world, &node, &node, treasury(&node)).await
    });
}

#[test]
fn a_node_without_the_actor_type_lets_the_receiver_decide_too() {
    on_each(&[Store::Database], bank, async |world, node| {
        let [operator] = start_with(world, ["b"], Store::Database, Vec::new).await?;
        race(world, &node, &operator, account(&node, "k")).await?;
        race(world, &node, &operator, treasury(&node)).await
    });
}

#[test]
fn a_receiver_without_a_supervisor_decides_too() {
    on_each(&[Store::Database], bank, async |world, node| {
        node.spawn::<Account>(0).cluster_name("solo").await?;
        race(world, &node, &node, node.names().get("solo")).await
    });
}

#[test]
fn concurrent_discards_do_not_overload_the_host() {
    on_each(&[Store::Database], bank, async |world, node| {
        let [operator] = start_with(world, ["b"], Store::Database, Vec::new).await?;
        outside(&node).has_bug.store(true, SeqCst);
        for sender in 0..40 {
            account(&node, sender).tell(treasury(&node), 13, 1).await?;
        }

        let mut discards = Vec::new();
        for message in operator.tables().waiting_messages(40, |_| true).await? {
            discards.push(world.spawn(async move { message.discard().await }));
        }
        assert_eq!(discards.len(), 40);
        for discard in discards {
            assert!(discard.await??);
        }
        Ok(())
    });
}

#[test]
fn a_discard_lets_a_prompt_commit_beyond_a_partition_finish() {
    race_beyond_a_partition(false);
}

#[test]
fn casts_that_a_forced_discard_costs_are_dead_letters() {
    race_beyond_a_partition(true);
}

/// The database's delays are random, and with about half of all seeds some commit is slower than a whole discard, which then
/// costs casts too. With this seed, every commit is prompt.
fn race_beyond_a_partition(is_forced: bool) {
    World::only_seed(4).allow_nondeterminism().allow_actor_panics().run(async |world| {
        let [node] = start_with(&world, ["a"], Store::Database, bank).await?;
        let [operator] = start_with(&world, ["b"], Store::Database, Vec::new).await?;
        world.partition(&[&operator], &[&node]);
        sleep(secs(60)).await;

        let (to, dead_letters) = (account(&node, "k"), node.dead_letters());
        let mut balance = to.balance().await?;
        for delay in 0..16 {
            outside(&node).has_bug.store(true, SeqCst);
            account(&node, "sender").tell(to.clone(), 13, 1).await?;
            sleep(secs(1)).await;
            let message = node.undelivered::<Account>("accounts", 1).await?.remove(0);
            let listed = operator.tables().waiting_messages(1, |_| true).await?.remove(0);

            outside(&node).has_bug.store(false, SeqCst);
            let retry = world.spawn(async move { message.retry().await });
            let discard = world.spawn(async move {
                sleep(ms(delay)).await;
                if is_forced { listed.force_discard().await } else { listed.discard().await }
            });
            for _ in 0..40 {
                to.tip()?;
                balance += 1;
                sleep(ms(1)).await;
            }
            retry.await??;
            discard.await??;
            sleep(secs(7)).await;
        }

        let lost = usize::try_from(balance - to.balance().await?)?;
        assert_eq!(lost > 0, is_forced, "{lost} casts were lost");
        assert_eq!(dead_letters.len(), lost);
        Ok(())
    });
}

/// The operator is far from the store, so the receiver can start while a direct deletion is on its way. The receiver's host has
/// no replica either, so the deletion can arrive between the read of the message and its commit.
#[test]
fn a_receiver_that_starts_during_a_discard_loses_no_cast() {
    on_each(&[Store::File], bank, async |world, voter| {
        let [operator, host] = start_with(world, ["b", "c"], Store::File, Vec::new).await?;
        world.delay(&operator, &voter, ms(50)..=ms(50));
        world.delay(&host, &voter, ms(10)..=ms(10));

        let mut outcomes = Vec::new();
        for delay in (100..300).step_by(10) {
            let name = format!("late {delay}");
            let to = host.names().get::<Account>(&name);
            account(&voter, "sender").tell(to.clone(), 1, 1).await?;
            let message = operator.tables().waiting_messages(1, |_| true).await?.remove(0);
            let discard = world.spawn(async move { message.discard().await });

            sleep(ms(delay)).await;
            Supervisor::one_for_one()
                .child(spec::<Account>(0).cluster_name(&name))
                .start(&host)
                .await?;
            for _ in 0..40 {
                to.tip()?;
                sleep(ms(1)).await;
            }

            let is_discarded = discard.await??;
            assert_eq!(to.balance().await?, 40);
            assert_eq!(to.notes().await?.is_empty(), is_discarded);
            outcomes.push(is_discarded);
        }
        assert!(outcomes.contains(&true) && outcomes.contains(&false), "no start raced a discard");
        Ok(())
    });
}
