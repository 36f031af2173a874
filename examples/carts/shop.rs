//! A node of the shop, which runs its share of the carts.

use std::time::Duration;

use starlings::prelude::*;
use starlings::{HandOnError, HandedOn, NodeBuilder};
use tokio::io::{AsyncReadExt as _, stdin};

use crate::Outcome;

/// The items of one customer.
#[derive(Debug)]
pub(crate) struct Cart(Vec<u64>);

#[actor(name = "example.cart")]
impl Cart {
    fn init(_customer: String, cx: &mut Cx<Self>) -> Result<Self, HandOnError> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    fn add(&mut self, item: u64) {
        self.0.push(item);
    }

    #[call]
    fn items(&self) -> Vec<u64> {
        self.0.clone()
    }

    /// Merges the state of a second cart that the customer had on the other side of a partition.
    #[info]
    fn merge(&mut self, other: HandedOn) -> Result<(), HandOnError> {
        self.0.extend(other.read::<Vec<u64>>()?);
        Ok(())
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        // Hand the items off to the cart's successor. The error can be ignored: state that is too large is logged.
        let _ = cx.hand_on(&self.0);
    }
}

pub(crate) fn builder(name: &str) -> NodeBuilder {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    builder.port_mapper(None)
}

/// Connects to `peers`, prints this node's address, and serves until stdin closes.
pub(crate) async fn serve(name: &str, peers: &[String]) -> Outcome {
    let mut builder = builder(name);
    for [peer, address] in peers.as_chunks().0 {
        builder = builder.keep_connected(peer, address);
    }
    let node = builder.start().await?;
    let carts = Keyed::<Cart>::by(|customer| customer).into_child("carts");
    Supervisor::one_for_one().child(carts).start(&node).await?;

    println!("{}", node.address().ok_or("the node is not listening")?);
    stdin().read_to_end(&mut Vec::new()).await?;
    node.shutdown_within(Duration::from_secs(28)).await;
    Ok(())
}
