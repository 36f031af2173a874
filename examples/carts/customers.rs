//! The load: 1,000 calls a second, to the carts of 500 customers.

use std::convert::Infallible;
use std::time::Duration;

use starlings::prelude::*;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval};

use crate::shop::Cart;

const CUSTOMERS: u64 = 500;

/// An item that was added to a cart, and the latency of that call.
pub(crate) type Bought = Result<(u64, Duration), RefError>;

/// Keeps adding items to carts, without waiting for the replies.
pub(crate) async fn buy(client: &Node, calls: &mut JoinSet<Bought>) -> Infallible {
    let (carts, mut ticks) = (client.keyed::<Cart>("carts"), interval(Duration::from_millis(1)));
    loop {
        ticks.tick().await;
        let (item, began) = (calls.len() as u64, Instant::now());
        let cart = carts.get(format!("customer{}", item % CUSTOMERS));
        calls.spawn(async move {
            cart.add(item).await?;
            Ok((item, began.elapsed()))
        });
    }
}

/// Returns the items of all carts, sorted.
pub(crate) async fn all_carts(client: &Node) -> Result<Vec<u64>, RefError> {
    let (carts, mut calls) = (client.keyed::<Cart>("carts"), JoinSet::new());
    for customer in 0..CUSTOMERS {
        let cart = carts.get(format!("customer{customer}"));
        calls.spawn(async move { cart.items().await });
    }
    let mut items = calls.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    items.sort_unstable();
    Ok(items)
}
