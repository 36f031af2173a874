//! `starlings-testing` as of 0.1.3: a world with its faults, a probe, and the schema lock.

use std::time::Duration;

use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_testing::{Probe, Schemas, World};

const MINUTE: Duration = Duration::from_secs(60);

struct Stock;

#[actor(name = "shop.stock")]
impl Stock {
    fn init() -> Self {
        Self
    }

    #[call]
    fn count(&self) -> u32 {
        0
    }
}

async fn start(builder: NodeBuilder) -> Result<Node, starlings::StartNodeError> {
    let node = builder.start().await?;
    node.ready().await;
    Ok(node)
}

fn main() {
    let runs = World::seeds(2).max_time(10 * MINUTE).allow_actor_panics();
    runs.run(async |world| {
        let [a, b] = world.start(["a", "b"], start).await?;
        let mut probe = Probe::<Stock>::spawn(&b);
        let stock = a.pid::<Stock>(probe.pid().any());
        let count = a.task(async move { stock.count().await });
        let StockMessage::Count { reply } = probe.next().await?;
        reply.send(3);
        assert_eq!(count.await?, Ok(3));

        world.delay(&a, &b, Duration::ZERO..=Duration::from_millis(world.random(1..50)));
        world.one_way(&a, &b);
        world.reset(&a, &b);
        world.partition(&[&a], &[&b]);
        world.heal();
        world.pause(&b);
        world.resume(&b);
        world.crash(&b);
        assert_eq!(world.on(&b, async {}).await, None);
        world.wipe_disk(&b);
        let b = world.restart(&b).await?;
        until(MINUTE, async || b.nodes().len() == 1).await?;
        Ok(())
    });

    let lock = std::env::temp_dir().join(format!("starlings-compat-{}.lock", std::process::id()));
    let schemas =
        Schemas::of(&Node::builder("a@test")).actor::<Stock>().table::<u64, String>("orders");
    schemas.accept(&lock).unwrap();
    schemas.check(&lock);
    std::fs::remove_file(lock).unwrap();
}
