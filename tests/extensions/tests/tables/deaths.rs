//! What the tables do when a node is killed.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::world::three_voters;
use starlings_testing::World;
use tokio::time::Instant;

/// Goal: no voter waits for a random time, which would exceed the bound with some of the seeds.
#[test]
fn the_tables_elect_a_leader_right_after_a_kill() {
    World::seeds(10).allow_nondeterminism().run(async |world| {
        let [leader, follower, _other] = three_voters(&world).await;
        let rows = follower.open_table::<u32, u32>("rows").await?;
        rows.put(&1, &1).await?;

        world.kill(&leader);
        let began = Instant::now();
        rows.put(&1, &2).await?;
        assert!(began.elapsed() <= Duration::from_millis(35), "{:?}", began.elapsed());
        Ok(())
    });
}
