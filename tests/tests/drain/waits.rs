//! A shutdown waits for the work that can finish, and for nothing else.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::Shutdown;
use starlings_fixtures::drain::{Tally, draining};
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

struct Writer(Arc<Tally>);

#[actor]
impl Writer {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[cast]
    async fn work(&self, time: Duration) {
        sleep(time).await;
        self.0.hops.fetch_add(1, SeqCst);
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(ms(300)).await;
        self.0.terminated.fetch_add(1, SeqCst);
    }
}

/// Is linked to the writer, and sends it two slow casts from its `terminate`.
struct Flusher(Pid<Writer>);

#[actor]
impl Flusher {
    async fn init(cx: &mut Cx<Self>) -> Self {
        let writer = cx.node().get::<Writer>("writer").pid().await.unwrap();
        cx.link(&writer);
        Self(writer)
    }

    async fn terminate(&mut self, _: &ExitReason) {
        self.0.work(secs(6)).unwrap();
        self.0.work(secs(6)).unwrap();
        // The writer is in its first handler when this actor exits.
        sleep(ms(10)).await;
    }
}

#[test]
fn a_link_does_not_cut_off_a_slow_handler_within_its_shutdown_time() {
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::<Tally>::default();
        let writer =
            spec::<Writer>(Arc::clone(&tally)).name("writer").shutdown(Shutdown::After(secs(30)));
        let tree = Supervisor::one_for_one().child(writer).child(spec::<Flusher>(()));
        tree.start(&node).await.unwrap();

        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 2);
        assert_eq!(tally.terminated.load(SeqCst), 1);
    });
}
