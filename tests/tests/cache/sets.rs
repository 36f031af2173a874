//! Sets whose element type changes.

use serde::{Deserialize, Serialize};
use starlings::CacheError;
use starlings::prelude::*;
use starlings_fixtures::alone;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Role {
    Guest,
    Member,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Role")]
enum Inserted {
    Guest,
    Admin,
    Member,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Role")]
enum Appended {
    Guest,
    Member,
    Admin,
}

// promise: cache.type
#[tokio::test(start_paused = true)]
async fn an_element_is_not_read_as_another_variant() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    cache.set("roles").insert(&Role::Member).unwrap();
    let inserted = cache.set("roles");
    assert!(matches!(inserted.elements(), Err(CacheError::BadValue(_))));
    assert!(matches!(inserted.contains(&Inserted::Admin), Err(CacheError::BadValue(_))));
    let appended = cache.set("roles");
    assert_eq!(appended.elements(), Ok(vec![Appended::Member]));
    assert_eq!(appended.contains(&Appended::Member), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn an_element_of_an_earlier_release_is_the_same_element() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    cache.put_bytes(b"roles\0\x01", &[], None).unwrap();
    let roles = cache.set("roles");
    assert_eq!(roles.elements(), Ok(vec![Role::Member]));
    assert_eq!(roles.contains(&Role::Member), Ok(true));
    assert_eq!((roles.insert(&Role::Member), cache.len()), (Ok(false), 1));
    assert_eq!(cache.get_bytes(b"roles\0\x01").as_deref(), Some(&[][..]));
}
