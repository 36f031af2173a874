//! A plain ractor actor for the interop tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use starlings_runtime::interop::ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

/// What the tests see of a worker.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) post_stop: AtomicBool,
}

/// An actor written as users of ractor would write it.
pub(crate) struct Worker(pub(crate) Arc<Seen>);

pub(crate) enum Message {
    Add(u64),
    Get(RpcReplyPort<u64>),
    Fail,
    Panic,
    Stop(Option<&'static str>),
    Hang,
    /// Waits for this signal before continuing.
    Wait(tokio::sync::oneshot::Receiver<()>),
}

/// What `pre_start` does.
pub(crate) enum Start {
    Well,
    Fail,
    Panic,
    Hang,
}

#[cfg_attr(feature = "async-trait", starlings_runtime::interop::ractor::async_trait)]
impl Actor for Worker {
    type Msg = Message;
    type State = u64;
    type Arguments = Start;

    async fn pre_start(
        &self,
        _: ActorRef<Message>,
        start: Start,
    ) -> Result<u64, ActorProcessingErr> {
        match start {
            Start::Well => Ok(0),
            Start::Fail => Err("no luck".into()),
            Start::Panic => panic!("bad luck"),
            Start::Hang => std::future::pending().await,
        }
    }

    async fn handle(
        &self,
        myself: ActorRef<Message>,
        message: Message,
        state: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Add(n) => *state += n,
            Message::Get(reply) => drop(reply.send(*state)),
            Message::Fail => return Err("no luck".into()),
            Message::Panic => panic!("bad luck"),
            Message::Stop(why) => myself.stop(why.map(str::to_owned)),
            Message::Hang => std::future::pending().await,
            Message::Wait(until) => drop(until.await),
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Message>, _: &mut u64) -> Result<(), ActorProcessingErr> {
        self.0.post_stop.store(true, Ordering::SeqCst);
        Ok(())
    }
}
