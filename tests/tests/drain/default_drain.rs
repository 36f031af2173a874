//! The drain of a node that was built without `drain_within`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs, seeds};
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::{Instant, sleep};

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

    #[cast]
    fn shut_down_in_continuation(&self, cx: &mut Cx<Self>) {
        let node = cx.node().clone();
        cx.then(async move { node.shutdown_within(secs(60)).await }, |_, (), _| Ok(()));
    }
}

async fn log_with_backlog(node: &Node, lines: u32) -> Fallible<Arc<AtomicU32>> {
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
        seeds(1).run(async |world| {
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
    seeds(1).run(async |world| {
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
    seeds(1).run(async |world| {
        let [node] = world.start(["a"], NodeBuilder::start).await?;
        let written = log_with_backlog(&node, 10).await?;
        for delay in [Duration::ZERO, Duration::from_millis(500)] {
            node.spawn::<AuditLog>(Arc::default()).await?.shut_down_after(delay)?;
        }

        node.spawn::<AuditLog>(Arc::default()).await?.shut_down_in_continuation()?;

        let began = Instant::now();
        starlings::until(secs(60), async || node.is_closing()).await?;
        assert!(began.elapsed() < secs(2), "{:?}", began.elapsed());
        assert_eq!(written.load(SeqCst), 10);
        node.shutdown().await;
        Ok(())
    });
}

/// Counts its calls of `terminate`.
struct Encoder(Arc<AtomicU32>);

#[actor(spawnable = false)]
impl Encoder {
    fn init(terminated: Arc<AtomicU32>) -> Self {
        Self(terminated)
    }

    #[cast]
    async fn encode(&self, time: Duration) {
        sleep(time).await;
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(Duration::from_millis(100)).await;
        self.0.fetch_add(1, SeqCst);
    }
}

#[test]
fn slow_handlers_keep_no_actor_from_its_terminate() {
    for (deadline, time, backlog) in [(10, 2, 100), (30, 3, 100), (6, 4, 1)] {
        seeds(1).run(async |world| {
            let [node] = world.start(["a"], NodeBuilder::start).await?;
            let terminated = Arc::<AtomicU32>::default();
            let names = ["a", "b", "c", "d", "e", "f"];
            let encoder = |name| spec::<Encoder>(Arc::clone(&terminated)).id(name).name(name);
            let tree = names
                .map(encoder)
                .into_iter()
                .fold(Supervisor::one_for_one(), |tree, spec| tree.child(spec));
            tree.start(&node).await?;
            for name in names {
                for _ in 0..backlog {
                    node.named::<Encoder>(name).unwrap().encode(secs(time))?;
                }
            }

            sleep(Duration::from_millis(100)).await;
            node.shutdown_within(secs(deadline)).await;
            assert_eq!(terminated.load(SeqCst), 6, "within {deadline} s");
            Ok(())
        });
    }
}

/// Calls the archive when it stops.
struct Session(Ref<Archive>);

#[actor(spawnable = false)]
impl Session {
    fn init(archive: Ref<Archive>) -> Self {
        Self(archive)
    }

    async fn terminate(&mut self, _: &ExitReason) {
        let _ = self.0.store().await;
    }
}

struct Archive(Arc<AtomicU32>);

#[actor(name = "archive", spawnable = false)]
impl Archive {
    fn init(stored: Arc<AtomicU32>) -> Self {
        Self(stored)
    }

    #[cast]
    async fn compact(&self) {
        sleep(secs(22)).await;
    }

    #[call]
    fn store(&self) {
        self.0.fetch_add(1, SeqCst);
    }
}

#[test]
fn a_slow_actor_without_a_backlog_still_serves_the_terminate_of_a_later_child() {
    seeds(1).run(async |world| {
        let [node] = world.start(["a"], NodeBuilder::start).await?;
        let stored = Arc::<AtomicU32>::default();
        let (spec_of_archive, archive) =
            spec::<Archive>(Arc::clone(&stored)).with_ref::<Archive>(&node);
        let tree = Supervisor::one_for_one().child(spec::<Encoder>(Arc::default()));
        tree.child(spec_of_archive).child(spec::<Session>(archive.clone())).start(&node).await?;

        archive.compact()?;
        node.shutdown_within(secs(30)).await;
        assert_eq!(stored.load(SeqCst), 1);
        Ok(())
    });
}
