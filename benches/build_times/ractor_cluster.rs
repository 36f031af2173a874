//! A node of ractor with an actor that other nodes can call. The nodes of one process would share their actors.

use std::net::Ipv4Addr;

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster::{NodeServer, RactorClusterMessage};

struct Counter;

#[derive(RactorClusterMessage)]
enum Message {
    #[rpc]
    Add(i64, RpcReplyPort<i64>),
}

impl Actor for Counter {
    type Msg = Message;
    type State = i64;
    type Arguments = i64;

    async fn pre_start(&self, _: ActorRef<Message>, start: i64) -> Result<i64, ActorProcessingErr> {
        Ok(start)
    }

    async fn handle(
        &self,
        _: ActorRef<Message>,
        Message::Add(amount, reply): Message,
        sum: &mut i64,
    ) -> Result<(), ActorProcessingErr> {
        *sum += amount;
        Ok(reply.send(*sum)?)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = NodeServer::new(
        0,
        "secret".into(),
        "a".into(),
        "localhost".into(),
        None,
        None,
    );
    Actor::spawn(None, node.with_listen_addr(Ipv4Addr::LOCALHOST.into()), ()).await?;

    let (counter, _) = Actor::spawn(None, Counter, 40).await?;
    assert_eq!(ractor::call!(counter, Message::Add, 2)?, 42);
    Ok(())
}
