//! The stored value: states from `persist`, access from outside, and deletion.

use super::*;

struct Manual(u64);

#[actor(name = "test.counter")]
impl Manual {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }

    #[call]
    fn add(&mut self, cx: &mut Cx<Self>) -> u64 {
        self.0 += 1;
        cx.persist(&self.0).unwrap();
        self.0
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Declared(u64);

#[actor(name = "test.counter", durable = Strict)]
impl Declared {
    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// A later build of [`Declared`].
#[derive(Default, Serialize, Deserialize)]
struct Extended(u64);

#[actor(name = "test.counter", durable = Strict)]
impl Extended {
    #[call]
    fn add(&mut self, step: Option<u64>) -> u64 {
        self.0 += step.unwrap_or(1);
        self.0
    }
}

/// Starts the only node again, with this child.
pub(super) async fn deploy(
    world: &World,
    store: Store,
    has_names: bool,
    child: ChildSpec,
) -> Fallible<Node> {
    for node in world.nodes() {
        node.shutdown().await;
    }
    let own = world.clone();
    let startup = async move |builder| {
        let builder = with_store(builder, store, &own);
        let node = if has_names { builder } else { builder.positional_values() }.start().await?;
        Supervisor::one_for_one().child(child.clone()).start(&node).await?;
        Fallible::Ok(node)
    };
    world.start(["a"], startup).await.map(|[node]| node)
}

#[test]
#[ignore = "slow"]
fn a_state_moves_between_persist_and_a_durable_actor() {
    for (store, has_names) in [(Store::File, false), (Store::File, true), (Store::Database, false)]
    {
        seeds(1).run(async |world| {
            let manual = async || {
                let node =
                    deploy(&world, store, has_names, Keyed::<Manual>::default().into_child("c"))
                        .await?;
                Fallible::Ok(node.keyed::<Manual>("c").get("k"))
            };
            let declared = async || {
                let node =
                    deploy(&world, store, has_names, Keyed::<Declared>::default().into_child("c"))
                        .await?;
                Fallible::Ok(node.keyed::<Declared>("c").get("k"))
            };
            assert_eq!(manual().await?.add().await?, 1);
            assert_eq!(declared().await?.add().await?, 2);
            assert_eq!(manual().await?.add().await?, 3);
            assert_eq!(declared().await?.add().idempotency_key("1").await?, 4);
            assert_eq!(manual().await?.add().await?, 5);
            assert_eq!(declared().await?.add().idempotency_key("1").await?, 4);
            Ok(())
        });
    }
}

#[test]
fn a_retry_gets_the_first_reply_after_a_deployment_has_added_an_argument() {
    seeds(1).run(async |world| {
        let child = Keyed::<Declared>::default().into_child("c");
        let node = deploy(&world, Store::Database, true, child).await?;
        node.keyed::<Declared>("c").get("k").add().idempotency_key("1").await?;
        let child = Keyed::<Extended>::default().into_child("c");
        let node = deploy(&world, Store::Database, true, child).await?;
        let counter = node.keyed::<Extended>("c").get("k");
        assert_eq!(counter.add(None).idempotency_key("1").await?, 1);
        let error = counter.add(Some(2)).idempotency_key("1").await.unwrap_err();
        assert!(error.to_string().contains("has committed"), "{error}");
        Ok(())
    });
}

#[test]
fn rewriting_a_state_with_names_keeps_its_idempotency_keys() {
    seeds(1).run(async |world| {
        let child = || Keyed::<Declared>::default().into_child("c");
        let node = deploy(&world, Store::File, false, child()).await?;
        node.keyed::<Declared>("c").get("k").add().idempotency_key("1").await?;
        let node = deploy(&world, Store::File, true, child()).await?;
        assert_eq!(node.tables().rewrite_keyed_states::<Declared>("c").await?, 1);
        assert_eq!(node.tables().saved_state_stats()?.rows_without_names, 0);
        assert_eq!(node.keyed::<Declared>("c").get("k").add().idempotency_key("1").await?, 1);
        Ok(())
    });
}

#[test]
fn a_cleared_state_is_not_listed_and_its_actor_still_recognizes_repeats() {
    on_one(bank, async |_, node| {
        let states = node.keyed::<Account>("accounts").saved::<Account>();
        let keys = async || {
            Fallible::Ok(states.first(.., 2).await?.into_iter().map(|it| it.0).collect::<String>())
        };
        for key in ["a", "b", "c"] {
            account(&node, key).deposit(1).idempotency_key("1").await?;
        }
        account(&node, "d").deposit(1).await?;
        assert_eq!(keys().await?, "ab");
        account(&node, "e").deposit(1).idempotency_key("1").await?;
        assert!(states.remove("e").await? && !states.remove("e").await?);
        account(&node, "e").deposit(1).idempotency_key("1").await?;
        for key in ["a", "d"] {
            account(&node, key).close().await?;
        }
        for key in ["a", "d", "e"] {
            assert_eq!(account(&node, key).balance().await?, OPENING_BALANCE);
            assert_eq!(states.get(key).await?, None);
        }
        assert!(!states.remove("d").await?);
        sleep(secs(60)).await;
        account(&node, "a").deposit(1).idempotency_key("1").await?;
        assert_eq!(keys().await?, "bc");
        assert_eq!(states.range(..).await?.rev().count(), 2);
        treasury(&node).transfer(account(&node, "a"), 5).await?;
        sleep(secs(1)).await;
        assert_eq!(stored_balance(&node, "a").await?, OPENING_BALANCE + 5);
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_removal_that_races_the_first_send_never_deletes_its_message() {
    on_three(seeds(1), async |world, [a, _, c]| {
        let states = c.tables().keyed_states::<Account>("accounts");
        let (late, mut sent_count) = (a.keyed::<Account>("late").get("k"), 0);
        for key in (0..40).map(|key| key.to_string()) {
            account(&a, &key).deposit(1).await?;
            let sending = async {
                sleep(ms(world.random(0..4))).await;
                account(&a, &key).transfer(late.clone(), 1).await
            };
            let removal = async {
                sleep(ms(world.random(0..16))).await;
                states.remove(&key).await
            };
            let (sent, _) = tokio::join!(biased; sending, removal);
            sent_count += i64::from(sent.is_ok());
        }
        let late_kind = Keyed::<Account>::by(|_| 0).into_child("late");
        Supervisor::one_for_one().child(late_kind).start(&a).await?;
        sleep(secs(90)).await;
        assert!(sent_count > 0);
        assert_eq!(late.balance().await?, sent_count);
        Ok(())
    });
}
