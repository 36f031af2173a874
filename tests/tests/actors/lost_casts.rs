//! How casts between two nodes are counted if they do not reach their actor.

use starlings_runtime::internal::services::Topic;
use starlings_runtime::{Node, actor};

use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods as _, eventually, node};

struct Service;

#[actor(name = "service", spawnable = false, built_in = true, crate = starlings_runtime)]
impl Service {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn poke(&self) {}
}

/// Waits until the node has counted exactly this problem.
async fn counts_only(node: &Node, expected: (Topic, &str, &str, u64)) {
    eventually("a problem is counted", async || {
        node.problems().iter().map(|problem| problem.count).sum::<u64>() >= expected.3
    })
    .await;
    let problems = node.problems();
    let found = problems.iter().map(|it| (it.topic, it.kind, it.about.as_str(), it.count));
    assert_eq!(Vec::from_iter(found), [expected]);
}

/// Goal: a service that has stopped before its peers know it, as in a shutdown, raises no warning.
#[tokio::test(start_paused = true)]
async fn a_cast_to_a_built_in_actor_that_has_exited_is_not_a_loss_of_the_program() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let service = b.spawn::<Service>(()).await.unwrap();
    let exited = b.monitor(&service);
    b.kill(&service);
    exited.await;
    a.pid::<Service>(service.any()).poke().unwrap();
    a.on(b.name()).cast_named::<Service>("service", ServiceMessage::Poke {}).unwrap();
    counts_only(&b, (Topic::Internal, "NoActor", "service", 2)).await;
}

#[tokio::test(start_paused = true)]
async fn buffered_casts_are_counted_however_their_session_ends() {
    let ends: [fn(&Bridge, &Node); 3] = [
        |bridge, _| bridge.cut(),
        // The node cannot dial again.
        |bridge, _| bridge.end_idle(),
        // The session accepts envelopes again, but not these.
        |bridge, a| {
            bridge.refuse_above(a, 0);
            bridge.thaw(a);
            assert!(bridge.closed_by(a).is_some());
            bridge.cut();
        },
    ];
    for end in ends {
        let (a, b) = (node("a@h"), node("b@h"));
        let bridge = Bridge::between(&a, &b);
        let counter = a.pid::<Counter>(b.spawn::<Counter>(0).await.unwrap().any());
        bridge.freeze(&a);
        (0..2).for_each(|_| counter.add(1).unwrap());
        end(&bridge, &a);
        counts_only(&a, (Topic::Losses, "NoConnection", "b@h", 2)).await;
    }
}
