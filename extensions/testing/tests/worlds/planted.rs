//! Three bugs that users could write. Each needs a particular order or moment, and 200 seeds must find it.

use std::cell::Cell;
use std::rc::Rc;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{Fallible, ms, secs};
use starlings_testing::World;
use tokio::time::sleep;

struct Counter(u64);

#[actor(name = "test.counter")]
impl Counter {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved::<u64>().await?.unwrap_or(0)))
    }

    #[call]
    async fn add(&mut self, awaits_save: bool, cx: &mut Cx<Self>) -> u64 {
        self.0 += 1;
        let saving = cx.save(&self.0);
        if awaits_save {
            saving.await.unwrap();
        }
        self.0
    }

    #[call]
    fn get(&self) -> u64 {
        self.0
    }

    #[call]
    fn set(&mut self, count: u64) {
        self.0 = count;
    }
}

async fn counting(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.tables(TablesConfig::alone().stored_in("tables")).start().await?;
    node.spawn::<Counter>(()).cluster_name("counter").await?;
    Ok(node)
}

/// The test must fail with the bug, repeatably and for the expected reason, and pass without it.
fn assert_found(expected: &str, test: impl AsyncFn(World, bool) -> Fallible<()>) {
    let failure = World::seeds(200).try_run(async |world| test(world, true).await).unwrap_err();
    assert!(failure.repeats() && failure.to_string().contains(expected), "{failure}");
    println!("found with seed {}", failure.seed());
    World::seeds(failure.seed() + 3).run(async |world| test(world, false).await);
}

#[test]
#[ignore = "slow"]
fn an_acknowledgement_before_the_sync_is_found() {
    assert_found("an acknowledged count was lost", async |world, has_bug| {
        let [node] = world.start(["a"], counting).await?;
        let acknowledged = Rc::new(Cell::new(0));
        let (counter, noted) = (node.names().via::<Counter>("counter"), Rc::clone(&acknowledged));
        world.spawn(async move {
            while let Ok(count) = counter.call(|counter| counter.add(!has_bug)).await {
                noted.set(count);
                sleep(ms(20)).await;
            }
        });
        sleep(world.random(ms(50)..ms(150))).await;
        world.crash(&node);
        let node = world.restart(&node).await?;
        let count = node.names().via::<Counter>("counter").call(|counter| counter.get()).await?;
        if count < acknowledged.get() {
            return Err("an acknowledged count was lost".into());
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_lost_update_is_found() {
    assert_found("an update was lost", async |world, has_bug| {
        let [home] = world.start(["a"], counting).await?;
        let counter = home.names().find::<Counter>("counter").ok_or("no counter")?;
        let mut clients = Vec::new();
        for node in world.start(["b", "c"], plain).await? {
            let counter = node.pid::<Counter>(counter.any());
            let delay = world.random(ms(0)..ms(50));
            clients.push(node.task(async move {
                sleep(delay).await;
                if has_bug {
                    counter.set(counter.get().await? + 1).await
                } else {
                    counter.add(true).await.map(drop)
                }
            }));
        }
        for client in clients {
            client.await??;
        }
        if counter.get().await? != 2 {
            return Err("an update was lost".into());
        }
        Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn a_write_without_a_fencing_token_is_found() {
    assert_found("a former holder wrote last", async |world, has_bug| {
        let voter = async |builder: NodeBuilder| -> Fallible<Node> {
            let node = builder
                .tables(TablesConfig::voters(["a@test", "b@test", "c@test"]).in_memory())
                .start()
                .await?;
            node.tables().ready().await?;
            Ok(node)
        };
        let [a, b, _] = world.start(["a", "b", "c"], voter).await?;
        let table: Table<u8, String> = b.open_table("writers").await?;
        let first = a.task(write_under_lock(a.clone(), !has_bug));
        sleep(world.random(ms(100)..secs(5))).await;
        world.pause(&a);
        let second = b.task(write_under_lock(b.clone(), !has_bug));
        sleep(world.random(secs(0)..secs(20))).await;
        world.resume(&a);
        let _ = first.await?;
        if second.await?.is_ok() && table.fresh().await?.get(&0)?.as_deref() != Some("b@test") {
            return Err("a former holder wrote last".into());
        }
        Ok(())
    });
}

async fn write_under_lock(node: Node, is_fenced: bool) -> Result<(), TableError> {
    let table: Table<u8, String> = node.open_table("writers").await?;
    let lock = node.lock(["writer"]).await?;
    sleep(secs(1)).await;
    let write = node.transaction(|tx| {
        if is_fenced {
            tx.holds(&lock)?;
        }
        tx.put(&table, &0, &node.name().to_string())
    });
    write.await
}
