//! The drain of a node that was built without `drain_within`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Counts the lines that it has written, each of which takes 100 ms.
struct AuditLog(Arc<AtomicU32>);

#[actor(spawnable = false)]
impl AuditLog {
    fn init(written: Arc<AtomicU32>) -> Self {
        Self(written)
    }

    #[cast]
    async fn write(&self) {
        sleep(Duration::from_millis(100)).await;
        self.0.fetch_add(1, SeqCst);
    }

    #[cast]
    async fn shut_down_after(&self, delay: Duration, cx: &mut Cx<Self>) {
        sleep(delay).await;
        cx.node().shutdown_within(secs(60)).await;
    }
}

async fn log_with_backlog(node: &Node, lines: u32) -> Result<Arc<AtomicU32>> {
    let written = Arc::default();
    let log = node.spawn::<AuditLog>(Arc::clone(&written)).await?;
    for _ in 0..lines {
        log.write()?;
    }
    Ok(written)
}

#[test]
fn queued_casts_get_two_thirds_of_the_deadline_less_the_time_for_terminate_or_five_seconds() {
    for (deadline, lines) in [(Some(30), 200), (Some(9), 40), (None, 50)] {
        World::seeds(1).run(async |world| {
            let [node] = world.start(["a"], NodeBuilder::start).await?;
            let written = log_with_backlog(&node, 1000).await?;
            match deadline {
                Some(deadline) => node.shutdown_within(secs(deadline)).await,
                None => node.shutdown().await,
            }
            assert!(written.load(SeqCst).abs_diff(lines) <= 4, "{deadline:?}: {written:?}");
            Ok(())
        });
    }
}

#[test]
fn an_idle_node_stops_at_once() {
    World::seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], NodeBuilder::start).await?;
        for (node, millis_max) in [(a, 500), (b, 50)] {
            log_with_backlog(&node, 0).await?;
            let began = Instant::now();
            node.shutdown_within(secs(30)).await;
            assert!(began.elapsed().as_millis() < millis_max, "{:?}", began.elapsed());
            sleep(secs(1)).await;
        }
        Ok(())
    });
}

/// The first handler begins the shutdown, and the second joins it when the drain already waits for that handler.
#[test]
fn handlers_that_await_the_shutdown_are_no_work() {
    World::seeds(1).run(async |world| {
        let [node] = world.start(["a"], NodeBuilder::start).await?;
        let written = log_with_backlog(&node, 10).await?;
        for delay in [Duration::ZERO, Duration::from_millis(500)] {
            node.spawn::<AuditLog>(Arc::default()).await?.shut_down_after(delay)?;
        }

        let began = Instant::now();
        starlings::until(secs(60), async || node.is_closing()).await?;
        assert!(began.elapsed() < secs(2), "{:?}", began.elapsed());
        assert_eq!(written.load(SeqCst), 10);
        node.shutdown().await;
        Ok(())
    });
}
