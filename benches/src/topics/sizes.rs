//! Many topics, and many presence entries.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use starlings::prelude::*;
use starlings_pubsub::prelude::*;
use tokio::time::sleep;

use super::start;
use crate::child::Result;
use crate::subjects::resident_bytes;

const COUNT: usize = 100_000;

async fn pair() -> Result<[Node; 2]> {
    let a = start("a@localhost").await?;
    let b = start("b@localhost").await?;
    b.connect(a.name(), a.address().as_deref()).await?;
    Ok([a, b])
}

/// Many topics, each with two waiting subscribers on one node. Later rounds show that the memory is used again.
pub async fn memory() -> Result<()> {
    let [a, b] = pair().await?;
    drop(b.topic::<u8>("unused")?);
    let before = resident_bytes()?;
    for round in 1..=3 {
        let mut all = Vec::new();
        for number in 0..2 * COUNT {
            let mut events = a
                .topic::<u8>(&format!("room:{}", number / 2))?
                .subscribe()?;
            let _ = pin!(events.next()).poll(&mut Context::from_waker(Waker::noop()));
            all.push(events);
        }
        all.last().ok_or("no topics")?.ready().await;
        let each = resident_bytes()?.saturating_sub(before) / COUNT as u64;
        drop(all);
        while b.report(b.name(), "topics").await?.total > 0 {
            sleep(Duration::from_millis(100)).await;
        }
        let left = a.report(a.name(), "topics").await?.total;
        println!(
            "{COUNT} topics, round {round}: {each} bytes each on both nodes together; {left} left"
        );
    }
    Ok(())
}

/// The time until another node lists all entries, and until they have gone again.
pub async fn presence() -> Result<()> {
    let [a, b] = pair().await?;
    let (room, copy) = (a.presence::<u32>("room")?, b.presence::<u32>("room")?);
    copy.ready().await;
    let began = Instant::now();
    let track = |number| room.track(&format!("user:{number}"), &0);
    let _entries = (0..COUNT)
        .map(track)
        .collect::<std::result::Result<Vec<_>, _>>()?;
    until_len(&copy, COUNT).await;
    let (converged, began) = (began.elapsed(), Instant::now());
    a.shutdown().await;
    until_len(&copy, 0).await;
    println!(
        "{COUNT} presence entries: converged in {converged:?}, gone {:?} after a shutdown",
        began.elapsed()
    );
    Ok(())
}

async fn until_len(presence: &Presence<u32>, len: usize) {
    while presence.list().len() != len {
        sleep(Duration::from_millis(50)).await;
    }
}
