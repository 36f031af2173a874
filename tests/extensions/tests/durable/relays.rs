//! Sends between actors that have different stores.

use starlings::tables::durable::DurableError;

use super::*;

/// Starts a node with tables of its own, which hosts the kind with its name.
async fn start_host(world: &World, name: &'static str) -> Fallible<Node> {
    let startup = async move |builder: NodeBuilder| {
        let tables = TablesConfig::voters([format!("{name}@test")]).stored_in("tables");
        let node = builder.tables(tables).provide(Arc::<Outside>::default()).start().await?;
        host(&node, name).await?;
        Fallible::Ok(node)
    };
    let [node] = world.start([name], startup).await?;
    sleep(secs(12)).await;
    Ok(node)
}

async fn host(node: &Node, kind: &str) -> Fallible {
    Supervisor::one_for_one()
        .child(Keyed::<Account>::by(|_| 0).shards(1).into_child(kind))
        .start(node)
        .await?;
    Ok(())
}

fn at(node: &Node, kind: &str) -> Ref<Account> {
    node.keyed(kind).get("k")
}

/// Sequence: a host chooses rows for its own tables and sends, before the receiver's host exists.
#[test]
fn hosts_with_their_own_tables_exchange_messages() {
    seeds(1).run(async |world| {
        let startup = async |builder: NodeBuilder| {
            builder.tables(TablesConfig::alone().in_memory()).start().await
        };
        let [a] = world.start(["a"], startup).await?;
        host(&a, "a").await?;
        at(&a, "a").tell(at(&a, "b"), 100, 70).timeout(secs(30)).await?;
        sleep(secs(11)).await;

        let [b] = world.start(["b"], startup).await?;
        host(&b, "b").await?;
        sleep(secs(15)).await;
        assert_eq!(at(&b, "b").notes().await?, (100..170).collect::<Vec<_>>());

        at(&b, "b").tell(at(&b, "a"), 0, 2).await?;
        sleep(ms(500)).await;
        assert_eq!(at(&a, "a").notes().await?, [0, 1]);
        assert!(b.tables().waiting_messages(1, |_| true).await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_busy_store_does_not_block_the_messages_of_a_distant_one() {
    seeds(1).run(async |world| {
        let startup = async |builder: NodeBuilder| {
            builder.tables(TablesConfig::alone().in_memory()).start().await
        };
        let [a, b, c] = world.start(["a", "b", "c"], startup).await?;
        for (node, kind) in [(&a, "a"), (&b, "b"), (&c, "c")] {
            host(node, kind).await?;
        }
        sleep(secs(12)).await;
        world.delay(&b, &c, ms(25)..=ms(30));

        at(&b, "b").tell(at(&b, "c"), 0, 1).await?;
        for number in 100..130 {
            at(&a, "a").tell(at(&a, "c"), number, 1).await?;
            sleep(ms(60)).await;
        }
        assert!(at(&c, "c").notes().await?.contains(&0));
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn messages_between_stores_arrive_once_and_in_order_despite_crashes() {
    seeds(2).run(async |world| {
        let mut nodes = [start_host(&world, "a").await?, start_host(&world, "b").await?];
        for round in 0..4 {
            for (node, from, to) in [(&nodes[0], "a", "b"), (&nodes[1], "b", "a")] {
                world.slow_disk(node, ms(5)..=ms(20));
                at(node, from).tell(at(node, to), 10 * round, 10).timeout(secs(30)).await?;
            }
            sleep(ms(world.random(0..400))).await;

            let node = &mut nodes[usize::from(round % 2 == 1)];
            world.crash(node);
            *node = world.restart(node).await?;
            sleep(secs(25)).await;
        }

        for kind in ["a", "b"] {
            assert_eq!(at(&nodes[0], kind).notes().await?, (0..40).collect::<Vec<_>>());
        }
        Ok(())
    });
}

#[test]
fn a_message_that_fails_in_another_store_is_listed_and_retried() {
    seeds(1).allow_actor_panics().run(async |world| {
        let (a, b) = (start_host(&world, "a").await?, start_host(&world, "b").await?);
        outside(&b).has_bug.store(true, SeqCst);
        at(&a, "a").tell(at(&a, "b"), 12, 3).await?;
        sleep(secs(2)).await;
        assert!(a.undelivered::<Account>("a", 1).await?[0].error.contains("unlucky"));

        outside(&b).has_bug.store(false, SeqCst);
        sleep(secs(6)).await;
        assert_eq!(at(&a, "b").notes().await?, [12, 13, 14]);
        Ok(())
    });
}

/// Method: the discard begins at each stage of a relay's round.
#[test]
fn a_message_for_another_store_is_either_discarded_or_handled() {
    seeds(1).run(async |world| {
        let a = start_host(&world, "a").await?;
        let b = start_host(&world, "b").await?;
        world.delay(&a, &b, ms(10)..=ms(10));

        let mut handled = Vec::new();
        for number in 0..24 {
            at(&a, "a").tell(at(&a, "b"), number, 1).await?;
            let [message] = &*a.tables().waiting_messages(1, |_| true).await? else { panic!() };
            sleep(ms(15 * number)).await;
            if !message.discard().await? {
                handled.push(number);
            }

            sleep(secs(1)).await;
            assert_eq!(at(&a, "b").notes().await?, handled);
        }
        assert!((1..24).contains(&handled.len()), "{handled:?}");
        Ok(())
    });
}

#[test]
fn a_poison_message_for_another_store_needs_force_only_while_its_receiver_is_down() {
    seeds(1).allow_actor_panics().run(async |world| {
        let (a, b) = (start_host(&world, "a").await?, start_host(&world, "b").await?);
        outside(&b).has_bug.store(true, SeqCst);
        for _ in 0..2 {
            at(&a, "a").tell(at(&a, "b"), 13, 2).await?;
        }
        sleep(secs(2)).await;
        assert!(a.undelivered::<Account>("a", 1).await?[0].discard().await?);
        sleep(secs(2)).await;

        world.crash(&b);
        sleep(secs(20)).await;
        let [message] = &*a.undelivered::<Account>("a", 1).await? else { panic!() };
        let error = message.discard().await.unwrap_err();
        assert!(error.to_string().contains("another store"), "{error}");
        assert!(matches!(error, DurableError::DiscardUnconfirmed(_)));
        assert!(message.force_discard().await?);

        let b = world.restart(&b).await?;
        sleep(secs(25)).await;
        assert_eq!(at(&b, "b").notes().await?, [14, 14]);
        Ok(())
    });
}
