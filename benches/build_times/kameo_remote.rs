//! A node of kameo with an actor that other nodes can call. A process can have only one such node.

use kameo::prelude::*;
use kameo::remote::{self, messaging};
use libp2p::futures::StreamExt as _;
use libp2p::{SwarmBuilder, noise, tcp, yamux};
use serde::{Deserialize, Serialize};

#[derive(Actor, RemoteActor)]
struct Counter(i64);

#[derive(Serialize, Deserialize)]
struct Add(i64);

#[remote_message]
impl Message<Add> for Counter {
    type Reply = i64;

    async fn handle(&mut self, Add(amount): Add, _: &mut Context<Self, i64>) -> i64 {
        self.0 += amount;
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let config = messaging::Config::default();
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(
            tcp::Config::default(),
            noise::Config::new,
            yamux::Config::default,
        )?
        .with_behaviour(|key| remote::Behaviour::new(key.public().to_peer_id(), config))?
        .build();
    swarm.behaviour().try_init_global()?;
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    tokio::spawn(swarm.for_each(|_| async {}));

    let counter = Counter::spawn(Counter(40));
    let remote = counter.into_remote_ref().await;
    assert_eq!(remote.ask(&Add(2)).await.ok(), Some(42));
    Ok(())
}
