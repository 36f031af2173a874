//! The failover of many keyed actors, beside their first start.

use std::time::{Duration, Instant};

use super::{Peer, Variant, pair};
use crate::child::{Result, check};
use crate::subjects::starlings::PATIENCE;
use crate::subjects::starlings::keyed::{declare, kind_on, start_all};
use crate::subjects::starlings::remote::SERVER_2;

/// A standby is slower to replace a node that took its shards less than a second ago. Rebalancing begins much later, so
/// the owner still has all shards.
const SETTLING_TIME: Duration = Duration::from_millis(1100);

/// Measures from the kill of the owner's process until each key has answered from the standby.
pub async fn keyed_failover(variant: Variant, count: u64) -> Result<Duration> {
    let (node, mut owner) = pair().await?;
    let kind = kind_on(&node, &owner.name).await?;
    let start = Instant::now();
    start_all(&kind, count).await?;
    if variant == Variant::Baseline {
        return Ok(start.elapsed());
    }

    let standby = Peer::of(&node, SERVER_2).await?;
    let is_declared = node.on(&standby.name).run(declare, ()).await?;
    check("whether the kind is declared", is_declared, true)?;
    let probe = kind.get("probe");
    probe.count().await?;
    tokio::time::sleep(SETTLING_TIME).await;

    let start = Instant::now();
    owner.server.kill()?;
    // A call that is sent before the kill is noticed fails. Later calls wait for the successor, which counts from the start.
    while probe.count().await != Ok(1) {
        if start.elapsed() > PATIENCE {
            return Err("the actor has not moved".into());
        }
    }
    start_all(&kind, count).await?;
    Ok(start.elapsed())
}
