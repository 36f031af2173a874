//! Singletons that keep their state in a table.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::simulate;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

struct Numbers {
    last: u64,
    table: Table<String, u64>,
}

#[actor(name = "pauses.numbers")]
impl Numbers {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let table = cx.node().open_table::<String, u64>("numbers").await?;
        Ok(Self { last: table.get("last")?.unwrap_or(0), table })
    }

    #[call]
    async fn next(&mut self) -> u64 {
        self.last += 1;
        self.table.put("last", &self.last).await.unwrap();
        self.last
    }
}

/// Sequence: the successor read its local replica before that had learned that the last write was committed.
#[test]
fn the_successor_of_a_killed_singleton_finds_its_last_write_in_the_local_replica() {
    for killed in 0..3 {
        simulate(async |world| {
            let mut nodes = Vec::from(starlings_fixtures::world::three_voters(&world).await);
            nodes.swap(0, killed);
            for node in &nodes {
                let child = spec::<Numbers>(()).cluster_name("numbers");
                Supervisor::one_for_one().child(child).start(node).await.unwrap();
                sleep(2 * SECOND).await;
            }

            assert_eq!(nodes[0].names().get::<Numbers>("numbers").next().await, Ok(1));
            world.kill(&nodes[0]);
            sleep(3 * SECOND).await;
            assert_eq!(nodes[1].names().get::<Numbers>("numbers").next().await, Ok(2));
        });
    }
}
