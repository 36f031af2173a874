//! How many lanes a session has, and how one lane affects the others.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::transport::Urgency;
use starlings_runtime::{BoxFuture, DownReason, Envelope, LaneKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::pipe::{Connection, DialError, MemoryNetwork, Pipe, PipeListener, ReadHalf, WriteHalf};
use crate::testing::{Event, Net, Node};
use crate::transport::TransportConfig;

/// Goal: a session has the smaller of the two ends' numbers of user lanes, whichever end dials.
#[tokio::test(start_paused = true)]
async fn session_has_the_fewer_user_lanes_of_both() {
    for [of_a, of_b] in [[1, 1], [1, 7], [7, 1], [3, 5], [5, 3], [14, 2], [14, 14]] {
        for a_dials in [true, false] {
            let network = MemoryNetwork::default();
            let net = Net::Memory(network.clone());
            let start = async |name, user_lanes| {
                let change = |config: &mut TransportConfig, _: &mut Vec<u8>| {
                    config.user_lanes = user_lanes;
                };
                Node::start_as(&net, name, 1, change).await
            };
            let a = start("a", of_a).await;
            let b = start("b", of_b).await;
            let (dialler, listener) = if a_dials { (&a, &b) } else { (&b, &a) };
            dialler.connect(listener).await.unwrap();
            listener.sees_up(dialler).await;
            a.talks_to(&b, "hello").await;
            // The three other lanes are control, service and bulk.
            let lanes = usize::from(of_a.min(of_b) + 3);
            assert_eq!(network.connection_count("a", "b"), lanes, "{of_a} and {of_b}");
            all_senders_get_through(&a, &b).await;
        }
    }
}

/// Goal: a dialler connects to a listener that has only one place for it.
/// Method: the pipe fails each dial that begins while another is in progress.
#[tokio::test(start_paused = true)]
async fn lanes_are_dialled_one_by_one_after_one_has_failed() {
    let net = Net::memory();
    let pipe = Arc::new(Narrow { pipe: net.pipe("a"), place: Arc::default() });
    let a = Node::start_over(pipe, &net, "a", 1, |_, _| {}).await;
    let b = Node::start(&net, "b").await;
    a.connect(&b).await.unwrap();
    b.sees_up(&a).await;
    a.talks_to(&b, "hello").await;
}

#[derive(Debug)]
struct Narrow {
    pipe: Arc<dyn Pipe>,
    place: Arc<Mutex<()>>,
}

impl Pipe for Narrow {
    fn check(&self, address: &str) -> Result<(), String> {
        self.pipe.check(address)
    }

    fn dial_beside(
        &self,
        address: &str,
        remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let place = Arc::clone(&self.place).try_lock_owned();
        let dial = self.pipe.dial_beside(address, remote);
        Box::pin(async move {
            let _place = place.map_err(|_| DialError::Handshake("evicted".to_owned()))?;
            sleep(Duration::from_millis(1)).await;
            dial.await
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        self.pipe.listen(address)
    }
}

/// Checks that the messages of many senders arrive, however many lanes there are.
async fn all_senders_get_through(a: &Node, b: &Node) {
    for (from, to) in [(a, b), (b, a)] {
        let outlet = from.outlet(to);
        for key in 0..100 {
            let mut encode = |out: &mut Envelope| {
                let out = out.end();
                out.push(key);
                Ok(())
            };
            outlet.send(LaneKey(key.into()), Urgency::Refusable, &mut encode).unwrap();
        }
        let is_all = |events: &Vec<Event>| {
            let all = (0..100).map(|key| Event::Delivered(from.id(), vec![key]));
            all.into_iter().all(|event| events.contains(&event))
        };
        to.sees("a word of each sender", is_all).await;
    }
}

const HEARTBEAT: Duration = Duration::from_millis(100);
const MISSED_MAX: u32 = 5;

/// The size of the message, the size of each piece that the relay carries, and the time that a piece takes.
const LONG_BYTES: usize = 100_000_000;
const PIECE_BYTES: usize = 64 << 10;
const PIECE_TIME: Duration = Duration::from_millis(4);

/// Goal: a message that takes many times the silent period does not make its sender look dead.
/// Method: virtual time; all connections share a relay that carries one piece of 64 KiB every 4 ms.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn long_message_delays_no_heartbeats() {
    let net = Net::memory();
    let start = async |name| {
        let change = |config: &mut TransportConfig, _: &mut Vec<u8>| {
            config.heartbeat = HEARTBEAT;
            config.missed_max = MISSED_MAX;
        };
        Node::start_as(&net, name, 1, change).await
    };
    let a = start("a").await;
    let b = start("b").await;
    relay(&net, b.address.clone()).await;
    a.connect_at(b.id(), "memory:relay").await.unwrap();
    b.sees_up(&a).await;
    let begun = Instant::now();
    let mut encode = |out: &mut Envelope| {
        let out = out.end();
        out.resize(out.len() + LONG_BYTES, 7);
        Ok(())
    };
    a.outlet(&b).send(LaneKey(1), Urgency::Refusable, &mut encode).unwrap();
    let is_there =
        |event: &Event| matches!(event, Event::Delivered(_, it) if it.len() == LONG_BYTES);
    let mut events = b.runtime.watch();
    let came =
        timeout(Duration::from_secs(60), events.wait_for(|events| events.iter().any(is_there)));
    assert!(came.await.is_ok(), "a: {:?}", a.events());
    assert!(begun.elapsed() >= 10 * MISSED_MAX * HEARTBEAT, "{:?}", begun.elapsed());
    let is_down = |event: &Event| matches!(event, Event::Down(_, DownReason::HeartbeatTimeout));
    assert!(!a.events().iter().chain(&b.events()).any(is_down));
    a.talks_to(&b, "still there").await;
}

/// Relays connections to `to`, carrying one piece at a time across all of them.
async fn relay(net: &Net, to: String) {
    let pipe = net.pipe("relay");
    let listener = pipe.listen("memory:relay").await.unwrap();
    tokio::spawn(async move {
        let turn = Arc::new(Mutex::new(()));
        while let Ok(near) = listener.accept().await {
            let far = pipe.dial(&to).await.unwrap();
            tokio::spawn(carry(near.read, far.write, turn.clone()));
            tokio::spawn(carry(far.read, near.write, turn.clone()));
        }
    });
}

async fn carry(mut from: Box<dyn ReadHalf>, mut to: Box<dyn WriteHalf>, turn: Arc<Mutex<()>>) {
    let mut piece = vec![0; PIECE_BYTES];
    while let Ok(bytes @ 1..) = from.read(&mut piece).await {
        let turn = turn.lock().await;
        sleep(PIECE_TIME).await;
        drop(turn);
        if to.write_all(&piece[..bytes]).await.is_err() || to.flush().await.is_err() {
            return;
        }
    }
    let _ = to.shutdown().await;
}
