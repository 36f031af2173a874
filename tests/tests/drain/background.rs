//! What timers and streams begin during a drain does not hold it up for good, and is not dropped early.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use futures_util::{StreamExt, stream};
use starlings::prelude::*;
use starlings_fixtures::drain::{Stage, StageMethods, draining, stage, time_of};
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

#[derive(Debug)]
enum Cue {
    Task,
    Continuation,
    Cast,
}

struct Source(Pid<Stage>);

#[actor]
impl Source {
    fn init(stage: Pid<Stage>, begin: fn(&mut Cx<Self>), cx: &mut Cx<Self>) -> Self {
        begin(cx);
        Self(stage)
    }

    #[info]
    fn act(&self, cue: Cue, cx: &mut Cx<Self>) {
        let stage = self.0.clone();
        match cue {
            Cue::Task => _ = cx.task(async move { _ = stage.bounce(stage.clone(), 1) }),
            Cue::Continuation => _ = cx.then(sleep(ms(250)), |_, (), _| Ok(())),
            Cue::Cast => stage.bounce(stage.clone(), 30).unwrap(),
        }
    }
}

async fn start_source(node: &Node, stage: Pid<Stage>, begin: fn(&mut Cx<Source>)) {
    node.spawn::<Source>((stage, begin)).await.unwrap();
}

#[test]
fn timers_that_start_tasks_or_continuations_do_not_hold_up_a_drain() {
    let beginnings: [fn(&mut Cx<Source>); 2] = [
        |cx| _ = cx.send_every(ms(150), || Cue::Task),
        |cx| _ = cx.send_every(ms(150), || Cue::Continuation),
    ];
    for begin in beginnings {
        simulate(async |world| {
            let node = draining(&world).await;
            for _ in 0..3 {
                start_source(&node, stage(&node, &Arc::default()).await, begin).await;
                sleep(ms(200)).await;
            }

            let took = time_of(node.shutdown()).await;
            assert!(took < secs(3), "{took:?}");
        });
    }
}

#[test]
fn timers_and_streams_whose_continuations_overlap_do_not_keep_a_drained_actor_running() {
    let beginnings: [fn(&mut Cx<Source>); 2] = [
        |cx| _ = cx.send_every(ms(100), || Cue::Continuation),
        |cx| {
            cx.stream(stream::repeat(ms(100)).take(1000).then(sleep).map(|()| Cue::Continuation));
        },
    ];
    for begin in beginnings {
        simulate(async |world| {
            let node = draining(&world).await;
            let stage = stage(&node, &Arc::default()).await;
            let source = node.spawn::<Source>((stage, begin)).await.unwrap();
            sleep(secs(1)).await;

            let took = time_of(node.drain(&source, secs(30))).await;
            assert!(took < secs(1), "{took:?}");
            assert!(node.problems().is_empty(), "{:?}", node.problems());
        });
    }
}

#[test]
fn a_shutdown_drops_no_continuation_of_a_steady_stream() {
    simulate(async |world| {
        let node = draining(&world).await;
        start_source(&node, stage(&node, &Arc::default()).await, |cx| {
            cx.stream(stream::repeat(ms(100)).then(sleep).map(|()| Cue::Continuation));
        })
        .await;
        sleep(secs(1)).await;

        node.shutdown_within(secs(30)).await;
        assert!(node.problems().is_empty(), "{:?}", node.problems());
    });
}

#[test]
fn a_drain_waits_for_what_the_handler_of_a_single_item_has_sent() {
    simulate(async |world| {
        let (node, tally) = (draining(&world).await, Arc::default());
        let other = stage(&node, &Arc::default()).await;
        other.bounce(other.clone(), 20).unwrap();
        start_source(&node, stage(&node, &tally).await, |cx| {
            cx.stream(stream::once(async {
                sleep(secs(1)).await;
                Cue::Cast
            }));
        })
        .await;

        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 30);
    });
}
