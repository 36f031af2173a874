//! The program that most tests run: a singleton that saves its state, on three voters with files.

use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{DEADLINE, Fallible, ms, secs};
use starlings_testing::World;
use tokio::time::sleep;

pub(crate) struct Till(u64);

#[actor(name = "shop.till")]
impl Till {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved::<u64>().await?.unwrap_or(0)))
    }

    #[call]
    pub(crate) async fn sell(&mut self, cx: &mut Cx<Self>) -> Result<u64, String> {
        let sales = self.0 + 1;
        cx.save(&sales).await.map_err(|error| error.to_string())?;
        self.0 = sales;
        Ok(sales)
    }
}

pub(crate) async fn shop(builder: NodeBuilder) -> Fallible<Node> {
    let tables = TablesConfig::voters(["a@test", "b@test", "c@test"]).stored_in("shop.tables");
    let node = builder.tables(tables).start().await?;
    node.ready().await;
    node.tables().ready().await?;
    Supervisor::one_for_one().child(spec::<Till>(()).cluster_name("till")).start(&node).await?;
    Ok(node)
}

pub(crate) async fn sell(node: &Node) -> Fallible<u64> {
    Ok(node.names().via::<Till>("till").call(|till| till.sell()).await??)
}

/// Sells until a sale succeeds.
pub(crate) async fn sell_eventually(node: &Node) -> u64 {
    loop {
        match sell(node).await {
            Ok(sales) => return sales,
            Err(_) => sleep(ms(500)).await,
        }
    }
}

#[test]
fn the_till_survives_a_partition_and_a_crash() {
    let seeds = if cfg!(starlings_long) { 10 } else { 1 };
    World::seeds(seeds).run(async |world| {
        let [a, b, c] = world.start(["a", "b", "c"], shop).await?;
        let before = sell_eventually(&a).await;
        world.partition(&[&a], &[&b, &c]);
        sleep(secs(30)).await;
        world.heal();
        world.crash(&b);
        let b = world.restart(&b).await?;
        until(DEADLINE, async || b.names().whereis("till").is_some()).await?;
        assert!(sell_eventually(&b).await > before);
        Ok(())
    });
}
