//! The actors of a service that is restarted under load.

use std::time::Duration;

use starlings::prelude::*;

/// The cookie of its nodes.
pub const COOKIE: &str = "the cookie of the rolled shop";

/// Serves as a member of the group `clerks`, and under the cluster name `head`.
#[derive(Debug)]
pub struct Clerk(u64);

#[actor(name = "shop.clerk")]
impl Clerk {
    fn init() -> Self {
        Self(0)
    }

    /// Replies with the order from a task, after the delay `takes`.
    #[call]
    fn serve(&mut self, order: u64, takes: Duration, reply: Reply<u64>, cx: &mut Cx<Self>) {
        self.0 += 1;
        cx.task(async move {
            tokio::time::sleep(takes).await;
            reply.send(order);
        });
    }

    /// Takes an order that has no answer.
    #[cast]
    fn note(&mut self) {
        self.0 += 1;
    }

    /// Handles nothing for a while.
    #[cast]
    async fn rest(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    /// How many orders it has begun.
    #[call]
    fn begun(&self) -> u64 {
        self.0
    }
}
