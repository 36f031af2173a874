//! Every finished handler is progress: it counts towards `rate`, and only an actor without progress is `busy`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::inspection::{Cell, Query};
use starlings::interop::{self, ractor};
use starlings::prelude::*;
use starlings_fixtures::{ms, secs, supervise};
use tokio::time::sleep;

use super::{on_one_clock, with_tables_on_one_clock};
use crate::diagnosed::{Row, rows};

/// How long each handler takes, which makes the rate 100.
const HANDLER_TIME: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy)]
enum Source {
    Stream,
    Timer,
    Closures,
}

#[derive(Debug)]
struct Line;

struct Reader {
    lines_left: u32,
}

#[actor(name = "progress.reader", spawnable = false)]
impl Reader {
    fn init(source: Source, lines_left: u32, cx: &mut Cx<Self>) -> Self {
        match source {
            Source::Stream => _ = cx.stream(futures_util::stream::repeat_with(|| Line)),
            Source::Timer => _ = cx.send_every(ms(1), || Line),
            Source::Closures => poll_again(cx),
        }
        Self { lines_left }
    }

    #[info]
    async fn read(&mut self, _line: Line) {
        if self.lines_left == 0 {
            std::future::pending::<()>().await;
        }
        self.lines_left -= 1;
        sleep(HANDLER_TIME).await;
    }
}

fn poll_again(cx: &mut Cx<Reader>) {
    cx.then(sleep(HANDLER_TIME), |_, (), cx| {
        poll_again(cx);
        Ok(())
    });
}

struct Poller;

#[interop::hosted(Poller, name = "progress.poller")]
enum PollerMsg {
    /// Casts this many `Poll`s to itself, and then `Hang`.
    Begin(u32),
    Poll,
    Hang,
    Ping,
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl ractor::Actor for Poller {
    type Msg = PollerMsg;
    type State = ();
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ractor::ActorRef<PollerMsg>,
        (): (),
    ) -> Result<(), ractor::ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        myself: ractor::ActorRef<PollerMsg>,
        message: PollerMsg,
        (): &mut (),
    ) -> Result<(), ractor::ActorProcessingErr> {
        match message {
            PollerMsg::Begin(count) => {
                for _ in 0..count {
                    myself.cast(PollerMsg::Poll)?;
                }
                myself.cast(PollerMsg::Hang)?;
            }
            PollerMsg::Poll => sleep(HANDLER_TIME).await,
            PollerMsg::Hang => std::future::pending().await,
            PollerMsg::Ping => {}
        }
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Account(u64);

#[actor(name = "progress.account", durable = Strict)]
impl Account {
    #[call]
    fn book(&mut self) {
        self.0 += 1;
    }
}

/// Returns the row of the only actor or type with this name, for the next two seconds.
async fn observe(node: &Node, report: &str, type_name: &str) -> Row {
    let query = Query::new(report).filter(type_name);
    sleep(secs(1)).await;
    rows(node, query.clone()).await;
    sleep(secs(2)).await;
    rows(node, query).await.remove(0)
}

/// The report `types` is behind the metric of the alert `StarlingsActorStuck`.
async fn assert_progresses(node: &Node, type_name: &str) {
    for report in ["actors", "types"] {
        let row = observe(node, report, type_name).await;
        assert!((Cell::Count(80)..=Cell::Count(101)).contains(&row["rate"]), "{row:?}");
        assert_eq!(row["busy"], Cell::Empty, "{row:?}");
    }
}

async fn assert_hangs(node: &Node, type_name: &str) {
    for report in ["actors", "types"] {
        let row = observe(node, report, type_name).await;
        assert_eq!(row["rate"], Cell::Count(0), "{row:?}");
        assert!(row["busy"] >= secs(2).into(), "{row:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_handlers_of_events_are_progress_but_no_handled_messages() {
    for source in [Source::Stream, Source::Timer, Source::Closures] {
        let node = on_one_clock().await;
        let reader = node.spawn::<Reader>((source, u32::MAX)).await.unwrap();
        assert_progresses(&node, "progress.reader").await;
        assert_eq!(node.actor_info(reader.any()).unwrap().handled, 0, "{source:?}");
        node.kill(&reader);
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_hangs_in_the_handler_of_an_event_is_busy() {
    // The first handlers of a method are all timed, and later ones rarely.
    for (source, lines) in [(Source::Stream, 0), (Source::Stream, 5000), (Source::Timer, 5000)] {
        let node = on_one_clock().await;
        node.spawn::<Reader>((source, lines)).await.unwrap();
        sleep(secs(100)).await;
        assert_hangs(&node, "progress.reader").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_hosted_actor_progresses_by_itself_and_is_busy_only_while_its_host_waits() {
    for does_host_wait in [false, true] {
        let node = on_one_clock().await;
        let poller = node.spawn::<HostedPoller>(()).await.unwrap();
        poller.begin(1000).unwrap();
        if does_host_wait {
            poller.ping().unwrap();
        }

        assert_progresses(&node, "progress.poller").await;
        sleep(secs(10)).await;
        if !does_host_wait {
            // This handler may be the actor's main loop, so it is no alarm until it delays a message.
            for report in ["actors", "types"] {
                let row = observe(&node, report, "progress.poller").await;
                assert_eq!(row["busy"], Cell::Empty, "{row:?}");
            }
            poller.ping().unwrap();
        }
        assert_hangs(&node, "progress.poller").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_a_durable_actor_unpacks_counts_once() {
    let node = with_tables_on_one_clock().await;
    supervise(&node, Keyed::<Account>::default().into_child("accounts")).await;
    let account = node.keyed::<Account>("accounts").get("ann");
    tokio::spawn(async move {
        let mut turns = tokio::time::interval(HANDLER_TIME);
        for key in 0..u64::MAX {
            turns.tick().await;
            account.book().idempotency_key(&format!("{key}")).await.unwrap();
        }
    });

    let row = observe(&node, "keys", "accounts/ann").await;
    assert!((Cell::Count(80)..=Cell::Count(110)).contains(&row["rate"]), "{row:?}");
}
