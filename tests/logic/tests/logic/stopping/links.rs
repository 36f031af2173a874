//! A link between two actors does not cut their node's shutdown short.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::prelude::*;
use starlings_fixtures::{ms, simulate, supervise};
use tokio::time::sleep;

use super::{Tally, draining};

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
