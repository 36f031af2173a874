//! Stored values with the names of their fields, beside positional values.

use std::time::Duration;

use starlings::prelude::*;

use super::order::Order;
use super::timing::mean_time;
use super::{CLIENT, Variant};
use crate::child::{Result, check};

const KEY: &str = "order";

pub async fn cache_put_named(variant: Variant, lines: u64) -> Result<Duration> {
    let cache = node(variant).await?.open_cache("orders").await?;
    let order = Order::with_lines(lines);
    mean_time(|_| async { Ok(cache.put(KEY, &order)?) }).await
}

pub async fn cache_get_named(variant: Variant, lines: u64) -> Result<Duration> {
    let cache = node(variant).await?.open_cache("orders").await?;
    cache.put(KEY, &Order::with_lines(lines))?;
    mean_time(|_| async { check_lines(cache.get(KEY)?, lines) }).await
}

pub async fn table_put_named(variant: Variant, lines: u64) -> Result<Duration> {
    let (table, order) = (table(variant).await?, Order::with_lines(lines));
    mean_time(|_| async { Ok(table.put(&0, &order).await.map(drop)?) }).await
}

pub async fn table_get_named(variant: Variant, lines: u64) -> Result<Duration> {
    let table = table(variant).await?;
    table.put(&0, &Order::with_lines(lines)).await?;
    mean_time(|_| async { check_lines(table.get(&0)?, lines) }).await
}

async fn node(variant: Variant) -> Result<Node> {
    let builder = Node::builder(CLIENT).tables(TablesConfig::alone().in_memory());
    let builder = match variant {
        Variant::Feature => builder,
        Variant::Baseline => builder.positional_values(),
    };
    Ok(builder.start().await?)
}

async fn table(variant: Variant) -> Result<Table<u64, Order>> {
    Ok(node(variant).await?.open_table("orders").await?)
}

fn check_lines(order: Option<Order>, lines: u64) -> Result<()> {
    let order = order.ok_or("the order is missing")?;
    check("the lines", order.lines.len() as u64, lines)
}
