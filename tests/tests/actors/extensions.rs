//! Tests of extensions: values that services store on a node.

use std::sync::Arc;

use starlings_runtime::internal::services::NodeForServices;

use crate::fixture::node;

/// Goal: an extension's constructor runs without any lock held, so it may request other extensions, even ones in the same
/// shard of the table.
#[tokio::test(start_paused = true)]
async fn making_a_value_may_ask_for_another_and_the_first_one_counts() {
    let a = node("a@h");
    let outer = a.extension(|| *a.extension(|| 1) + 1);
    assert_eq!(*outer, 1);
    assert!(Arc::ptr_eq(&outer, &a.extension(|| 3)));
}
