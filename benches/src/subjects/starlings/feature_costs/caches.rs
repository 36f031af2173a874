//! Versioned fields of a map, and the opening of a cache that another node has filled.

use std::time::{Duration, Instant};

use starlings::prelude::*;

use super::timing::mean_time;
use super::{Variant, pair};
use crate::child::{Result, check};
use crate::subjects::starlings::cache::{CACHE, Filler, FillerMethods as _};
use crate::subjects::starlings::{PATIENCE, node};

/// Overwrites the fields of a full map in turn.
pub async fn map_put_versioned(variant: Variant, count: u64) -> Result<Duration> {
    let map = node().await?.open_cache(CACHE).await?.map::<u64>("scores");
    let fields: Vec<_> = (0..count).map(|number| format!("user-{number}")).collect();
    let put = |number: u64| {
        let field = &fields[(number % count) as usize];
        match variant {
            Variant::Feature => {
                let is_written = map.put_versioned(field, number + 1, &number)?;
                check("whether the field was written", is_written, true)
            }
            Variant::Baseline => Ok(map.put(field, &number)?),
        }
    };

    (0..count).try_for_each(put)?;
    mean_time(|number| std::future::ready(put(count + number))).await
}

pub async fn open_cache(variant: Variant, entries: u64) -> Result<Duration> {
    let (node, peer) = pair().await?;
    let filler = node.on(&peer.name).spawn::<Filler>(()).await?;
    filler.fill(entries).timeout(PATIENCE).await?;

    let start = Instant::now();
    let cache = match variant {
        Variant::Feature => node.open_cache(CACHE).await?,
        Variant::Baseline => node.open_cache(CACHE).without_waiting().await?,
    };
    let time = start.elapsed();

    if variant == Variant::Feature {
        check("the entries", cache.len() as u64, entries)?;
    }
    Ok(time)
}
