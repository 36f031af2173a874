//! Calls to a keyed actor wait for a busy connection. With a fixed delay of 50 ms, a lane carries about 5 MB a second.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use starlings::prelude::*;
use starlings_fixtures::supervise;
use starlings_fixtures::world::{fix_delay, mesh, simulate};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// A size for a user lane.
const CALL_BYTES: usize = 48 << 10;

struct Shelf(Vec<u32>);

#[actor(name = "busy.shelf")]
impl Shelf {
    fn init(_load: Bytes) -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn put(&mut self, number: u32, _load: Bytes) {
        self.0.push(number);
    }

    #[call]
    fn store(&mut self, number: u32, _load: Bytes) {
        self.0.push(number);
    }

    #[call]
    fn stored(&self) -> Vec<u32> {
        self.0.clone()
    }
}

fn load(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

#[test]
fn waiting_calls_and_the_casts_behind_them_follow_a_key_whose_node_shuts_down() {
    for casts_len in [0, 1] {
        simulate(async |world| {
            let [a, b, c] = mesh(&world, ["a", "b", "c"], |builder| builder.user_lanes(1)).await;
            let host = || Keyed::<Shelf>::by(|_| load(0)).shards(1).into_child("shelves");
            supervise(&b, host()).await;
            let shelf: Ref<Shelf> = a.keyed("shelves").get("first");
            shelf.pid().await.unwrap();
            supervise(&c, host()).await;
            sleep(3 * SECOND).await;
            fix_delay(&world, SECOND / 20);

            let store =
                |number| shelf.store(number, load(CALL_BYTES)).timeout(30 * SECOND).into_future();
            let mut calls: FuturesUnordered<_> = (0..500).map(store).collect();
            assert!(matches!(calls.next().await, Some(Ok(()))));
            for _ in 0..casts_len {
                shelf.put(1000, load(0)).unwrap();
            }

            let (answers, ()) = tokio::join!(calls.collect::<Vec<_>>(), b.shutdown());
            assert!(answers.iter().all(Result::is_ok));
            let stored = shelf.stored().await.unwrap();
            assert_eq!(stored.iter().filter(|number| **number == 1000).count(), casts_len);
        });
    }
}
