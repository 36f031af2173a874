//! A stop waits for its casts and exits while their delivery advances, and counts the casts that it gives up.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::actors::Items;
use starlings::nodes::Recovery;
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, plain, start};
use starlings_fixtures::{connect, ms, secs, simulate};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

struct Archive(u32);

#[actor(name = "test.stopping.deliveries.archive")]
impl Archive {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn store(&mut self, _part: String) {
        self.0 += 1;
    }

    #[call]
    fn upload(&self, _file: String) {}

    #[call]
    fn count(&self) -> u32 {
        self.0
    }
}

/// Sends its parts when it stops.
struct Collector {
    archive: Pid<Archive>,
    parts: u32,
    part_bytes: usize,
}

#[actor(name = "test.stopping.deliveries.collector")]
impl Collector {
    fn init(archive: Pid<Archive>, parts: u32, part_bytes: usize) -> Self {
        Self { archive, parts, part_bytes }
    }

    fn terminate(&mut self, _: &ExitReason) {
        for _ in 0..self.parts {
            self.archive.store("x".repeat(self.part_bytes)).unwrap();
        }
    }
}

/// Answers with long replies, and with streams that outlive it.
struct Library;

#[actor(name = "test.stopping.deliveries.library")]
impl Library {
    fn init() -> Self {
        Self
    }

    #[call]
    fn download(&self) -> String {
        "x".repeat(100_000)
    }

    #[call(stream)]
    fn follow(&self, out: Items<String>) {
        tokio::spawn(async move { while out.send("x".repeat(20_000)).await.is_ok() {} });
    }
}

struct Pair {
    stays: Node,
    stops: Node,
    archive: Pid<Archive>,
    collector: Pid<Collector>,
}

/// Starts a node with an archive, and one with a collector. Their connections then carry about 0.6 MiB/s each.
async fn slow_pair(world: &World, recovery: Recovery, parts: u32, part_bytes: usize) -> Pair {
    let startup = async move |builder: NodeBuilder| {
        plain(builder.spawnable::<Collector>().recovery(recovery)).await
    };
    let [stays, stops] = world.start(["a", "b"], startup).await.unwrap();
    let archive = stays.spawn::<Archive>(()).await.unwrap();
    let args = (archive.clone(), parts, part_bytes);
    let collector = stays.on(stops.name()).spawn::<Collector>(args).await.unwrap();
    fix_delay(world, ms(400));
    sleep(secs(3)).await;
    Pair { stays, stops, archive, collector }
}

async fn time_of(stop: impl Future<Output = ()>) -> Duration {
    let began = Instant::now();
    stop.await;
    began.elapsed()
}

fn unconfirmed_casts(node: &Node) -> u64 {
    let problems = node.problems();
    problems
        .iter()
        .filter(|problem| problem.kind == "Unconfirmed")
        .map(|problem| problem.count)
        .sum()
}

// promise: shutdown.deliver
#[test]
fn a_stop_delivers_a_cast_that_takes_longer_than_the_silent_period() {
    for recovery in [Recovery::Off, Recovery::Resume] {
        simulate(async |world| {
            let Pair { stays, stops, archive, collector } =
                slow_pair(&world, recovery, 1, 6 << 20).await;
            let down = stays.monitor(&collector);
            sleep(secs(1)).await;

            let took = time_of(stops.shutdown()).await;
            assert!(secs(8) < took && took < secs(16), "{took:?}");
            assert_eq!(down.await.reason, ExitReason::Shutdown);
            assert_eq!((archive.count().await, unconfirmed_casts(&stops)), (Ok(1), 0));
        });
    }
}

// promise: shutdown.deliver
#[test]
fn a_reset_during_a_stop_loses_no_cast() {
    simulate(async |world| {
        let Pair { stays, stops, archive, collector } =
            slow_pair(&world, Recovery::Resume, 100, 1000).await;
        fix_delay(&world, ms(20));
        let down = stays.monitor(&collector);
        sleep(secs(1)).await;

        let reset = async {
            sleep(ms(10)).await;
            world.reset(&stays, &stops);
        };
        tokio::join!(biased; stops.shutdown(), reset);
        assert_eq!(down.await.reason, ExitReason::Shutdown);
        assert_eq!(archive.count().await, Ok(100));
    });
}

#[test]
fn a_delivery_ends_before_the_deadline_and_counts_what_is_left() {
    simulate(async |world| {
        let Pair { stops, archive, .. } = slow_pair(&world, Recovery::Off, 1, 12 << 20).await;
        let took = time_of(stops.shutdown_within(secs(9))).await;
        assert!(secs(7) <= took && took < secs(9), "{took:?}");
        assert_eq!((archive.count().await, unconfirmed_casts(&stops)), (Ok(0), 1));
    });
}

#[test]
fn a_frozen_peer_delays_a_stop_only_if_it_is_owed_something() {
    for (parts, times) in [(0, secs(0)..secs(3)), (3, secs(3)..secs(8))] {
        simulate(async |world| {
            let Pair { stays, stops, .. } = slow_pair(&world, Recovery::Resume, parts, 1).await;
            world.pause(&stays);
            let took = time_of(stops.shutdown()).await;
            assert!(times.contains(&took), "{took:?}");
            assert_eq!(unconfirmed_casts(&stops), u64::from(parts));
        });
    }
}

/// Sequence: the network drops everything that the stopping node sends, but the peer's heartbeats still arrive for a while.
#[test]
fn a_stop_gives_up_a_peer_that_takes_nothing() {
    simulate(async |world| {
        let Pair { stays, stops, .. } = slow_pair(&world, Recovery::Off, 3, 1).await;
        world.one_way(&stops, &stays);
        let took = time_of(stops.shutdown()).await;
        assert!(secs(4) <= took && took < secs(8), "{took:?}");
        assert_eq!(unconfirmed_casts(&stops), 3);
    });
}

#[test]
fn a_stop_waits_for_the_session_that_its_casts_need() {
    simulate(async |world| {
        let (stays, stops) = (start(&world, "a").await, start(&world, "b").await);
        connect(&stops, &stays).await;
        let archive = stays.spawn::<Archive>(()).await.unwrap();
        stops.spawn::<Collector>((stops.pid::<Archive>(archive.any()), 3, 1)).await.unwrap();
        assert!(stops.disconnect(stays.name()));
        sleep(secs(1)).await;
        assert_eq!(stops.nodes(), []);

        stops.shutdown().await;
        assert_eq!(archive.count().await, Ok(3));
    });
}

// promise: shutdown.deliver
#[test]
fn a_stop_delivers_a_reply_that_is_queued_behind_long_calls() {
    simulate(async |world| {
        let Pair { stays, stops, archive, .. } = slow_pair(&world, Recovery::Resume, 0, 0).await;
        let library = stays.pid::<Library>(stops.spawn::<Library>(()).await.unwrap().any());
        let archive = stops.pid::<Archive>(archive.any());
        let upload = |_| archive.upload("x".repeat(3 << 20)).timeout(secs(120)).send();
        let _uploads = [(); 4].map(upload);

        let reply = library.download().timeout(secs(120)).send();
        sleep(secs(1)).await;
        stops.shutdown().await;
        assert_eq!(reply.await.map(|text| text.len()), Ok(100_000));
    });
}

#[test]
fn a_stop_ends_although_tasks_keep_feeding_streams() {
    simulate(async |world| {
        let Pair { stays, stops, .. } = slow_pair(&world, Recovery::Resume, 0, 0).await;
        fix_delay(&world, ms(40));
        let library = stays.pid::<Library>(stops.spawn::<Library>(()).await.unwrap().any());
        let opening = [(); 60].map(|()| library.follow().timeout(secs(120)).into_future());
        for items in futures_util::future::join_all(opening).await {
            let mut items = items.unwrap();
            world.spawn(async move { while let Some(Ok(_)) = items.next().await {} });
        }

        sleep(secs(2)).await;
        tokio::time::timeout(secs(60), stops.shutdown()).await.expect("the stop should end");
    });
}
