//! A drain follows work through actors that live for only one step.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, draining};
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

struct Helper;

#[actor]
impl Helper {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn work_and_exit(&self, time: Duration, cx: &mut Cx<Self>) {
        sleep(time).await;
        cx.stop(ExitReason::Normal);
    }
}

struct Manager {
    tally: Arc<Tally>,
    /// How long its handler goes on after it has started a helper.
    overlap: Duration,
}

#[actor]
impl Manager {
    fn init(tally: Arc<Tally>, overlap: Duration) -> Self {
        Self { tally, overlap }
    }

    #[cast]
    async fn delegate(&self, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        if self.tally.hops.fetch_add(1, SeqCst) < 29 {
            let helper = cx.spawn::<Helper>(()).await.unwrap();
            cx.monitor(&helper);
            helper.work_and_exit(ms(20)).unwrap();
            sleep(self.overlap).await;
        }
    }

    #[info]
    async fn on_down(&self, _down: Down, cx: &mut Cx<Self>) {
        self.delegate(cx).await;
    }
}

#[test]
fn a_drain_follows_work_through_short_lived_actors() {
    for overlap in [ms(0), ms(50)] {
        simulate(async |world| {
            let node = draining(&world).await;
            let tally = Arc::<Tally>::default();
            let manager = node.spawn::<Manager>((Arc::clone(&tally), overlap)).await.unwrap();
            manager.delegate().unwrap();

            node.shutdown_within(secs(30)).await;
            assert_eq!(tally.hops.load(SeqCst), 30, "{overlap:?}");
        });
    }
}
