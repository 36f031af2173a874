//! Values that services keep with a node.

use std::sync::Arc;

use crate::fixture::node;

/// Goal: what makes a value runs under no lock: it may ask for others, whichever shard of a table they share.
#[tokio::test]
async fn making_a_value_may_ask_for_another_and_the_first_one_counts() {
    let a = node("a@h");
    let outer = a.extension(|| *a.extension(|| 1) + 1);
    assert_eq!(*outer, 1);
    assert!(Arc::ptr_eq(&outer, &a.extension(|| 3)));
}
