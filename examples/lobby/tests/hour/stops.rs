//! A match tells its end from a move.

use std::time::Duration;

use starlings::prelude::*;
use starlings_testing::World;
use tokio::time::sleep;

use crate::game::{MATCHES, Match, RESULTS, Setup};
use crate::protocol::Scores;
use crate::start;

#[test]
fn a_match_that_is_stopped_gets_a_result_and_one_that_moves_does_not() {
    World::seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], start).await?;
        sleep(Duration::from_secs(30)).await;
        let (matches, results) = (a.keyed::<Match>(MATCHES), a.cache(RESULTS)?);
        let ids: Vec<_> = (0..20).map(|number| format!("m{number}")).collect();
        for id in &ids {
            matches.start(id, Setup { id: id.clone(), players: vec!["ada".into()] }).await?;
        }

        b.shutdown().await;
        sleep(Duration::from_secs(1)).await;
        for id in &ids {
            assert_eq!(results.get::<Scores>(id)?, None);
            matches.stop(id).await?;
        }

        sleep(Duration::from_secs(1)).await;
        for id in &ids {
            assert_eq!(results.get::<Scores>(id)?, Some([("ada".into(), 0)].into()));
        }
        Ok(())
    });
}
