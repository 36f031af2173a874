//! A sender that waits for a busy connection, a name or a group is woken a few times, however much else happens.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, simulate};
use tokio::task::JoinHandle;
use tokio::time::sleep;

const MILLISECOND: Duration = Duration::from_millis(1);

/// The most polls that a wait may take on average.
const POLLS_MAX: usize = 6;

struct Sink;

#[actor(name = "wake_ups.sink")]
impl Sink {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn take(&self, _page: String) {}

    #[call]
    fn ping(&self) {}
}

/// Awaits a future that must succeed, and returns how often it was polled.
async fn count_polls<E: std::fmt::Debug>(future: impl IntoFuture<Output = Result<(), E>>) -> usize {
    let mut future = pin!(future.into_future());
    let mut count = 0;
    let counting = poll_fn(|cx| {
        count += 1;
        future.as_mut().poll(cx)
    });
    counting.await.unwrap();
    count
}

async fn assert_few_polls(waits: Vec<JoinHandle<usize>>) {
    let len = waits.len();
    let mut total = 0;
    for wait in waits {
        total += wait.await.unwrap();
    }
    assert!(total <= POLLS_MAX * len, "{len} waits took {total} polls");
}

#[test]
fn room_in_a_lane_wakes_about_as_many_senders_as_fit() {
    simulate(async |world| {
        let start = async |builder: NodeBuilder| builder.spawnable::<Sink>().start().await;
        let [a, b] = world.start(["a", "b"], start).await.unwrap();
        let sink = a.on(b.name()).spawn::<Sink>(()).await.unwrap();
        fix_delay(&world, MILLISECOND);

        let send = |_| {
            let sink = sink.clone();
            a.task(async move { count_polls(sink.waiting().take("x".repeat(32 << 10))).await })
        };
        assert_few_polls((0..500).map(send).collect()).await;
    });
}

#[tokio::test(start_paused = true)]
async fn a_registration_or_a_join_wakes_the_callers_of_its_own_name_or_group() {
    let node = Node::local().await.unwrap();
    let names: Vec<_> = (0..50).map(|user| format!("user-{user}")).collect();
    let call = |to: Ref<Sink>| node.task(count_polls(to.ping()));
    let by_name = names.iter().map(|name| call(node.get(name))).collect();
    let by_group = names.iter().map(|name| call(node.groups().get(name, Pick::Random))).collect();

    for name in &names {
        sleep(MILLISECOND).await;
        node.spawn::<Sink>(()).name(name).group(name).await.unwrap();
    }
    assert_few_polls(by_name).await;
    assert_few_polls(by_group).await;
}
