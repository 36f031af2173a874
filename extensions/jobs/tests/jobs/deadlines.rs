//! Reminders for a deadline that is in an actor's saved state, as the manual advises.

use std::time::{Duration, SystemTime};

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::prelude::*;
use starlings_testing::World;
use tokio::time::sleep;

use crate::common::{DAY, Log, VOTERS, eventually, simulate, tables};

/// Has a deadline until it has expired.
struct Cart(Option<SystemTime>);

#[actor(name = "test.cart")]
impl Cart {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.flatten()))
    }

    #[call]
    async fn extend(&mut self, until: SystemTime, cx: &mut Cx<Self>) -> Result<(), TableError> {
        let reminder = cx.remind("expire", until, &());
        cx.transaction(|tx| tx.enqueue(&reminder).and_then(|_| tx.save(&Some(until)))).await?;
        self.0 = Some(until);
        Ok(())
    }

    /// After a second, sets the reminder without a transaction. Without a time, removes the state at once, and then cancels the reminder.
    #[cast]
    async fn meddle(&self, due: Option<SystemTime>, cx: &mut Cx<Self>) {
        if due.is_none() {
            cx.remove_saved().await.unwrap();
        }
        sleep(secs(1)).await;
        let outcome = match due {
            Some(due) => cx.remind("expire", due, &()).await.map(drop),
            None => cx.cancel_reminder("expire").await.map(drop),
        };
        Log::begin(
            cx.node(),
            matches!(outcome, Err(JobError::Table(TableError::Replaced))).into(),
            0,
        );
    }

    #[cast]
    async fn expire_now(&mut self, persists: bool, cx: &mut Cx<Self>) -> Result<(), TableError> {
        // The first write is in flight while the second one waits.
        for deadline in [self.0.take(), None] {
            if persists {
                cx.persist(&deadline)?;
            } else {
                drop(cx.save(&deadline));
            }
            sleep(secs(1) / 100).await;
        }
        Ok(cx.cancel_reminder("expire").await.map(drop)?)
    }

    #[call]
    async fn flood(&self, count: u32, due: SystemTime, cx: &mut Cx<Self>) {
        let remind = |number: u32| cx.remind(&number.to_string(), due, &()).into_future();
        let mut settings: Vec<_> = (0..count).map(remind).collect();
        // A change that has begun, and is then not polled, must not keep the actor from saving.
        let _ = tokio::time::timeout(Duration::ZERO, &mut settings[0]).await;
        cx.save(&self.0).await.unwrap();
        for setting in settings {
            setting.await.unwrap();
        }
    }

    #[call]
    async fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), TableError> {
        if let Ok(number) = reminder.name().parse() {
            Log::begin(cx.node(), number, 0);
            sleep(secs(1) / 4).await;
        } else if self.0.is_some_and(|deadline| deadline <= reminder.due()) {
            self.0 = None;
            cx.persist(&self.0)?;
        }
        Ok(())
    }

    #[call]
    fn has_expired(&self) -> bool {
        self.0.is_none()
    }

    #[call]
    fn host(&self, cx: &mut Cx<Self>) -> String {
        cx.node().name().to_string()
    }
}

async fn start(world: &World, log: &Log) -> Fallible<[Node; 3]> {
    let log = log.clone();
    let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
        let node = builder.tables(tables()).start().await?;
        node.ready().await;
        node.tables().ready().await?;
        log.install(&node);
        let reminders = Reminders::new().deliver(|cart: Ref<Cart>, it| cart.due(it)).slots(8);
        let carts = Keyed::<Cart>::by(|_| ()).shards(12).into_child("carts");
        Supervisor::one_for_one().child(reminders.into_child()).child(carts).start(&node).await?;
        Ok(node)
    };
    let nodes = world.start(VOTERS, startup).await?;
    sleep(secs(1)).await;
    nodes[0].spread("carts").await;
    sleep(secs(1)).await;
    Ok(nodes)
}

fn cart(node: &Node, key: u32) -> Ref<Cart> {
    node.keyed("carts").get(key.to_string())
}

/// Returns the keys of some carts on this node, which it gives a distant deadline.
async fn carts_on(world: &World, node: &Node) -> Fallible<Vec<u32>> {
    let mut keys = Vec::new();
    for key in 0..40 {
        if cart(node, key).host().await? == node.name().as_str() {
            cart(node, key).extend(world.now() + DAY).await??;
            keys.push(key);
        }
    }
    assert!(keys.len() >= 2);
    Ok(keys)
}

async fn until_expired(node: &Node, keys: impl IntoIterator<Item = u32>) -> Fallible {
    for key in keys {
        until(secs(60), async || cart(node, key).has_expired().await.is_ok_and(|it| it)).await?;
    }
    Ok(())
}

#[test]
fn a_deadline_between_two_microseconds_is_met_although_the_clocks_differ() {
    simulate(async |world| {
        let [a, b, _] = start(&world, &Log::default()).await?;
        world.set_clock(&b, world.now() - secs(1));
        for key in 0..12 {
            cart(&a, key).extend(world.now() + secs(2) + Duration::from_nanos(500)).await??;
        }
        until_expired(&a, 0..12).await
    });
}

// promise: reminder.owner: If an actor's saved state and reminders are in the same store, an owner of the state that
// was replaced cannot set or cancel a reminder, unless it has called `remove_saved`. It receives none later than 2 s
// after it was replaced, unless it has set a longer `max_staleness`.
#[test]
#[ignore = "slow"]
fn an_instance_that_was_replaced_during_a_pause_neither_sets_nor_cancels_a_reminder() {
    simulate(async |world| {
        let log = Log::default();
        let [a, b, _] = start(&world, &log).await?;
        let keys = &carts_on(&world, &a).await?[..2];
        cart(&a, keys[0]).meddle(None)?;
        cart(&a, keys[1]).meddle(Some(world.now() + secs(1)))?;
        sleep(secs(1) / 2).await;
        world.pause(&a);
        sleep(secs(12)).await;
        for key in keys {
            cart(&b, *key).extend(world.now() + secs(30)).await??;
        }
        world.resume(&a);
        log.until(2).await;
        assert_eq!(log.labels(), [1, 1], "both must fail with `Replaced`");
        until_expired(&b, keys.to_vec()).await
    });
}

/// Sequence: the keys return to their old instances before those can learn from the Raft leader that they were replaced.
// promise: reminder.owner
#[test]
#[ignore = "slow"]
fn an_instance_that_was_replaced_during_a_partition_consumes_no_reminder() {
    simulate(async |world| {
        let [a, b, c] = start(&world, &Log::default()).await?;
        let keys = carts_on(&world, &a).await?;
        world.partition(&[&a], &[&b, &c]);
        sleep(secs(9)).await;
        let origin = world.now();
        for (number, key) in (2..).zip(&keys) {
            cart(&b, *key).extend(origin + secs(number) / 2).await??;
        }
        world.heal();
        let leader = if b.tables().voters().leader.as_ref() == Some(b.name()) { &b } else { &c };
        world.partition(&[&a], &[leader]);
        sleep(secs(8)).await;
        world.heal();
        sleep(secs(20)).await;
        until_expired(&b, keys).await
    });
}

#[test]
#[ignore = "very slow"]
fn many_reminders_of_one_slow_actor_arrive_once_and_hold_up_others_only_briefly() {
    simulate(async |world| {
        let log = Log::default();
        let [a, ..] = start(&world, &log).await?;
        let due = world.now() + secs(10);
        cart(&a, 0).flood(60, due).await?;
        cart(&a, 1).extend(due + secs(1)).await??;
        until_expired(&a, [1]).await?;
        assert!(world.now() < due + secs(3));
        log.until(60).await;
        sleep(secs(30)).await;
        let mut labels = log.labels();
        labels.sort_unstable();
        assert_eq!(labels, Vec::from_iter(0..60));
        Ok(())
    });
}

#[test]
fn a_cancellation_does_not_overtake_an_earlier_persist() {
    cancel_after_a_write(true);
}

#[test]
#[ignore = "slow"]
fn a_cancellation_does_not_overtake_an_earlier_save_that_is_not_awaited() {
    cancel_after_a_write(false);
}

#[track_caller]
fn cancel_after_a_write(persists: bool) {
    simulate(async |world| {
        let nodes = start(&world, &Log::default()).await?;
        cart(&nodes[0], 0).extend(world.now() + DAY).await??;
        nodes.iter().for_each(|node| world.slow_disk(node, secs(1)..=secs(1)));
        cart(&nodes[0], 0).expire_now(persists)?;
        let queues = async || nodes[0].report(nodes[0].name(), Query::new("queues")).await.unwrap();
        eventually(secs(60), async || queues().await.cell(0, "waiting") == Some(&Cell::Count(0)))
            .await?;
        nodes.iter().for_each(|node| world.power_off(node));
        let [node, ..] = start(&world, &Log::default()).await?;
        assert!(cart(&node, 0).has_expired().await?);
        Ok(())
    });
}
