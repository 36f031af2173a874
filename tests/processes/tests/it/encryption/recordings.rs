//! A recording of the traffic between nodes contains no message, value or cookie.
//!
//! Each test has a control, which shows that the recording would reveal plain text.

use std::sync::{Arc, Mutex};

use starlings::nodes::{Encryption, MembershipConfig, Recovery};
use starlings::pipe::{Pipe, TcpPipe, WebSocketPipe};
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Counter, CounterMethods as _, DEADLINE, free_address, supervise, tcp};
use starlings_jobs::prelude::*;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UdpSocket;
use tokio::process::Command;

const COOKIE: &str = "the cookie of the recordings";
const SECRET: &str = "card-4111-1111-1111-1111";
const ANY_PORT: &str = "127.0.0.1:0";
const ANY_URL: &str = "ws://127.0.0.1:0/nodes";

/// The bytes that have passed its relays, in both directions.
#[derive(Clone, Default)]
struct Recording(Arc<Mutex<Vec<u8>>>);

impl Recording {
    /// Relays connections from `address` to `target`, and returns the bound address.
    ///
    /// The relay speaks the nodes' transport, so that the masks of WebSocket frames hide nothing.
    async fn relay(&self, pipe: impl Pipe, address: &str, target: &Node) -> String {
        let listener = pipe.listen(address).await.unwrap();
        let address = listener.local_address();
        let (recording, target) = (self.clone(), target.address().unwrap());
        tokio::spawn(async move {
            while let Ok(near) = listener.accept().await {
                let Ok(far) = pipe.dial(&target).await else { continue };
                tokio::spawn(recording.clone().copy(near.read, far.write));
                tokio::spawn(recording.clone().copy(far.read, near.write));
            }
        });
        address
    }

    async fn copy(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            self.0.lock().unwrap().extend(&buffer[..len]);
            if to.write_all(&buffer[..len]).await.is_err() || to.flush().await.is_err() {
                break;
            }
        }
        let _ = to.shutdown().await;
    }

    async fn relay_datagrams(self, socket: UdpSocket, target: String) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(len) = socket.recv(&mut buffer).await {
            self.0.lock().unwrap().extend(&buffer[..len]);
            let _ = socket.send_to(&buffer[..len], &target).await;
        }
    }

    fn has(&self, text: &str) -> bool {
        self.0.lock().unwrap().windows(text.len()).any(|bytes| bytes == text.as_bytes())
    }

    #[track_caller]
    fn assert_matches(&self, encryption: Encryption) {
        assert_eq!(self.has(SECRET), encryption == Encryption::Off, "{encryption:?}");
        assert!(!self.has(COOKIE), "{encryption:?}");
    }
}

fn builder(name: &str, encryption: Encryption) -> NodeBuilder {
    tcp::builder(name).cookie(COOKIE).encryption(encryption).full_mesh(false).spawnable::<Counter>()
}

/// Sends the secret to a peer and back.
async fn echo(from: &Node, to: &Node) {
    let counter = from.on(to.name()).spawn::<Counter>(0).await.unwrap();
    assert_eq!(counter.echo(SECRET.into()).await.unwrap(), SECRET.as_bytes());
}

/// `address` returns a free address on each call.
async fn check_transport<P: Pipe>(pipe: fn() -> P, mut address: impl FnMut() -> String) {
    for encryption in [Encryption::On, Encryption::Off] {
        let mut start = |name| builder(name, encryption).pipe(pipe()).listen(address()).start();
        let (a, b) = (start("a@localhost").await.unwrap(), start("b@localhost").await.unwrap());
        let recording = Recording::default();
        let relay = recording.relay(pipe(), &address(), &b).await;

        a.connect_to(b.name()).at(relay).await.unwrap();
        echo(&a, &b).await;
        recording.assert_matches(encryption);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tcp_hides_messages() {
    check_transport(|| TcpPipe, || ANY_PORT.to_owned()).await;
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unix_sockets_hide_messages() {
    let (folder, mut numbers) = (tempfile::tempdir().unwrap(), 0..);
    let address = || format!("unix:{}/{}", folder.path().display(), numbers.next().unwrap());
    check_transport(|| starlings::pipe::UnixPipe, address).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn websockets_without_tls_hide_messages() {
    check_transport(WebSocketPipe::new, || ANY_URL.to_owned()).await;
}

/// The middle node has turned encryption off, and the recording has the bytes that it forwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_detour_hides_messages_even_from_its_middle_node() {
    for encryption in [Encryption::On, Encryption::Off] {
        let node = |name, choice| builder(name, choice).recovery(Recovery::Detour);
        // Nothing listens at the only address that `a` has for `c`.
        let a = node("a@localhost", encryption).peer("c@localhost", free_address().to_string());
        let a = a.start().await.unwrap();
        let middle = node("middle@localhost", Encryption::Off).start().await.unwrap();
        let c = node("c@localhost", encryption).start().await.unwrap();
        let recording = Recording::default();
        let relay = recording.relay(TcpPipe, ANY_PORT, &c).await;
        middle.connect_to(c.name()).at(relay).await.unwrap();
        a.connect_to(middle.name()).at(middle.address().unwrap()).await.unwrap();

        until(DEADLINE, async || a.connect_to(c.name()).await.is_ok()).await.unwrap();
        echo(&a, &c).await;
        recording.assert_matches(encryption);
    }
}

/// Gossip carries only names and addresses, and cannot be turned to plain text. So the secret is the seed's name,
/// and the control is that the relay has recorded datagrams at all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gossip_hides_members() {
    let recording = Recording::default();
    let start = async |name: &str, seed: Option<String>| {
        let address = free_address().to_string();
        let socket = UdpSocket::bind(&address).await.unwrap();
        let node = builder(name, Encryption::On).advertise(&address);
        let node = node.gossip(MembershipConfig::new(seed)).start().await.unwrap();
        tokio::spawn(recording.clone().relay_datagrams(socket, node.address().unwrap()));
        // Handshakes show names, so they are recorded apart.
        Recording::default().relay(TcpPipe, &address, &node).await;
        (node, address)
    };
    let (seed, address) = start(&format!("{SECRET}@localhost"), None).await;
    let (joiner, _) = start("joiner@localhost", Some(address)).await;

    // Only gossip can tell the joiner at which address this name is.
    until(DEADLINE, async || joiner.connect_to(seed.name()).await.is_ok()).await.unwrap();
    recording.assert_matches(Encryption::On);
    assert!(!recording.has(joiner.name().as_str()));
    assert!(!recording.0.lock().unwrap().is_empty());
}

/// The shell cannot turn encryption off, so the control is the node's name in the handshake.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shell_hides_values_even_if_its_node_has_turned_encryption_off() {
    let node = builder("shop@localhost", Encryption::Off).label("card", SECRET);
    let node = node.start().await.unwrap();
    let recording = Recording::default();
    let relay = recording.relay(TcpPipe, ANY_PORT, &node).await;

    let mut shell = Command::new(crate::binary::starlings());
    shell.env("STARLINGS_COOKIE", COOKIE).env("STARLINGS_NAMES", "off").kill_on_drop(true);
    shell.args(["attach", &format!("{}={relay}", node.name()), "labels"]);
    let output = shell.output().await.unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(SECRET), "{output:?}");
    recording.assert_matches(Encryption::On);
    assert!(recording.has(node.name().as_str()));
}

#[remote(name = "recordings.charge")]
async fn charge(_job: Job, card: String) {
    assert_eq!(card, SECRET);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_hides_jobs() {
    for encryption in [Encryption::On, Encryption::Off] {
        let outside =
            |name| builder(name, encryption).pipe(WebSocketPipe::new()).listen(ANY_URL).hidden();
        let inner = Node::builder("shop@h1")
            .tables(TablesConfig::alone().in_memory())
            .start()
            .await
            .unwrap();
        let gate = outside("gate@h1").start().await.unwrap();
        supervise(&inner, Queue::new("cards").into_child()).await;
        supervise(&inner, Gateway::on(gate.clone()).queues(["cards"]).into_child()).await;
        let recording = Recording::default();
        let relay = recording.relay(WebSocketPipe::new(), ANY_URL, &gate).await;
        let far = outside("far@h2").keep_connected("gate@h1", relay).start().await.unwrap();
        supervise(&far, Worker::of("cards").job(charge).through("gate@h1").into_child()).await;

        let queue = inner.queue("cards");
        let id = queue.add(charge, SECRET.to_owned()).await.unwrap();
        until(DEADLINE, async || queue.status(id).await.unwrap().is_none()).await.unwrap();
        recording.assert_matches(encryption);
    }
}
