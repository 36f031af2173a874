//! The actors whose operations are counted.

use std::time::Duration;

use bytes::Bytes;
use starlings::prelude::*;

const HOUR: Duration = Duration::from_secs(3600);

pub(crate) struct Counter(u64);

#[actor(name = "counts.counter")]
impl Counter {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn increment(&mut self) {
        self.0 += 1;
    }

    #[cast]
    fn put(&mut self, payload: Bytes) {
        self.0 += payload.len() as u64;
    }

    #[cast]
    fn quit(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[call]
    fn total(&self) -> u64 {
        self.0
    }
}

#[derive(Debug)]
struct Expired;

/// Does what only an actor can do.
pub(crate) struct Driver;

#[actor]
impl Driver {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn call_often(&self, callee: Pid<Counter>, repeats: u64) {
        for _ in 0..repeats {
            assert_eq!(callee.total().await, Ok(0));
        }
    }

    #[call]
    fn set_and_cancel(&self, repeats: u64, cx: &mut Cx<Self>) {
        for _ in 0..repeats {
            let timer = cx.send_after(HOUR, Expired);
            assert!(cx.cancel(timer).is_some());
        }
    }

    #[call]
    fn watch_all(&self, targets: Vec<Pid<Counter>>, cx: &mut Cx<Self>) {
        for target in &targets {
            cx.monitor(target);
        }
    }

    #[call]
    async fn open_sessions(&self, repeats: u64, cx: &mut Cx<Self>) {
        for _ in 0..repeats {
            let session = cx.spawn::<Session>(()).await.expect("the node is running");
            cx.monitor(&session);
            assert_eq!(session.close().await, Ok(()));
        }
    }

    #[info]
    fn exited(&self, _: Down) {}
}

struct Session;

#[actor]
impl Session {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_after(HOUR, Expired);
        Self
    }

    #[call]
    fn close(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
}

/// Passes a token to the next actor of a chain. The last one has no successor.
pub(crate) struct Relay(Option<Pid<Self>>);

#[actor]
impl Relay {
    fn init(next: Option<Pid<Self>>) -> Self {
        Self(next)
    }

    #[cast]
    fn pass(&self, token: tokio::sync::oneshot::Sender<()>) {
        match &self.0 {
            Some(next) => assert_eq!(next.pass(token), Ok(())),
            None => assert_eq!(token.send(()), Ok(())),
        }
    }
}
