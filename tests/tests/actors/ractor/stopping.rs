//! Drains and shutdowns finish the work of ractor actors.

use std::time::Duration;

use starlings::interop;
use starlings::interop::ractor::{Actor, ActorRef, call_t, cast};
use starlings::prelude::*;
use starlings::until;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::actors::*;
use super::clerk::{done, note};
use super::{
    MINUTE, Outcome, SECOND, far_till, on_two_nodes, on_two_nodes_with, reported, singleton,
    stopped, worked,
};

#[test]
fn a_shutdown_finishes_the_casts_of_an_actor_to_itself() {
    on_two_nodes(async |_, a, _| {
        let pid = a.spawn::<HostedTill>(0).await?;
        for _ in 0..50 {
            pid.two_steps()?;
            pid.countdown(3)?;
        }

        a.shutdown().await;
        assert_eq!((worked(), stopped()), (100, 1));
        Ok(())
    });
}

#[test]
fn a_draining_node_finishes_the_casts_on_both_paths_to_a_spawned_actor() {
    on_two_nodes(async |_, a, _| {
        let (pid, till) = interop::spawn(&a, Till, 0).await?;
        for _ in 0..100 {
            pid.cast(TillMsg::Work)?;
        }
        until(MINUTE, async || worked() == 50).await?;
        for _ in 0..1000 {
            till.cast(TillMsg::TwoSteps)?;
        }

        a.shutdown().await;
        assert_eq!((worked(), stopped()), (1100, 1));
        Ok(())
    });
}

#[test]
fn a_drained_actor_may_cast_to_itself() {
    on_two_nodes(async |_, a, _| {
        let (pid, _) = interop::spawn(&a, Till, 0).await?;
        for _ in 0..100 {
            pid.cast(TillMsg::Countdown(10))?;
        }

        assert_eq!(a.drain(&pid, MINUTE).await, ExitReason::Shutdown);
        assert_eq!((worked(), stopped()), (100, 1));
        Ok(())
    });
}

/// Goal: time that passes while tokio keeps an actor waiting does not make it look idle.
#[tokio::test]
async fn a_drain_waits_for_an_actor_that_has_no_thread() -> Outcome {
    let node = Node::local().await?;
    let hog = tokio::spawn(async {
        loop {
            let began = Instant::now();
            while began.elapsed() < Duration::from_micros(1500) {}
            yield_now().await;
        }
    });

    let pid = node.spawn::<HostedTill>(0).await?;
    pid.spin(3000)?;
    assert_eq!(node.drain(&pid, 10 * MINUTE).await, ExitReason::Shutdown);
    assert_eq!((worked(), reported(&node, "Discarded")), (1, 0));
    hog.abort();
    Ok(())
}

#[test]
fn a_spawned_actor_has_no_limit_on_its_queue_and_stops_at_once() {
    on_two_nodes(async |_, a, _| {
        let (pid, till) = interop::spawn(&a, Till, 0).await?;
        for _ in 0..100 {
            till.cast(TillMsg::TwoSteps)?;
        }
        for _ in 0..70_000 {
            pid.cast(TillMsg::Work)?;
        }
        sleep(SECOND / 100).await;

        let start = Instant::now();
        assert_eq!(a.stop_within(&pid, ExitReason::Shutdown, MINUTE).await, ExitReason::Shutdown);
        assert!(start.elapsed() < SECOND / 20);
        assert_eq!(stopped(), 1);
        Ok(())
    });
}

#[test]
fn ractors_drain_of_a_spawned_actor_handles_the_casts_to_its_pid() {
    on_two_nodes(async |_, a, _| {
        let (pid, till) = interop::spawn(&a, Till, 0).await?;
        for _ in 0..100 {
            pid.cast(TillMsg::Work)?;
        }
        until(MINUTE, async || worked() > 0).await?;

        till.drain_and_wait(None).await?;
        assert_eq!(worked(), 100);
        Ok(())
    });
}

#[test]
fn a_draining_node_follows_the_casts_between_its_hosted_actors() {
    on_two_nodes(async |_, a, _| {
        for _ in 0..20 {
            let (server, partner) =
                (a.spawn::<HostedTill>(0).await?, a.spawn::<HostedTill>(0).await?);
            server.rally(30, Ref::to(partner))?;
        }

        a.shutdown().await;
        assert_eq!(worked(), 20);
        Ok(())
    });
}

#[test]
fn an_endless_loop_starves_nobody_and_stops_cleanly() {
    on_two_nodes(async |_, a, b| {
        let (drained, till) = far_till(&a, &b).await?;
        cast!(till, TillMsg::Loop)?;
        call_t!(till, TillMsg::Total, 1000)?;
        assert_eq!(a.drain(&drained, 10 * SECOND).await, ExitReason::Shutdown);

        let (_, till) = far_till(&a, &b).await?;
        cast!(till, TillMsg::Loop)?;
        call_t!(till, TillMsg::Total, 1000)?;
        b.shutdown().await;
        assert_eq!((stopped(), reported(&b, "Discarded")), (2, 2));
        Ok(())
    });
}

#[test]
fn a_sender_that_shuts_down_delivers_its_casts() {
    for drain_time in [Duration::ZERO, 30 * SECOND] {
        on_two_nodes_with(drain_time, async |_, a, b| {
            for till in [far_till(&a, &b).await?.1, singleton(&a, &b).await?] {
                for _ in 0..200 {
                    cast!(till, TillMsg::Work)?;
                }
            }

            a.shutdown().await;
            Ok(until(MINUTE, async || worked() == 400).await?)
        });
    }
}

#[test]
fn a_draining_sender_delivers_a_long_backlog() {
    on_two_nodes(async |_, a, b| {
        let (_, till) = far_till(&a, &b).await?;
        for _ in 0..1500 {
            cast!(till, TillMsg::Work)?;
            sleep(SECOND / 1000).await;
        }

        a.shutdown_within(MINUTE).await;
        until(MINUTE, async || worked() == 1500).await?;
        Ok(till.wait(Some(SECOND)).await?)
    });
}

#[test]
fn a_factory_on_another_node_finishes_its_jobs() {
    on_two_nodes(async |_, a, b| {
        let pid = a.on(b.name()).spawn::<Packing>(()).await?;
        futures_util::future::try_join_all((0..20).map(|_| pid.pack().send())).await?;
        for _ in 0..100 {
            pid.leave()?;
        }

        sleep(SECOND / 20).await;
        b.shutdown().await;
        assert_eq!(worked(), 120);
        Ok(())
    });
}

#[test]
fn a_crash_during_a_drain_keeps_its_reason() {
    on_two_nodes(async |_, a, _| {
        let jammed = ExitReason::error("jammed");
        let hosted = a.spawn::<HostedTill>(0).await?;
        hosted.work()?;
        hosted.fail()?;
        hosted.work()?;
        assert_eq!(a.drain(&hosted, MINUTE).await, jammed);

        let (spawned, _) = interop::spawn(&a, Till, 0).await?;
        spawned.cast(TillMsg::Work)?;
        spawned.cast(TillMsg::Fail)?;
        assert_eq!(a.drain(&spawned, MINUTE).await, jammed);

        let (spawned, till) = interop::spawn(&a, Till, 0).await?;
        till.cast(TillMsg::Work)?;
        till.cast(TillMsg::Fail)?;
        assert_eq!(a.drain(&spawned, MINUTE).await, jammed);
        Ok(())
    });
}

/// Has its ractor child parse one row after another.
struct Import;

#[interop::hosted(Import, spawnable = false)]
enum ImportMsg {
    RowsLeft(u32),
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Import {
    type Msg = ImportMsg;
    type State = ActorRef<u32>;
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<ImportMsg>, (): ()) -> Done<Self::State> {
        Ok(Actor::spawn_linked(None, Parser(myself.clone()), (), myself.get_cell()).await?.0)
    }

    async fn handle(
        &self,
        _: ActorRef<ImportMsg>,
        message: ImportMsg,
        parser: &mut Self::State,
    ) -> Done {
        match message {
            ImportMsg::RowsLeft(0) => note("imported"),
            ImportMsg::RowsLeft(rows) => parser.cast(rows)?,
        }
        Ok(())
    }
}

struct Parser(ActorRef<ImportMsg>);

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Parser {
    type Msg = u32;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<u32>, (): ()) -> Done {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<u32>, rows: u32, (): &mut ()) -> Done {
        for _ in 0..10 {
            yield_now().await;
        }
        Ok(self.0.cast(ImportMsg::RowsLeft(rows - 1))?)
    }
}

#[test]
fn a_drain_waits_for_an_actor_that_takes_turns_with_its_ractor_child() {
    for is_of_node in [false, true] {
        on_two_nodes(async |_, a, _| {
            let import = a.spawn::<HostedImport>(()).await?;
            import.rows_left(100)?;
            if is_of_node {
                a.shutdown().await;
            } else {
                a.drain(&import, MINUTE).await;
            }
            assert_eq!(done(), ["imported"]);
            Ok(())
        });
    }
}
