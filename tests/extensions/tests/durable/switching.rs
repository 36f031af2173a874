//! The switch of a store from the format of 0.1.4 to rows.

use starlings::store::StateKey;

use super::*;

#[test]
#[ignore = "very slow"]
fn a_switch_under_load_fails_no_call_and_keeps_each_message_once_and_in_order() {
    for store in [Store::OldVoters, Store::OldDatabase] {
        seeds(2).run(async |world| {
            let [a, b, c] = start_with(&world, ["a", "b", "c"], store, bank).await?;
            let ring =
                [account(&a, key_on(&b).await?), account(&a, key_on(&c).await?), treasury(&a)];
            assert_eq!(b.tables().durable_format().await?, DurableFormat::Embedded);
            let delay = ms(world.random(1000..5000));
            let switch = world.spawn(async move {
                sleep(delay).await;
                b.tables().switch_durable_format().await
            });

            for number in 0..120 {
                for (from, to) in ring.iter().zip(ring.iter().cycle().skip(1)) {
                    for number in [number, number / 2] {
                        from.tell(to.clone(), number, 1)
                            .idempotency_key(&number.to_string())
                            .await?;
                    }
                }
                sleep(ms(100)).await;
            }
            switch.await??;

            sleep(secs(15)).await;
            for actor in &ring {
                assert_eq!(actor.notes().await?, (0..120).collect::<Vec<_>>());
            }
            assert_eq!(markers(&a).await?, 0);
            Ok(())
        });
    }
}

/// Sequence: the receiver has committed a message, and the node is killed before the sender has stored that.
#[test]
fn a_switch_without_hosts_moves_outboxes_and_repeats_no_applied_message() {
    on_each(&[Store::OldDatabase], bank, async |world, node| {
        account(&node, "gone").close().idempotency_key("1").await?;
        account(&node, "k").tell(late(&node), 0, 3).idempotency_key("1").await?;
        account(&node, "k").tell(treasury(&node), 7, 1).await?;
        sleep(ms(50)).await;
        assert_eq!(treasury(&node).notes().await?, [7]);
        world.kill(&node);

        let [node] = start_with(world, ["a"], Store::Database, Vec::new).await?;
        assert_eq!(node.tables().switch_durable_format().await?, 1);
        assert_eq!(node.tables().waiting_messages(10, |_| true).await?.len(), 2);
        node.shutdown().await;

        let [node] = start_with(world, ["a"], Store::Database, bank).await?;
        account(&node, "k").tell(late(&node), 0, 3).idempotency_key("1").await?;
        start_late(&node).await?;
        assert_eq!(late(&node).notes().await?, [0, 1, 2]);
        assert_eq!(treasury(&node).notes().await?, [7]);
        let gone = StateKey { kind: "accounts".into(), key: "gone".into() };
        assert_eq!(world.database().load(&gone).await?.owner, None);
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
