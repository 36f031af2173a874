//! Messages to another node: between builds that differ, and behind changes of a group.

use std::time::{Duration, Instant};

use starlings::prelude::*;

use super::order::Order;
use super::timing::mean_time;
use super::{Variant, pair, workers};
use crate::child::{Result, check};
use crate::subjects::starlings::PATIENCE;
use crate::subjects::starlings::registry::{GROUP, Worker, WorkerMethods as _};

pub struct Till;

#[actor(name = "benches.till")]
impl Till {
    fn init() -> Self {
        Self
    }
    #[call]
    fn sell(&self, order: Order) -> usize {
        order.lines.len()
    }
}

/// `Till` as a later build defines it. Only the caller knows this type, so its calls are exchanged by name.
struct LaterTill;

#[actor(name = "benches.till")]
impl LaterTill {
    fn init() -> Self {
        Self
    }
    #[call]
    fn sell(&self, order: Order, _buyer: Option<String>) -> usize {
        order.lines.len()
    }
}

pub async fn call_by_name(variant: Variant, lines: u64) -> Result<Duration> {
    let (node, peer) = pair().await?;
    let till = node.on(&peer.name).spawn::<Till>(()).await?;
    let later_till = node.pid::<LaterTill>(till.any());
    let order = Order::with_lines(lines);
    mean_time(|_| async {
        let sold = match variant {
            Variant::Feature => later_till.sell(order.clone(), None).await?,
            Variant::Baseline => till.sell(order.clone()).await?,
        };
        check("the lines", sold as u64, lines)
    })
    .await
}

/// The baseline makes the same joins after its casts have been handled, so that no cast waits for a join.
pub async fn join_then_cast(variant: Variant, count: u64) -> Result<Duration> {
    let (node, peer) = pair().await?;
    let receiver = node.on(&peer.name).spawn::<Worker>(()).await?;
    let (members, groups) = (workers(&node, count).await?, node.groups());
    receiver.has_been_hit().await?;

    let start = Instant::now();
    for member in &members {
        if variant == Variant::Feature {
            groups.join(GROUP, member)?;
        }
        receiver.hit()?;
    }
    receiver.has_been_hit().timeout(PATIENCE).await?;
    if variant == Variant::Baseline {
        for member in &members {
            groups.join(GROUP, member)?;
        }
    }
    Ok(start.elapsed())
}
