//! The pause before a lost peer is dialled again.

use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

#[test]
fn a_node_that_stalls_repeatedly_reconnects_quickly_each_time() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        for stall in 0..12 {
            world.pause(&b);
            sleep(secs(7)).await;
            assert!(a.nodes().is_empty());

            world.resume(&b);
            sleep(secs(2)).await;
            assert!(!a.nodes().is_empty() && !b.nodes().is_empty(), "after stall {stall}");
        }
    });
}

#[test]
fn sessions_that_end_at_once_are_opened_ever_more_rarely() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let mut sessions = 0;
        while world.elapsed() < secs(120) {
            if !a.nodes().is_empty() {
                sessions += 1;
                world.reset(&a, &b);
            }
            sleep(ms(50)).await;
        }
        assert!((5..40).contains(&sessions), "{sessions}");
    });
}
