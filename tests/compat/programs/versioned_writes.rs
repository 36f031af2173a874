//! Cache writes with the program's own versions, as in 0.1.7.

use std::time::Duration;

use starlings::CacheError;
use starlings::caches::PutError;
use starlings::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("positions@compat").start().await?;
    let positions = node.open_cache("positions").await?;

    assert!(positions.put_versioned("ada", 8, "harbour")?);
    assert!(!positions.put_versioned_with_ttl("ada", 7, "market", Duration::from_secs(60))?);
    assert_eq!(positions.get::<String>("ada")?.as_deref(), Some("harbour"));

    let too_large = positions.put_versioned("ada", u64::MAX, "moon");
    assert_eq!(too_large, Err(CacheError::Refused(PutError::VersionTooLarge(u64::MAX))));

    positions.put("bob", "inn")?;
    let plain = positions.put_versioned("bob", 1, "market");
    assert_eq!(plain, Err(CacheError::Refused(PutError::Unversioned)));

    let recent = node.open_cache("recent").max_entries(100).await?;
    let limited = recent.put_versioned("ada", 1, "market");
    assert_eq!(limited, Err(CacheError::Refused(PutError::Limited)));

    node.shutdown().await;
    Ok(())
}
