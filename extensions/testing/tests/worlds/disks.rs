//! Tables and caches keep their files on the simulated disk.

use std::cell::Cell;
use std::path::Path;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{Fallible, ms, secs};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

const FILE: &str = "/no/such/folder/counter.tables";

async fn alone(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.tables(TablesConfig::alone().stored_in(FILE)).start().await?;
    node.tables().ready().await?;
    Ok(node)
}

async fn counter(node: &Node) -> Fallible<Table<u8, u64>> {
    Ok(node.open_table("counter").await?)
}

#[test]
#[ignore = "slow"]
fn acknowledged_writes_survive_a_loss_of_power_during_a_later_write() {
    World::seeds(if cfg!(starlings_long) { 10 } else { 3 }).run(async |world| {
        let [mut node] = world.start(["a"], alone).await?;
        let acknowledged = Cell::new(0);
        for _ in 0..3 {
            let table = counter(&node).await?;
            let count = async {
                while table.put(&0, &(acknowledged.get() + 1)).await.is_ok() {
                    acknowledged.set(acknowledged.get() + 1);
                }
            };
            tokio::select! {
                biased;
                () = world.crash_during_write(&node) => {}
                () = count => return Err("a write failed before the crash".into()),
            }
            node = world.restart(&node).await?;
            let stored = counter(&node).await?.get(&0)?.unwrap_or(0);
            assert!((acknowledged.get()..=acknowledged.get() + 1).contains(&stored));
            acknowledged.set(stored);
        }
        assert!(!Path::new(FILE).exists());
        Ok(())
    });
}

#[test]
fn each_machine_has_its_own_disk_until_it_is_wiped() {
    World::seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], alone).await?;
        counter(&a).await?.put(&0, &1).await?;
        counter(&b).await?.put(&0, &2).await?;
        world.crash(&a);
        b.shutdown().await;
        world.wipe_disk(&b);
        assert_eq!(counter(&world.restart(&a).await?).await?.get(&0)?, Some(1));
        assert_eq!(counter(&world.restart(&b).await?).await?.get(&0)?, None);
        Ok(())
    });
}

#[test]
fn a_slow_disk_delays_writes_until_it_heals() {
    World::seeds(2).run(async |world| {
        let [node] = world.start(["a"], alone).await?;
        let table = counter(&node).await?;
        table.put(&0, &0).await?;
        world.slow_disk(&node, secs(1)..=secs(1));
        let began = Instant::now();
        table.put(&0, &1).await?;
        assert!(began.elapsed() >= secs(1));
        world.heal();
        sleep(secs(2)).await;
        let began = Instant::now();
        table.put(&0, &2).await?;
        assert!(began.elapsed() < ms(100));
        Ok(())
    });
}

#[test]
fn a_crash_keeps_the_saved_entries_of_a_cache_and_makes_no_last_save() {
    World::seeds(5).run(async |world| {
        let [node] = world.start(["a"], plain).await?;
        let cache = node.open_cache("prices").stored_in("prices").await?;
        assert!(node.open_cache("other").stored_in("prices").await.is_err(), "the file is locked");
        cache.put("tea", &7_u32)?;
        cache.saved().await?;
        cache.put("jam", &3_u32)?;
        world.crash(&node);
        let node = world.restart(&node).await?;
        let cache = node.open_cache("prices").stored_in("prices").await?;
        assert_eq!((cache.get("tea")?, cache.get::<u32>("jam")?), (Some(7_u32), None));
        Ok(())
    });
}
