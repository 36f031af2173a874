//! The worker as a keyed actor. The core's tests are built without keyed actors, and never choose that address.

use std::time::Duration;

use starlings::prelude::*;

use crate::worker::Worker;

cfg_select! {
    feature = "keyed" => {
        use crate::addresses::NAME;

        /// A single shard is never rebalanced, so the key moves only when an event moves it.
        pub(crate) fn host(limit: Duration) -> ChildSpec {
            let keyed = Keyed::<Worker>::by(|_| ()).shards(1);
            keyed.start_timeout(limit).shutdown(limit).into_child(NAME)
        }

        pub(crate) fn address(from: &Node) -> Ref<Worker> {
            from.keyed(NAME).get(NAME)
        }

        pub(crate) async fn count_hosts(from: &Node) -> usize {
            from.kind_stats(NAME).await.len()
        }

        pub(crate) async fn evacuate(node: &Node) {
            node.evacuate_keys().await.unwrap();
        }
    }
    _ => {
        const MISSING: &str = "`Address::Key` needs the feature `keyed`";

        pub(crate) fn host(_: Duration) -> ChildSpec {
            panic!("{MISSING}")
        }

        pub(crate) fn address(_: &Node) -> Ref<Worker> {
            panic!("{MISSING}")
        }

        pub(crate) fn count_hosts(_: &Node) -> std::future::Ready<usize> {
            panic!("{MISSING}")
        }

        pub(crate) fn evacuate(_: &Node) -> std::future::Ready<()> {
            panic!("{MISSING}")
        }
    }
}
