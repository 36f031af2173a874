//! Envelopes that a real runtime cannot decode, from a node that was admitted.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    Carrier as _, Node as Runtime, NodeEvent, NodeParts, Pid, Remote as _, actor,
};
use tokio::sync::broadcast::error::TryRecvError;

use super::*;
use crate::pipe::TcpPipe;
use crate::transport::{Transport, TransportConfig};
use crate::wire::tests::instance;

#[derive(Serialize, Deserialize)]
enum Chain {
    End,
    Link(Box<Self>),
}

struct Counter(i64);

#[actor(crate = starlings_runtime, name = "transport.counter")]
impl Counter {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn add(&mut self, k: i64) {
        self.0 += k;
    }

    #[cast]
    fn hang(&mut self, chain: Chain) {
        self.0 += i64::from(matches!(chain, Chain::End));
    }

    #[call]
    fn get(&self) -> i64 {
        self.0
    }
}

async fn start(name: &str) -> (Runtime, Arc<Transport>) {
    let mut parts = NodeParts::new(instance(name, 1));
    parts.add_spawnable::<Counter>().unwrap();
    let node = parts.start();
    let mut config = TransportConfig::new(Cookie::new(*b"secret"));
    config.listen = Some("127.0.0.1:0".to_owned());
    let transport = Transport::start(config, node.ingress(), Arc::new(TcpPipe)).await.unwrap();
    (node, transport)
}

/// Returns a node that has a real session but no real runtime, connected to `to`.
async fn stranger(to: &(Runtime, Arc<Transport>)) -> Node {
    let greeting = to.0.ingress().greeting();
    let stranger = Node::start_as(&Net::Tcp, "stranger", 1, |_, its| *its = greeting).await;
    let address = to.1.local_address().unwrap();
    stranger.connect_at(to.0.name().clone(), address).await.unwrap();
    stranger
}

fn varint(number: u64) -> Vec<u8> {
    postcard::to_allocvec(&number).unwrap()
}

/// Encodes a cast to this actor. The method is chosen by its index here, and identified by its key on the wire.
fn cast(to: &Pid<Counter>, method: usize, payload: &[u8]) -> Vec<u8> {
    let key = Counter::methods()[method].key.0;
    [&[0][..], &varint(to.any().serial()), &[0], &key, payload].concat()
}

/// Goal: whatever a node sends, at worst its own session is closed, and other nodes are unaffected.
/// Method: a third node calls an actor before and after each bad envelope. All nodes use TCP.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envelopes_that_make_no_sense_harm_nobody_else() {
    let victim = start("victim@h").await;
    let other = start("other@h").await;
    let address = victim.1.local_address().map(str::to_owned);
    other.1.connect(victim.0.name().clone(), address).await.unwrap();
    let mut seen = other.0.node_events();
    let counter = victim.0.spawn::<Counter>(()).await.unwrap();
    let there: Pid<Counter> = other.0.pid(&format!("{:?}", counter.any()).parse().unwrap());

    // An unexpected reply and a value that would overflow the stack are dropped. Later messages still arrive.
    let stranger = stranger(&victim).await;
    let say = |envelope: Vec<u8>| stranger.runtime.send_to(victim.0.name(), &envelope).unwrap();
    say([&[3][..], &varint(1 << 40)].concat());
    say(cast(&counter, 1, &[vec![1; 10_000_000], vec![0]].concat()));
    say(cast(&counter, 0, &[2]));
    while there.get().await.unwrap() != 1 {}

    // An unknown method closes the session.
    let mut events = victim.0.node_events();
    say([&[0][..], &varint(counter.any().serial()), &varint(1 << 20), &[2]].concat());
    let Ok(NodeEvent::Down { reason: DownReason::ProtocolError(why), .. }) = events.recv().await
    else {
        panic!("the session ends for what was wrong");
    };
    assert!(why.contains("is not a method on this node"), "{why}");
    stranger.sees("its end", |events| matches!(events.last(), Some(Event::Down(..)))).await;
    assert_eq!(there.get().await, Ok(1));
    assert_eq!(seen.try_recv().unwrap_err(), TryRecvError::Empty);
}
