//! A link between two actors does not cut their node's shutdown short.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::prelude::*;
use starlings::supervision::Shutdown;
use starlings_fixtures::drain::{Tally, draining};
use starlings_fixtures::world::start;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::{sleep, timeout};

struct Partner {
    tally: Arc<Tally>,
    is_slow: bool,
}

#[actor]
impl Partner {
    fn init(tally: Arc<Tally>, other: Option<Pid<Self>>, cx: &mut Cx<Self>) -> Self {
        if let Some(other) = &other {
            cx.link(other);
        }
        Self { tally, is_slow: other.is_some() }
    }

    #[cast]
    async fn hang(&self) {
        std::future::pending::<()>().await;
    }

    async fn terminate(&mut self, _: &ExitReason) {
        if self.is_slow {
            sleep(ms(100)).await;
        }
        self.tally.terminated.fetch_add(1, SeqCst);
    }
}

#[test]
fn actors_that_are_linked_to_a_quicker_one_finish_their_terminate() {
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::<Tally>::default();
        let quick = node.spawn::<Partner>((Arc::clone(&tally), None)).await.unwrap();
        node.spawn::<Partner>((Arc::clone(&tally), Some(quick.clone()))).await.unwrap();
        supervise(&node, spec::<Partner>((Arc::clone(&tally), Some(quick)))).await;

        node.shutdown().await;
        assert_eq!(tally.terminated.load(SeqCst), 3);
    });
}

#[test]
fn a_link_ends_the_stuck_handlers_of_actors_that_have_no_shutdown_time() {
    simulate(async |world| {
        let node = start(&world, "a").await;
        let quick = node.spawn::<Partner>((Arc::default(), None)).await.unwrap();

        let names = ["first", "second", "third"];
        let mut tree = Supervisor::one_for_one();
        for name in names {
            let child = spec::<Partner>((Arc::default(), Some(quick.clone())));
            tree = tree.child(child.id(name).name(name).shutdown(Shutdown::Infinity));
        }
        tree.start(&node).await.unwrap();
        for name in names {
            node.get::<Partner>(name).hang().unwrap();
        }
        sleep(ms(10)).await;

        // The drain takes 5 s, and so does the stop of the linked actor.
        timeout(secs(11), node.shutdown()).await.unwrap();
    });
}
