//! One local actor with ractor.

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

struct Counter;

struct Add(i64, RpcReplyPort<i64>);

impl Actor for Counter {
    type Msg = Add;
    type State = i64;
    type Arguments = i64;

    async fn pre_start(&self, _: ActorRef<Add>, start: i64) -> Result<i64, ActorProcessingErr> {
        Ok(start)
    }

    async fn handle(
        &self,
        _: ActorRef<Add>,
        Add(amount, reply): Add,
        sum: &mut i64,
    ) -> Result<(), ActorProcessingErr> {
        *sum += amount;
        Ok(reply.send(*sum)?)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (counter, _) = Actor::spawn(None, Counter, 40).await?;
    assert_eq!(ractor::call!(counter, Add, 2)?, 42);
    Ok(())
}
