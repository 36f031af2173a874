//! An actor without the macro.

use std::future::{Future, ready};

use starlings_runtime::{Actor, Cx, ExitReason, Reply, Result, SpawnError};

use crate::fixture::node;

#[derive(Debug)]
struct Adder(i64);

enum Message {
    Add(i64),
    Get(Reply<i64>),
}

impl Actor for Adder {
    type Args = i64;
    type Message = Message;

    async fn init(start: i64, _: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(start))
    }

    async fn handle(&mut self, message: Message, _: &mut Cx<Self>) -> Result<()> {
        match message {
            Message::Add(k) => self.0 += k,
            Message::Get(reply) => reply.send(self.0),
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_written_by_hand_works_as_one_written_by_the_macro() {
    let adder = node("a@h").spawn::<Adder>(40).await.unwrap();
    adder.cast(Message::Add(2)).unwrap();
    assert_eq!(adder.call(Message::Get).await, Ok(42));
}

/// Panics before its `init` has returned a future.
struct Hasty;

impl Actor for Hasty {
    type Args = ();
    type Message = ();

    fn init((): (), _: &mut Cx<Self>) -> impl Future<Output = Result<Self>> + Send {
        assert_eq!(1, 2, "hasty");
        ready(Ok(Self))
    }

    async fn handle(&mut self, (): (), _: &mut Cx<Self>) -> Result<()> {
        Ok(())
    }
}

/// The first part of `init` runs in the spawner's task, so a panic there must not harm the spawner.
#[tokio::test(start_paused = true)]
async fn an_init_that_panics_before_it_returns_its_future_is_a_failed_start() {
    let spawned = node("a@h").spawn::<Hasty>(()).await;
    let Err(SpawnError::InitFailed(ExitReason::Panic(message))) = spawned else {
        panic!("{spawned:?}")
    };
    assert!(message.contains("hasty"), "{message}");
}
