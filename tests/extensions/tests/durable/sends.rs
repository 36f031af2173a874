//! Durable sends take effect once and in order, whatever is killed and when.

use starlings_tables::internal::testing::TablesConfigForTests as _;

use super::*;

/// Makes transfers of 1 for a random time, and returns how many were acknowledged so far.
async fn transfer_for_a_while(
    world: &World,
    from: &Ref<Account>,
    to: &Ref<Account>,
) -> Arc<AtomicU64> {
    let acknowledged = Arc::<AtomicU64>::default();
    for _ in 0..world.random(1..30) {
        let (call, count) = (from.transfer(to.clone(), 1), Arc::clone(&acknowledged));
        world.spawn(async move { call.await.map(|_| count.fetch_add(1, SeqCst)) });
        sleep(ms(world.random(0..6))).await;
    }
    // This reaches the later steps too: the release, and the removal of the line.
    let pause = [0, 20, 700][world.random(0..3)];
    sleep(ms(world.random(0..=pause))).await;
    acknowledged
}

async fn check_sum(node: &Node, (from, to): (&str, &str), acknowledged: &AtomicU64) -> Fallible {
    let (debited, credited) = (stored_balance(node, from).await?, stored_balance(node, to).await?);
    assert_eq!(debited + credited, 2 * OPENING_BALANCE);
    assert!(credited - OPENING_BALANCE >= i64::try_from(acknowledged.load(SeqCst))?);
    assert_eq!(markers(node).await?, 0);
    Ok(())
}

#[test]
#[ignore = "very slow"]
fn the_sum_is_exact_after_either_end_has_crashed_and_nobody_calls_again() {
    on_three(seeds(3), async |world, [a, b, c]| {
        let (from, to) = (key_on(&b).await?, key_on(&c).await?);
        [&a, &b, &c].into_iter().for_each(|node| world.slow_disk(node, ms(2)..=ms(8)));
        let acknowledged =
            transfer_for_a_while(world, &account(&a, &from), &account(&a, &to)).await;
        world.crash(if world.seed() % 3 == 0 { &c } else { &b });
        sleep(secs(90)).await;
        check_sum(&a, (&from, &to), &acknowledged).await
    });
}

#[test]
#[ignore = "very slow"]
fn messages_arrive_after_a_restart_of_all_nodes() {
    on_three(seeds(1), async |world, nodes| {
        let (from, to) = (key_on(&nodes[1]).await?, key_on(&nodes[2]).await?);
        world.pause(&nodes[2]);
        account(&nodes[0], &from).transfer(account(&nodes[0], &to), 7).await?;
        nodes.iter().for_each(|node| world.crash(node));
        let [a, b, c] = &nodes;
        let (a, ..) =
            tokio::try_join!(biased; world.restart(a), world.restart(b), world.restart(c))?;
        sleep(secs(90)).await;
        check_sum(&a, (&from, &to), &AtomicU64::new(7)).await
    });
}

#[test]
#[ignore = "very slow"]
fn an_end_that_resumes_after_its_successor_has_finished_doubles_nothing() {
    on_three(seeds(4), async |world, [a, b, c]| {
        let (from, to) = (key_on(&b).await?, key_on(&c).await?);
        let acknowledged =
            transfer_for_a_while(world, &account(&a, &from), &account(&a, &to)).await;
        let paused = if world.seed() % 4 == 3 { &c } else { &b };
        world.pause(paused);
        sleep(secs(45)).await;
        world.resume(paused);
        sleep(secs(75)).await;
        check_sum(&a, (&from, &to), &acknowledged).await
    });
}

#[test]
#[ignore = "slow"]
fn a_task_never_credits_what_was_not_debited() {
    on_three(seeds(2), async |world, [a, b, _]| {
        let (from, to) = (key_on(&b).await?, key_on(&a).await?);
        for _ in 0..world.random(20..50) {
            world.spawn(account(&a, &from).transfer_in_task(account(&a, &to)).into_future());
            sleep(ms(2)).await;
        }
        world.kill(&b);
        sleep(secs(30)).await;
        let credited = stored_balance(&a, &to).await?;
        assert!(credited > OPENING_BALANCE);
        assert!(stored_balance(&a, &from).await? + credited <= 2 * OPENING_BALANCE);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn opposite_transfers_and_those_to_oneself_or_a_singleton_finish_at_once() {
    on_three(seeds(1), async |_, [a, b, c]| {
        let (one, other) = (account(&a, key_on(&b).await?), account(&a, key_on(&c).await?));
        let send = |from: &Ref<Account>, to: &Ref<Account>, amount| {
            from.transfer(to.clone(), amount).timeout(secs(1)).into_future()
        };
        tokio::try_join!(biased; send(&one, &other, 1), send(&other, &one, 2), send(&one, &one, 4))?;
        tokio::try_join!(biased; send(&one, &treasury(&a), 8), send(&treasury(&a), &other, 16))?;
        sleep(secs(1)).await;
        let balances =
            (one.balance().await?, other.balance().await?, treasury(&a).balance().await?);
        assert_eq!(balances, (OPENING_BALANCE - 7, OPENING_BALANCE + 15, -8));
        Ok(())
    });
}

// promise: durable.send
#[test]
fn order_holds_across_deliveries_lines_restarts_and_wrong_clocks() {
    on_three(seeds(1), async |world, [a, mut b, c]| {
        let (from, to) = (account(&a, key_on(&b).await?), account(&a, key_on(&c).await?));
        for round in 0..6 {
            from.tell(to.clone(), 100 * round, 100).await?;
            match round {
                1 => world.set_clock(&b, world.now() - secs(3600)),
                3 => {
                    world.kill(&b);
                    sleep(secs(15)).await;
                    b = world.restart(&b).await?;
                }
                _ => {}
            }
            sleep(ms(round % 2 * 2000)).await;
        }
        sleep(secs(30)).await;
        assert_eq!(to.notes().await?, (0..600).collect::<Vec<_>>());
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_singleton_delivers_what_its_predecessor_has_sent() {
    on_three(seeds(1), async |world, nodes| {
        let host = treasury(&nodes[0]).host().await?;
        let (host, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|it| *it.name() == host);
        let to = key_on(others[0]).await?;
        treasury(others[0]).transfer(account(others[0], &to), 5).await?;
        world.kill(host[0]);
        sleep(secs(30)).await;
        assert_eq!(stored_balance(others[0], &to).await?, OPENING_BALANCE + 5);
        Ok(())
    });
}

#[test]
fn a_singleton_that_could_finish_before_its_delivery_is_refused() {
    on_one(Vec::new, async |_, node| {
        let treasury = || spec::<Account>(0).cluster_name("treasury");
        for child in [treasury().transient(), treasury().temporary()] {
            let error = Supervisor::one_for_one().child(child).start(&node).await.unwrap_err();
            assert!(error.to_string().contains("must be a permanent child"), "{error}");
        }
        Ok(())
    });
}

#[test]
fn a_host_without_a_replica_wakes_its_senders_and_lists_states() {
    seeds(1).run(async |world| {
        let startup = async |builder: NodeBuilder| {
            let node = builder
                .tables(TablesConfig::voters(["a@test"]).replicas_max(1).in_memory())
                .start()
                .await?;
            node.ready().await;
            Fallible::Ok(node)
        };
        let [a, b, c] = world.start(["a", "b", "c"], startup).await?;
        for node in [&b, &c] {
            Supervisor::one_for_one().child(bank().remove(0)).start(node).await?;
        }
        sleep(secs(15)).await;
        let (from, to) = (key_on(&b).await?, key_on(&c).await?);
        world.pause(&c);
        account(&a, &from).transfer(account(&a, &to), 3).await?;
        world.kill(&b);
        world.resume(&c);
        sleep(secs(60)).await;
        assert!(!c.tables().has_replica());
        check_sum(&a, (&from, &to), &AtomicU64::new(3)).await?;

        // The first two actors have only a request ID.
        for key in ["x", "y"] {
            account(&a, key).close().idempotency_key("1").await?;
        }
        account(&a, "z").deposit(1).await?;
        let listed = c.tables().keyed_states::<Account>("accounts").first("x".., 1).await?;
        assert_eq!(listed[0].0, "z");
        Ok(())
    });
}

#[test]
fn the_event_of_continue_with_precedes_the_next_message_of_a_delivery() {
    on_one(bank, async |_, node| {
        account(&node, "a").tell_twice(account(&node, "b")).await?;
        sleep(secs(1)).await;
        assert_eq!(account(&node, "b").notes().await?, [1, 0, 2, 0]);
        Ok(())
    });
}
