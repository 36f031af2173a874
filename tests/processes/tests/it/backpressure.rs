//! Backpressure over a real session: a full mailbox makes only its own senders wait.

use std::sync::Arc;

use starlings::actors::{CallError, CastError};
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, tcp};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// Stores the items that it receives, and can be paused.
#[derive(Debug)]
struct Slow {
    kept: Vec<u32>,
    gate: Arc<Notify>,
}

#[actor(name = "it.slow", capacity = 4, spawnable = false)]
impl Slow {
    fn init(gate: Arc<Notify>) -> Self {
        Self { kept: Vec::new(), gate }
    }

    #[cast]
    async fn wait(&mut self) {
        self.gate.notified().await;
    }

    #[cast]
    fn keep(&mut self, item: u32) {
        self.kept.push(item);
    }

    #[call]
    fn kept(&self) -> Vec<u32> {
        self.kept.clone()
    }
}

#[derive(Debug)]
struct Echo;

#[actor(name = "it.echo", spawnable = false)]
impl Echo {
    fn init() -> Self {
        Self
    }

    #[call]
    fn echo(&self, number: u32) -> u32 {
        number
    }
}

/// Goal: a full mailbox pauses its remote senders without delaying other traffic on their lane, and no accepted message
/// is lost.
/// Method: there is one user lane, and a paused receiver with room for four messages. Each cast is followed by a call to
/// another actor on that lane, whose reply arrives after any backpressure signal that the cast caused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_mailbox_elsewhere_pauses_its_senders_and_nobody_else_on_the_lane() {
    let start = |name: &str| tcp::builder(name).user_lanes(1).start();
    let (a, b) = (start("a@localhost").await.unwrap(), start("b@localhost").await.unwrap());
    a.connect(b.name(), Some(&b.address().unwrap())).await.unwrap();
    let gate = Arc::<Notify>::default();
    let here = b.spawn::<Slow>(Arc::clone(&gate)).await.unwrap();
    let slow = a.pid::<Slow>(here.any());
    let echo = a.pid::<Echo>(b.spawn::<Echo>(()).await.unwrap().any());

    slow.wait().unwrap();
    let mut next = 0;
    let deadline = Instant::now() + DEADLINE;
    loop {
        assert!(Instant::now() < deadline, "the mailbox never filled up: {next}");
        let kept = slow.keep(next);
        assert_eq!(echo.echo(next).await, Ok(next), "another actor on the lane must reply");
        match kept {
            Ok(()) => next += 1,
            Err(error) => {
                assert_eq!(error, CastError::Overloaded);
                break;
            }
        }
    }
    assert!((4..100).contains(&next), "{next} messages for a mailbox of four");
    assert_eq!(slow.kept().await, Err(CallError::Overloaded));
    let waiter = tokio::spawn({
        let slow = slow.clone();
        async move { slow.cast_wait(SlowMessage::Keep { item: next }).await }
    });
    for number in 0..1000 {
        assert_eq!(echo.echo(number).await, Ok(number));
    }
    assert!(!waiter.is_finished(), "the sender must still be waiting");
    gate.notify_one();
    let waited = timeout(DEADLINE, waiter).await.expect("the sender should be released");
    assert_eq!(waited.unwrap(), Ok(()));
    assert_eq!(slow.kept().await, Ok((0..=next).collect()), "in order, without a gap");
    a.shutdown().await;
    b.shutdown().await;
}
