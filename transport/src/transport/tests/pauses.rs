//! Tests of the backoff between dials to a node that must stay connected. All of them use virtual time.

use std::time::Duration;

use starlings_runtime::{Backoff, NodeId};
use tokio::time::{Instant, sleep};

use crate::keep::keep;
use crate::pipe::MemoryNetwork;
use crate::testing::{Event, Net, Node};

const BASE: Duration = Duration::from_millis(100);
const MAX: Duration = Duration::from_secs(10);

/// How many times the delay doubles before it reaches the maximum.
const DOUBLINGS: u32 = 7;

/// Sleeps last up to a millisecond longer than asked for, and a dial takes a few.
const SLACK: Duration = Duration::from_millis(10);

/// Makes `a` stay connected to `b@h`.
fn stay(a: &Node) {
    let b: NodeId = "b@h".parse().unwrap();
    a.hub.book(|book| book.give(&b, "memory:b".to_owned()));
    assert!(a.hub.keep(&b));
    a.hub.spawn("keep", Box::pin(keep(a.hub.clone(), b, Backoff::new(BASE, MAX))));
}

/// Checks the delay after this many consecutive failures, and returns it as a fraction of the full delay.
fn part(waited: Duration, streak: u32) -> f64 {
    let whole = (BASE * 2_u32.pow(streak.min(DOUBLINGS))).min(MAX);
    assert!(waited >= whole.mul_f64(0.8), "{waited:?} after {streak}");
    assert!(waited <= whole + SLACK, "{waited:?} after {streak}");
    waited.div_duration_f64(whole)
}

/// Goal: a node that does not answer is dialled with increasing delays. Each delay has jitter, so that nodes that lost the
/// peer at the same time do not dial it at the same time.
/// Method: a listener accepts the connections and closes them.
#[tokio::test(start_paused = true)]
async fn kept_peer_is_dialled_after_delays_that_grow_and_differ() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let listener = net.pipe("b").listen("memory:b").await.unwrap();
    stay(&a);
    drop(listener.accept().await.unwrap());
    let mut last = Instant::now();
    let mut parts = Vec::new();
    for streak in 0..50 {
        drop(listener.accept().await.unwrap());
        parts.push(part(last.elapsed(), streak));
        last = Instant::now();
    }
    parts.sort_by(f64::total_cmp);
    assert!(parts[49] - parts[0] > 0.05, "{parts:?}");
}

/// Goal: a session that is soon lost again does not reset the backoff, but one that has lasted does.
#[tokio::test(start_paused = true)]
async fn only_a_session_that_lasts_makes_the_delays_short_again() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let a = Node::start(&net, "a").await;
    let _b = Node::start(&net, "b").await;
    let sees_ups = async |count| {
        let is_up = |event: &&Event| matches!(event, Event::Up(_));
        a.sees("the session", |events| events.iter().filter(is_up).count() == count).await;
    };
    stay(&a);
    sees_ups(1).await;
    for (round, streak) in [0, 1, 2, 3, 0, 1].into_iter().enumerate() {
        if round == 4 {
            sleep(2 * MAX).await;
        }
        network.cut("a", "b");
        let lost = Instant::now();
        sees_ups(round + 2).await;
        part(lost.elapsed(), streak);
    }
}
