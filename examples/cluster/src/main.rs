//! Three nodes in three processes. One of them is killed, and the others take over its work without losing data.

mod failover;
mod process;
mod story;
mod worker;

use starlings::prelude::*;
use story::Story;
use worker::Worker;

type Error = Box<dyn std::error::Error>;

/// The time limit for each wait in this example.
const SOON: std::time::Duration = std::time::Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let name = std::env::args().nth(1);
    let builder = Node::builder(name.as_deref().unwrap_or("one@localhost"));
    let builder = builder.listen("127.0.0.1:0").cookie("example cookie");
    let node = builder.spawnable::<Worker>().start().await?;
    if name.is_some() {
        // This is one of the two child processes. It prints its address, and the first process controls it remotely.
        println!("{}", node.address().ok_or("no address")?);
        return std::future::pending().await;
    }
    let mut story = Story::begin(&node).await?;
    story.find_each_other().await?;
    story.share_a_cache().await?;
    let service = story.supervise_a_service().await?;
    story.kill_the_third_node().await?;
    story.see_what_is_left(&service).await?;
    node.shutdown().await;
    Ok(())
}
