//! Shopping carts as keyed (virtual) actors on three processes. During a rolling restart under load, no call fails and no
//! item is lost.
//!
//! `carts 20` restarts each process 20 times. `carts 20 kill` kills them instead: their items are lost, and their carts
//! restart on other nodes. `carts from PROGRAM` starts with an earlier build of this example, so that the restarts
//! upgrade it. `shop.rs` is the application code; the other files test it.

mod customers;
mod restarts;
mod shop;

use std::path::Path;

use starlings::actors::{CallError, RefError};
use tokio::task::JoinSet;

use restarts::Shop;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let levels = std::env::var("RUST_LOG").unwrap_or_default();
    tracing_subscriber::fmt().with_env_filter(levels).with_writer(std::io::stderr).init();

    let args: Vec<String> = std::env::args().skip(1).collect();
    let own = std::env::current_exe()?;
    match &args[..] {
        [node, name, peers @ ..] if node == "node" => shop::serve(name, peers).await,
        [] => roll(&own, 1, false).await,
        [from, program] if from == "from" => roll(program.as_ref(), 1, false).await,
        [rounds] => roll(&own, rounds.parse()?, false).await,
        [rounds, kill] if kill == "kill" => roll(&own, rounds.parse()?, true).await,
        _ => Err("usage: carts [ROUNDS [kill] | from PROGRAM]".into()),
    }
}

async fn roll(first_program: &Path, rounds: u32, kills: bool) -> Outcome {
    let client = shop::builder("client@localhost").start().await?;
    let (mut shop, mut calls) = (Shop::open(&client, first_program).await?, JoinSet::new());
    tokio::select! {
        restarted = rolling_restart(&mut shop, rounds, kills) => restarted?,
        never = customers::buy(&client, &mut calls) => match never {},
    }
    let answers = calls.join_all().await;
    let failed: Vec<_> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
    let longest = answers.iter().flatten().map(|(_, time)| *time).max().unwrap_or_default();
    println!("{} calls, {} failed; the longest took {longest:.2?}", answers.len(), failed.len());
    // A call that is in flight when its node is killed may or may not have been handled.
    let is_cut = |error: &RefError| matches!(error, RefError::Call(CallError::NoConnection(_)));
    if let Some(error) = failed.into_iter().find(|error| !(kills && is_cut(error))) {
        return Err(error.clone().into());
    }

    let mut bought: Vec<_> = answers.into_iter().flatten().map(|(item, _)| item).collect();
    bought.sort_unstable();
    let items = customers::all_carts(&client).await?;
    println!("{} items were bought, {} are in the carts", bought.len(), items.len());
    if kills || items == bought { Ok(()) } else { Err("items were lost or duplicated".into()) }
}

async fn rolling_restart(shop: &mut Shop, rounds: u32, kills: bool) -> Outcome {
    for round in 1..=rounds {
        for _ in 0..3 {
            if kills {
                println!("killed a node: all carts replied after {:.2?}", shop.kill().await?);
            } else {
                shop.restart().await?;
            }
        }
        let shards = shop.rebalance(round < rounds).await?;
        println!("round {round}: the nodes have {shards:?} shards");
    }
    Ok(())
}
