//! The futures of keyed actors, tables and the files of caches spend tokio's cooperative budget, even if they are ready at once.

use starlings::prelude::*;
use starlings_fixtures::{
    Idle, IdleMethods as _, alone, alone_with_tables, paused, starving, supervise,
};

// promise: node.cooperative
#[tokio::test(start_paused = true)]
async fn a_loop_over_a_future_that_is_ready_at_once_lets_other_tasks_run() {
    let [node, _peer] = paused::pair().await;
    supervise(&node, Keyed::<Idle>::by(|_| ()).into_child("idle")).await;
    let key = node.keyed::<Idle>("idle").via("key");
    key.call(|idle| idle.ping()).await.unwrap();
    let alone = alone_with_tables().await;
    let table = alone.open_table::<u8, u8>("table").await.unwrap();
    table.put(&1, &1).await.unwrap();

    let starving = starving![
        key.pid(),
        key.cast(|idle| idle.poke()),
        node.keyed::<Idle>("").keep("key"),
        alone.open_table::<u8, u8>("table"),
        table.fresh(),
        table.remove(&2),
        alone.tables().ready(),
        alone.tables().transaction(|_| Ok(())),
        alone.tables().whereis_strong("none"),
    ];
    assert_eq!(starving, [""; 0]);
    alone.shutdown().await;
    assert_eq!(starving![alone.shutdown(), table.put(&1, &1),], [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_waits_for_the_save_of_a_cache_lets_other_tasks_run() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    assert_eq!(starving![cache.saved(),], [""; 0]);
    cache.clone().close().await.unwrap();
    assert_eq!(starving![cache.saved(),], [""; 0]);
}
