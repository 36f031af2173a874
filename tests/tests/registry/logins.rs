//! The wait of a claim with `newest_wins` for the previous owner.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::seeds;
use tokio::time::{Instant, sleep};

/// Loads the score after its claim, adds a point, and saves the score in `terminate`.
struct Login {
    score: u32,
    saved: Arc<AtomicU32>,
    save_time: Duration,
}

#[actor(spawnable = false)]
impl Login {
    async fn init(saved: Arc<AtomicU32>, save_time: Duration, cx: &mut Cx<Self>) -> Result<Self> {
        cx.node().names().claim("ada", &cx.pid()).newest_wins().await?;
        Ok(Self { score: saved.load(SeqCst) + 1, saved, save_time })
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(self.save_time).await;
        self.saved.store(self.score, SeqCst);
    }
}

#[test]
fn a_login_finds_what_the_previous_one_has_saved_on_any_node() {
    seeds(2).run(async |world| {
        let nodes = world.start(["a", "b"], NodeBuilder::start).await?;
        let saved = Arc::<AtomicU32>::default();
        for (count, index) in (0..).zip([0, 0, 1, 1, 0]) {
            nodes[index].spawn::<Login>((Arc::clone(&saved), Duration::from_millis(300))).await?;
            assert_eq!(saved.load(SeqCst), count);
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    });
}

#[test]
fn the_claim_succeeds_after_a_second_and_a_slow_terminate_continues() {
    seeds(1).run(async |world| {
        let [node] = world.start(["a"], NodeBuilder::start).await?;
        let saved = Arc::<AtomicU32>::default();
        let log_in = || node.spawn::<Login>((Arc::clone(&saved), Duration::from_secs(3)));
        let old = log_in().await?;

        let began = Instant::now();
        let new = log_in().await?;
        assert_eq!(began.elapsed().as_secs(), 1);
        assert_eq!(node.names().whereis("ada").as_ref(), Some(new.any()));

        node.monitor(&old).await;
        assert_eq!(saved.load(SeqCst), 1);
        Ok(())
    });
}
