//! How often the callers of `confirm` are woken.

use std::pin::pin;

use starlings::CacheError;
use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings_fixtures::world::{mesh, simulate, spawn_all};
use starlings_fixtures::{ms, secs};
use tokio::time::sleep;

/// Sequence: some callers wait for a frozen node, while the other node acknowledges write after write.
#[test]
fn a_waiting_confirm_is_woken_only_when_it_can_finish() {
    simulate(async |world| {
        let [a, _b, c] = mesh(&world, ["a", "b", "c"], |builder| builder.cache("c")).await;
        let cache = a.cache("c").unwrap();
        cache.confirm(Confirm::Nodes(3), secs(5)).await.unwrap();
        world.pause(&c);
        cache.put("first", &0).unwrap();

        let kinds = [Confirm::Connected, Confirm::Nodes(3), Confirm::Nodes(4)];
        let waits = kinds.map(|by| (by, cache.clone())).map(async |(by, cache)| {
            let mut confirm = pin!(cache.confirm(by, secs(4)));
            let mut poll_count = 0;
            let counted = std::future::poll_fn(|context| {
                poll_count += 1;
                confirm.as_mut().poll(context)
            });
            let outcome = counted.await;
            assert!(poll_count <= 4, "{by:?} was polled {poll_count} times");
            outcome
        });
        let outcomes = spawn_all(&world, waits);

        for number in 0..50 {
            cache.put("later", &number).unwrap();
            cache.confirm(Confirm::Nodes(2), secs(1)).await.unwrap();
            sleep(ms(2)).await;
        }
        world.resume(&c);
        let unconfirmed = Err(CacheError::Unconfirmed { has: 3, needs: 4 });
        assert_eq!(outcomes.await, [Ok(()), Ok(()), unconfirmed]);
    });
}
