//! An hour of the lobby in virtual time: its own actors and routes, with players on WebSockets in memory.

mod alerts;
mod balancer;
#[path = "../../src"]
mod lobby {
    pub mod connection;
    pub mod game;
    #[expect(dead_code, reason = "its random ids would keep a seed from repeating")]
    pub mod protocol;
    pub mod web;
}
mod player;
mod stops;

mod protocol {
    pub use crate::lobby::protocol::{Event, Request, Scores};

    thread_local!(pub static LAST_ID: std::cell::Cell<u64> = const { std::cell::Cell::new(0) });

    pub fn new_id() -> String {
        format!("{:032x}", LAST_ID.replace(LAST_ID.get() + 1))
    }
}

use std::cell::Cell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_runner::Runner;
use starlings_testing::World;
use tokio::time::sleep;

use balancer::Balancer;
use game::{MATCHES, Match, Progress, RESULTS};
use lobby::{connection, game, web};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

const SCRAPE_PERIOD: Duration = Duration::from_secs(30);
const SCRAPES_PER_HALF_HOUR: u32 = 60;

/// Starts a node as `lobby node` does.
async fn start(builder: NodeBuilder) -> Fallible<Node> {
    let matches = Keyed::<Match>::residents().checkpoints::<Progress>().into_child(MATCHES);
    let runner = Runner::new("lobby").without_store();
    let runner = runner.configure(|node| node.cache(web::SESSIONS).cache(RESULTS));
    Ok(runner.tree(Supervisor::one_for_one().child(matches)).start_on(builder).await?)
}

async fn watch_for_half_an_hour(nodes: &[Node]) -> Fallible {
    for _ in 0..SCRAPES_PER_HALF_HOUR {
        sleep(SCRAPE_PERIOD).await;
        for node in nodes {
            alerts::assert_none(node, nodes.len()).await?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "very slow"]
fn an_hour_of_matches_with_a_rolling_restart_raises_no_problem_and_no_alert() {
    // The check that a run repeats would double the time.
    let runs = World::seeds(1).max_time(Duration::from_secs(4000)).allow_nondeterminism();
    runs.run(async |world| {
        protocol::LAST_ID.set(0);
        let mut nodes = world.start(["a", "b", "c"], start).await?;
        let balancer = Balancer::default();
        nodes.iter().for_each(|node| balancer.add(&world, node));

        let finished = Rc::new(Cell::new(0));
        for number in 0..6 {
            world.spawn(player::play(world.clone(), balancer.clone(), number, finished.clone()));
        }
        watch_for_half_an_hour(&nodes).await?;

        let finished_before = finished.take();
        for node in &mut nodes {
            alerts::assert_none(node, 3).await?;
            balancer.remove(node);
            node.shutdown().await;
            assert_eq!(alerts::problems(node), [""; 0]);
            *node = world.restart(node).await?;
            balancer.add(&world, node);
            sleep(Duration::from_secs(7)).await;
        }
        watch_for_half_an_hour(&nodes).await?;

        // Each of three pairs plays a match in about 15 s.
        assert!(finished_before > 300 && finished.get() > 300, "{finished_before}, {finished:?}");
        Ok(())
    });
}
