//! The node's replica of a cache, and the changes that the node makes to it.
//!
//! | Key | Value |
//! |---|---|
//! | `number N` | N; if N is even, the next change removes it |
//! | `page I` | the last number whose remainder is I, with padding |
//! | `session N` | N; it is created if absent and renewed, and if N is even, the next change removes it |
//! | `default` | the number of an `open`, created if absent before the replica has caught up, and renewed by each change |
//! | `count` | a counter of all changes |
//! | `highest` | the highest number, which is also its version |
//! | `first` | the number of the first `open`; later ones write lower versions |

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings_processes::trio::Failure;

pub(crate) const NAME: &str = "numbers";

/// The pages are so large together that a new replica needs several batches for its first copy.
const PAGES: u64 = 32;
const PAGE_BYTES: usize = 16 << 10;

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
struct Page {
    number: u64,
    padding: String,
}

pub(crate) async fn open(node: &Node, number: u64) -> Result<(), Failure> {
    let cache = node.open_cache(NAME).without_waiting().await?;

    // The replica is still empty, so it accepts a low version, which the other replicas must then rank below theirs.
    if cache.put_versioned("first", u64::from(u32::MAX) - number, &number)? {
        println!("claimed {number}");
    }

    cache.put_if_absent_with_ttl("default", &number, HOUR)?;
    cache.set_ttl("default", HOUR)?;

    cache.ready().await;
    println!("opened {number}");
    Ok(())
}

/// Ends at the first error, as when the node shuts down.
pub(crate) async fn write(cache: Cache, first: u64) {
    for number in first.. {
        if let Err(error) = change(&cache, number).await {
            eprintln!("could not write {number}: {error}");
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn change(cache: &Cache, number: u64) -> Result<(), Failure> {
    println!("attempted {number}");
    cache.increment("count", 1)?;
    cache.put(&format!("number {number}"), &number)?;
    cache.put_if_absent_with_ttl(&format!("session {number}"), &number, HOUR)?;
    cache.set_ttl(&format!("session {number}"), HOUR)?;
    cache.set_ttl("default", HOUR)?;
    if number % 2 == 1 {
        cache.try_remove(&format!("number {}", number - 1))?;
        cache.try_remove(&format!("session {}", number - 1))?;
    }

    let page = Page { number, padding: "x".repeat(PAGE_BYTES) };
    cache.put(&format!("page {}", number % PAGES), &page)?;
    if cache.put_versioned("highest", number, &number)? {
        println!("versioned {number}");
    }

    cache.confirm(Confirm::Connected, Duration::from_secs(60)).await?;
    println!("confirmed {number}");
    Ok(())
}

pub(crate) fn dump(cache: &Cache, request: u64) -> Result<(), Failure> {
    for entry in cache.iter() {
        let word = str::from_utf8(entry.key())?.split(' ').next().unwrap_or_default();
        let value = match word {
            "count" => entry.read::<i64>()?.try_into()?,
            "page" => entry.read::<Page>()?.number,
            _ => entry.read::<u64>()?,
        };
        println!("{word} {value}");
    }
    println!("dumped {request}");
    Ok(())
}
