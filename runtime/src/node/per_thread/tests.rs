use std::sync::Arc;

use crate::testing::node;

#[tokio::test(start_paused = true)]
async fn a_sibling_of_a_local_pid_counts_its_reference_in_the_alias_of_its_thread() {
    let node = node();
    let pid = node.pid_on(node.instance(), 1);
    let alias = node.own_peer_alias();
    let counts = || [node.own_peer(), &alias].map(Arc::strong_count);
    let [shared, own] = counts();

    let siblings = [pid.sibling(1), pid.sibling(2)];
    assert_eq!(counts(), [shared, own + 2]);
    assert_eq!(siblings[0], pid);
    assert!(siblings[1].is_local_to(&node));
}

/// A service's handles refer back to the node, and would keep it alive.
#[tokio::test(start_paused = true)]
async fn the_extensions_of_threads_are_dropped_with_those_of_the_node() {
    let node = node();
    let value = node.thread_extension(|| 1);
    assert!(Arc::ptr_eq(&value, &node.thread_extension(|| 2)));

    node.drop_extensions_and_carrier();
    assert_eq!(Arc::strong_count(&value), 1);
}
