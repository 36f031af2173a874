//! A node with the settings of the manual: `shop-node NAME [PEER ADDRESS]..`. It prints its address when it is ready,
//! and shuts down at SIGTERM.

use std::time::Duration;

use starlings::prelude::*;
use starlings_processes::shop::{COOKIE, Clerk};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut stop = signal(SignalKind::terminate())?;
    let args: Vec<_> = std::env::args().skip(1).collect();
    let (name, peers) = args.split_first().ok_or("no name")?;
    let mut builder = Node::builder(name).cookie(COOKIE).listen("127.0.0.1:0").port_mapper(None);
    for [peer, address] in peers.as_chunks().0 {
        builder = builder.keep_connected(peer, address);
    }
    let node = builder.drain_within(Duration::from_secs(5)).start().await?;
    node.ready().await;
    let shop = Supervisor::one_for_one().child(spec::<Clerk>(()).id("clerk").group("clerks"));
    shop.child(spec::<Clerk>(()).id("head").cluster_name("head")).start(&node).await?;
    println!("{}", node.address().ok_or("no address")?);
    stop.recv().await;
    node.shutdown_within(Duration::from_secs(8)).await;
    Ok(())
}
