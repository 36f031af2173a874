//! The auction house in a simulated cluster, where time is virtual and a seed decides the order of events.

mod accounts;
mod bidding;
mod faults;
mod feeds;
mod schemas;

use std::error::Error;
use std::time::Duration;

use auction::error;
use auction::house::House;
use auction::lot::Bid;
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_testing::World;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const MINUTE: Duration = Duration::from_secs(60);

async fn start_node(builder: NodeBuilder) -> Outcome<Node> {
    let voters = TablesConfig::voters(["a@test", "b@test", "c@test"]).stored_in("tables");
    Ok(House::runner().start_on(builder.tables(voters)).await?)
}

/// Starts the three nodes, or restarts them with their disks.
async fn start(world: &World) -> Outcome<[House; 3]> {
    let [a, b, c] = world.start(["a", "b", "c"], start_node).await?;
    Ok([House::new(&a).await?, House::new(&b).await?, House::new(&c).await?])
}

/// Starts the nodes with the accounts `ada` and `bob`, and the auction `vase`.
async fn start_with_vase(world: &World, time: Duration) -> Outcome<[House; 3]> {
    let houses = start(world).await?;
    for name in ["ada", "bob"] {
        sign_up(&houses[0], name, &name.repeat(16)).await?;
    }
    houses[0].auction("vase")?.open("a vase".into(), time).await??;
    Ok(houses)
}

async fn sign_up(house: &House, name: &str, token: &str) -> Result<(), error::Error> {
    house.accounts.sign_up(name.into(), format!("{name}@example.org"), token).await
}

fn bid(bidder: &str, amount: u32) -> Bid {
    Bid { bidder: bidder.into(), amount }
}
