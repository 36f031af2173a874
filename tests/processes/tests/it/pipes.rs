//! Two nodes over each transport (`Pipe`): they connect, spawn and call, and detect the loss of a peer.

mod man_in_the_middle;

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, SanType,
};
use starlings::NodeBuilder;
use starlings::nodes::{ConnectError, DownReason};
use starlings::pipe::{
    Binding, Credentials, Pipe, QuicPipe, TcpPipe, TlsPipe, UnixPipe, WebSocketPipe,
};
use starlings::prelude::*;
use starlings_fixtures::{Counter, CounterMethods as _, DEADLINE};
use starlings_transport::internal::tests::wire::Refusal;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::broadcast::Receiver;
use tokio::time::timeout;

/// How many times a refused node repeats each attempt.
const TRIES: u32 = 5;

fn builder(name: &str, pipe: impl Pipe) -> NodeBuilder {
    let builder = Node::builder(name).pipe(pipe).cookie("pipes").spawnable::<Counter>();
    builder.heartbeat(Duration::from_millis(200), 5)
}

/// Goal: over this transport, nodes work as over TCP: they shut down gracefully, restart at the same address, and detect
/// the loss of a peer.
/// Method: each node has its own tokio runtime, and that of the second node is shut down abruptly.
fn nodes_live_and_die_over<P: Pipe + Clone>(pipes: [P; 2], address: &str) {
    let (here, there) = (Runtime::new().unwrap(), Runtime::new().unwrap());
    let [ours, theirs] = pipes;
    let start_b = || {
        let b = builder("b@localhost", theirs.clone()).listen(address);
        there.block_on(b.start()).unwrap()
    };
    let a = here.block_on(builder("a@localhost", ours).start()).unwrap();

    let b = start_b();
    here.block_on(connect_and_work(&a, &b));
    let mut events = a.node_events();
    there.block_on(b.shutdown());
    drop(b);
    let reason = here.block_on(down(&mut events));
    assert_eq!(reason, DownReason::Shutdown);

    let b = start_b();
    let counter = here.block_on(connect_and_work(&a, &b));
    let (monitor, mut events) = (a.monitor(&counter), a.node_events());
    there.shutdown_background();
    here.block_on(async {
        let down_of_it = timeout(DEADLINE, monitor).await.unwrap();
        assert_eq!(down_of_it.reason, ExitReason::NoConnection);
        let reason = down(&mut events).await;
        assert!(is_loss(&reason), "{reason:?}");
        assert_eq!(a.nodes(), []);
        a.shutdown().await;
    });
}

/// Connects, spawns an actor on `b`, sends it small and large messages, and returns its pid.
async fn connect_and_work(a: &Node, b: &Node) -> Pid<Counter> {
    connect_and_work_at(a, b, &b.address().unwrap()).await
}

/// Like `connect_and_work`, with an explicit address.
async fn connect_and_work_at(a: &Node, b: &Node, address: &str) -> Pid<Counter> {
    let connected = async {
        // Right after a `Down`, the old session may still block a new one.
        while a.nodes().is_empty() {
            a.connect(b.name(), Some(address)).await.unwrap();
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, connected).await.unwrap();
    assert_eq!(a.nodes(), [b.name().clone()]);
    let counter = a.on(b.name()).spawn::<Counter>(40).await.unwrap();
    counter.add(2).unwrap();
    assert_eq!(counter.get().await.unwrap(), 42);
    let large: Vec<u8> = (0..1_000_000_u32).map(|n| n.to_le_bytes()[1]).collect();
    assert!(counter.echo(large.clone()).await.unwrap() == large);
    counter
}

/// Waits until a node is down, and returns the reason.
async fn down(events: &mut Receiver<NodeEvent>) -> DownReason {
    loop {
        if let NodeEvent::Down { reason, .. } =
            timeout(DEADLINE, events.recv()).await.unwrap().unwrap()
        {
            return reason;
        }
    }
}

/// Whether the node was lost without a goodbye, through a closed connection or a heartbeat timeout.
fn is_loss(reason: &DownReason) -> bool {
    matches!(reason, DownReason::Closed | DownReason::HeartbeatTimeout)
}

fn folder() -> TempDir {
    tempfile::tempdir().unwrap()
}

// promise: node.pipes: Sessions behave the same over TCP, Unix sockets, TLS, QUIC and WebSocket.
#[test]
fn unix_sockets() {
    let folder = folder();
    let address = format!("unix:{}", folder.path().join("b.sock").display());
    nodes_live_and_die_over([UnixPipe, UnixPipe], &address);
}

/// A certificate authority (CA) for tests.
struct Authority(TempDir, Issuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let (folder, key) = (folder(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "authority");
        fs::write(folder.path().join("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        Self(folder, Issuer::new(params, key))
    }

    /// Issues credentials for a node on loopback.
    fn credentials(&self, node: &str) -> Credentials {
        self.credentials_of(node, "127.0.0.1")
    }

    /// Issues credentials for a node on this host.
    fn credentials_of(&self, node: &str, host: &str) -> Credentials {
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        let uri = format!("starlings://{node}");
        params.subject_alt_names.push(SanType::URI(Ia5String::try_from(uri).unwrap()));
        let key = KeyPair::generate().unwrap();
        let path = |file| self.0.path().join(format!("{node}.{file}"));
        let certificate = params.signed_by(&key, &self.1).unwrap().pem();
        fs::write(path("pem"), certificate).unwrap();
        fs::write(path("key"), key.serialize_pem()).unwrap();
        Credentials::load(path("pem"), path("key"), self.0.path().join("ca.pem")).unwrap()
    }
}

// promise: node.pipes
#[test]
fn tls() {
    let authority = Authority::new();
    let pipe = |node| TlsPipe::new(authority.credentials(node).bind(Binding::Node));
    nodes_live_and_die_over([pipe("a@localhost"), pipe("b@localhost")], "127.0.0.1:0");
}

#[tokio::test]
async fn a_node_names_tls_as_the_reason_why_it_cannot_join_a_discovered_peer() {
    let authority = Authority::new();
    let pipe = |node| TlsPipe::new(authority.credentials(node).bind(Binding::Node));
    let peer = builder("b@localhost", pipe("other@localhost")).listen("127.0.0.1:0");
    let peer = peer.start().await.unwrap();
    let hosts = format!("hosts:{}", peer.address().unwrap());

    for (builder, cause) in [
        (builder("a@localhost", pipe("a@localhost")), "certificate identifies it as"),
        (builder("c@localhost", TcpPipe), "uses TLS, and this node does not"),
    ] {
        let why = builder.discover(&hosts).start().await.unwrap_err().to_string();
        assert!(why.contains(cause), "{why}");
    }
}

/// Goal: nodes whose certificates have DNS names but no IP addresses find each other through a common peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_whose_certificates_have_names_are_found_through_peers() {
    let authority = Authority::new();
    let pipes: [fn(Credentials) -> Arc<dyn Pipe>; 3] = [
        |credentials| Arc::new(TlsPipe::new(credentials)),
        |credentials| Arc::new(QuicPipe::new(credentials)),
        |credentials| Arc::new(WebSocketPipe::secure(credentials)),
    ];
    for (pipe, address) in
        pipes.into_iter().zip(["localhost:0", "localhost:0", "wss://localhost:0"])
    {
        let start = async |name: &str| {
            let credentials = authority.credentials_of(name, "localhost");
            builder(name, pipe(credentials)).listen(address).start().await.unwrap()
        };
        let (a, b) = (start("a@localhost").await, start("b@localhost").await);
        let c = start("c@localhost").await;
        let at = b.address().unwrap().replace("127.0.0.1", "localhost");
        let at = at.replace("[::1]", "localhost");
        for node in [&a, &c] {
            node.connect(b.name(), Some(&at)).await.unwrap();
        }
        let mut events = a.node_events();
        while !a.nodes().contains(c.name()) {
            timeout(DEADLINE, events.recv()).await.unwrap().unwrap();
        }
    }
}

// promise: node.pipes
#[test]
fn quic() {
    let authority = Authority::new();
    let pipe = |node| QuicPipe::new(authority.credentials(node).bind(Binding::Node));
    nodes_live_and_die_over([pipe("a@localhost"), pipe("b@localhost")], "127.0.0.1:0");
}

// promise: node.pipes
#[test]
fn websocket() {
    let pipes = [WebSocketPipe::new(), WebSocketPipe::new()];
    nodes_live_and_die_over(pipes, "ws://127.0.0.1:0/cluster/b");
}

#[test]
fn websocket_over_tls() {
    let authority = Authority::new();
    let pipe = |node| WebSocketPipe::secure(authority.credentials(node).bind(Binding::Node));
    nodes_live_and_die_over([pipe("a@localhost"), pipe("b@localhost")], "wss://127.0.0.1:0");
}

/// Asserts that the connection was refused, and that the error gives this reason.
fn assert_told(connected: &Result<(), ConnectError>, refusal: &Refusal) {
    let Err(ConnectError::HandshakeFailed { why, .. }) = connected else {
        panic!("{connected:?}");
    };
    assert!(why.contains(&refusal.to_string()), "{why}");
}

/// Goal: over every transport, a refused node learns the reason instead of only seeing its connection close.
/// Method: the nodes have worker threads, so that the last message and the closing of the connection can race.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_node_is_told_why_over_each_transport() {
    let (authority, folder) = (Authority::new(), folder());
    let credentials = || authority.credentials("any@localhost").bind(Binding::Authority);
    let pipes: [(Arc<dyn Pipe>, String); 6] = [
        (Arc::new(TcpPipe), "127.0.0.1:0".to_owned()),
        (Arc::new(UnixPipe), format!("unix:{}", folder.path().join("b.sock").display())),
        (Arc::new(TlsPipe::new(credentials())), "127.0.0.1:0".to_owned()),
        (Arc::new(QuicPipe::new(credentials())), "127.0.0.1:0".to_owned()),
        (Arc::new(WebSocketPipe::new()), "ws://127.0.0.1:0/".to_owned()),
        (Arc::new(WebSocketPipe::secure(credentials())), "wss://127.0.0.1:0/".to_owned()),
    ];
    for (pipe, address) in pipes {
        let b = builder("b@localhost", pipe.clone()).listen(&address).start().await.unwrap();
        let address = b.address().unwrap();
        let other = builder("a@localhost", pipe.clone()).cookie("another").start().await.unwrap();
        for _ in 0..TRIES {
            let connected = timeout(DEADLINE, other.connect(b.name(), Some(&address))).await;
            assert_told(&connected.unwrap(), &Refusal::WrongCookie);
            let nobody = "c@localhost".parse().unwrap();
            let connected = timeout(DEADLINE, other.connect(&nobody, Some(&address))).await;
            assert_told(&connected.unwrap(), &Refusal::NotThisNode(b.name().clone()));
        }
        other.shutdown().await;
        b.shutdown().await;
    }
}

/// The proxy accepts each connection, and closes it before or after it has read from it.
#[tokio::test]
async fn a_proxy_without_a_node_behind_it_is_unreachable_over_each_transport() {
    let authority = Authority::new();
    let credentials = || authority.credentials("any@localhost").bind(Binding::Authority);
    let (ws, unavailable) = (Arc::new(WebSocketPipe::new()), "HTTP/1.1 503 Unavailable\r\n\r\n");
    let cases: [(Arc<dyn Pipe>, &str, Option<&str>); 7] = [
        (Arc::new(TcpPipe), "", None),
        (Arc::new(TcpPipe), "", Some("")),
        (Arc::new(TlsPipe::new(credentials())), "", None),
        (Arc::new(TlsPipe::new(credentials())), "", Some("")),
        (Arc::new(WebSocketPipe::secure(credentials())), "wss://", None),
        (ws.clone(), "ws://", Some("")),
        (ws, "ws://", Some(unavailable)),
    ];
    for (pipe, scheme, answer) in cases {
        let proxy = TcpPipe.listen("127.0.0.1:0").await.unwrap();
        let address = format!("{scheme}{}", proxy.local_address());
        tokio::spawn(async move {
            use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
            while let Ok(mut connection) = proxy.accept().await {
                if let Some(answer) = answer {
                    let _ = connection.read.read(&mut [0; 4096]).await;
                    let _ = connection.write.write_all(answer.as_bytes()).await;
                }
            }
        });

        let a = builder("a@localhost", pipe).start().await.unwrap();
        let connected = a.connect_to("b@localhost").at(&address).await;
        assert!(matches!(connected, Err(ConnectError::Unreachable { .. })), "{connected:?}");
        a.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_tls_and_one_without_are_told_the_difference() {
    let credentials = Authority::new().credentials("any@localhost").bind(Binding::Authority);
    let plain = builder("plain@localhost", TcpPipe).listen("127.0.0.1:0");
    let secure = builder("secure@localhost", TlsPipe::new(credentials)).listen("127.0.0.1:0");
    let (plain, secure) = (plain.start().await.unwrap(), secure.start().await.unwrap());
    for (from, to, cause) in [(&plain, &secure, "uses TLS"), (&secure, &plain, "does not use TLS")]
    {
        for _ in 0..TRIES {
            let connected = from.connect(to.name(), to.address().as_deref()).await;
            let Err(ConnectError::HandshakeFailed { why, .. }) = connected else {
                panic!("{connected:?}");
            };
            assert!(why.contains(cause), "{why}");
        }
    }
    tokio::join!(plain.shutdown(), secure.shutdown());
}

/// Goal: a node whose name differs from its certificate is refused by a peer that checks names, whether that peer dials
/// or listens, and even with the right cookie.
#[tokio::test]
async fn certificate_of_another_node_is_refused() {
    let authority = Authority::new();
    let (asks, asks_not) = (Binding::Node, Binding::Authority);
    // The columns are the dialler's and the listener's bindings, the names in their certificates, and whether they
    // connect.
    let table = [
        (asks, asks_not, "a@localhost", "b@localhost", true),
        (asks, asks_not, "a@localhost", "c@localhost", false),
        (asks, asks_not, "c@localhost", "b@localhost", true),
        (asks_not, asks, "a@localhost", "b@localhost", true),
        (asks_not, asks, "a@localhost", "c@localhost", true),
        (asks_not, asks, "c@localhost", "b@localhost", false),
    ];
    for (dials, listens, dialler, listener, is_let_in) in table {
        let pipe = |node, binding| TlsPipe::new(authority.credentials(node).bind(binding));
        let b = builder("b@localhost", pipe(listener, listens)).listen("127.0.0.1:0");
        let b = b.start().await.unwrap();
        let a = builder("a@localhost", pipe(dialler, dials)).start().await.unwrap();
        let connected = a.connect(b.name(), b.address().as_deref()).await;
        match &connected {
            Ok(()) if is_let_in => {}
            Err(ConnectError::HandshakeFailed { .. }) if !is_let_in => {}
            _ => panic!("{dialler} to {listener}: {connected:?}"),
        }
        assert!(is_let_in || b.nodes().is_empty());
        a.shutdown().await;
        b.shutdown().await;
    }
}
