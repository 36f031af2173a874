//! Tests the order of signals that no actor sends: monitors made outside of actors, and the pauses and resumes of
//! backpressure.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{ExitReason, actor};
use tokio::sync::Notify;

use super::{SHUFFLES, poll};
use crate::fixture::eventually;
use crate::puppet::{puppet, two_nodes, watchers};

/// Goal: a monitor made outside of an actor leaves nothing behind when another task drops it, and a stop does not overtake
/// its monitor.
#[tokio::test(start_paused = true)]
async fn a_monitor_made_outside_an_actor_keeps_its_place() {
    for seed in 0..SHUFFLES {
        let nodes = two_nodes();
        let (x, y) = (puppet(&nodes.b).await, puppet(&nodes.b).await);
        let (far_x, far_y) = (nodes.a.bind(x.as_ref()), nodes.a.bind(y.as_ref()));
        nodes.bridge().hold(&nodes.a);
        let monitor = nodes.a.monitor(&far_x);
        tokio::spawn(async move { drop(monitor) }).await.unwrap();
        let mut end = pin!(nodes.a.stop_within(&far_y, ExitReason::Shutdown, Duration::MAX));
        assert!(poll(end.as_mut()).is_pending());
        assert_eq!(nodes.bridge().held(&nodes.a), 4);
        nodes.bridge().shuffle_lanes(&nodes.a, seed);
        nodes.bridge().release(&nodes.a);
        assert_eq!((watchers(&nodes.b, &x), end.await), (0, ExitReason::Shutdown), "seed {seed}");
    }
}

/// Has a mailbox of four messages, and handles them when it is released.
#[derive(Debug)]
struct Small(Arc<Notify>);

#[actor(name = "test.order.small", capacity = 4, spawnable = false, crate = starlings_runtime)]
impl Small {
    fn init(gate: Arc<Notify>) -> Self {
        Self(gate)
    }

    #[cast]
    async fn wait(&mut self) {
        self.0.notified().await;
    }

    #[call]
    fn get(&self) -> u32 {
        42
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_continues_is_not_taken_for_full() {
    for seed in 0..SHUFFLES {
        let (nodes, gate) = (two_nodes(), Arc::<Notify>::default());
        let small = nodes.b.spawn::<Small>(Arc::clone(&gate)).await.unwrap();
        let far = nodes.a.pid::<Small>(small.any());
        // The receiver sends a pause and a resume, and both are held back.
        nodes.bridge().hold(&nodes.b);
        (0..6).for_each(|_| far.wait().unwrap());
        let held = async || {
            gate.notify_one();
            nodes.bridge().held(&nodes.b) == 2
        };
        eventually("it went on", held).await;
        nodes.bridge().shuffle_lanes(&nodes.b, seed);
        nodes.bridge().release(&nodes.b);
        let works = async || {
            gate.notify_one();
            tokio::time::timeout(Duration::from_millis(5), far.get())
                .await
                .is_ok_and(|it| it.is_ok())
        };
        eventually("it takes more", works).await;
    }
}
