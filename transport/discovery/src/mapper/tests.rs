//! Tests of nodes that register with each other on a port that only the test uses.

#[expect(unreachable_pub, reason = "the tests of other packages export it")]
#[path = "../../../../tests/src/ports.rs"]
mod ports;

use starlings_runtime::Incarnation;
use starlings_transport::Cookie;
use tokio::io::AsyncWriteExt as _;

use self::ports::free_address;
use super::*;
use crate::testing::DEADLINE;

fn node(name: &str, incarnation: u64) -> NodeInstance {
    let node = format!("{name}@localhost").parse().unwrap();
    NodeInstance { node, incarnation: Incarnation(incarnation) }
}

fn cluster(cookie: u8) -> ([u8; 16], Seal) {
    ([cookie; 16], Seal::new(&Cookie::new([cookie; 16]), NAMES_PURPOSE))
}

fn mapper(place: SocketAddr, cookie: u8, name: &str) -> Arc<Mapper> {
    Mapper::new(place, cluster(cookie), &node(name, 1), Some(format!("{name}:1")))
}

/// Returns a node that looks up names, but does not register its own.
fn asks(place: SocketAddr) -> Locator {
    Locator(Mapper::new(place, cluster(1), &node("asks", 1), None))
}

impl Locator {
    async fn finds(&self, name: &str, address: &str) {
        let found = async {
            while self.locate(&node(name, 1).node).unwrap().await.as_deref() != Some(address) {
                tokio::task::yield_now().await;
            }
        };
        timeout(DEADLINE, found).await.unwrap_or_else(|_| panic!("{name} is not at {address}"));
    }
}

fn start(mapper: Arc<Mapper>) -> tokio::task::JoinHandle<()> {
    tokio::spawn(mapper.drive())
}

async fn until_names(place: SocketAddr, names: &[&str]) {
    let known = async {
        loop {
            let mut known: Vec<_> = names_at(place)
                .await
                .unwrap_or_default()
                .into_iter()
                .map(|it| it.address)
                .collect();
            known.sort_unstable();
            if known == names {
                return;
            }
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, known).await.expect("the expected names should be listed in time");
}

/// Goal: whichever node exits, the names of the remaining nodes are still served.
#[tokio::test]
#[ignore = "real time"]
async fn another_node_takes_over() {
    let place = free_address();
    let names = ["a", "b", "c", "d"];
    let mut nodes: Vec<_> = names.iter().map(|name| start(mapper(place, 1, name))).collect();
    until_names(place, &["a:1", "b:1", "c:1", "d:1"]).await;
    let asks = asks(place);
    asks.finds("c", "c:1").await;
    assert!(asks.locate(&"c@elsewhere".parse().unwrap()).is_none());
    for left in [&["b:1", "c:1", "d:1"][..], &["c:1", "d:1"], &["d:1"]] {
        nodes.remove(0).abort();
        until_names(place, left).await;
    }
    nodes.remove(0).abort();
}

/// Goal: if two processes have the same name, lookups find the later one. Each cluster has its own namespace.
#[tokio::test]
#[ignore = "real time"]
async fn the_later_process_has_the_name() {
    let place = free_address();
    let first = start(mapper(place, 1, "a"));
    until_names(place, &["a:1"]).await;
    let later = Mapper::new(place, cluster(1), &node("a", 2), Some("later:1".to_owned()));
    let second = start(later);
    let other = start(mapper(place, 2, "a"));
    until_names(place, &["a:1", "later:1"]).await;
    asks(place).finds("a", "later:1").await;
    second.abort();
    asks(place).finds("a", "a:1").await;
    for task in [first, other] {
        task.abort();
    }
}

/// Registers a name. The registration lasts while the returned stream is open.
async fn register(place: SocketAddr, request: Request) -> TcpStream {
    let (answer, stream) = ask(place, &request).await.unwrap();
    assert_eq!(answer, Answer::Registered);
    stream
}

const fn unproven(named: NamedNode) -> Request {
    Request::Announce(Entry { named, proof: None })
}

/// Sequence: before a node starts, an unauthenticated client registers the node's name twice: once without a
/// proof, and once with a MAC made from another cookie.
#[tokio::test]
#[ignore = "real time"]
async fn a_name_without_the_cookie_leads_nowhere() {
    let place = free_address();
    let serves = start(mapper(place, 1, "a"));
    until_names(place, &["a:1"]).await;
    let named = |cookie| NamedNode {
        cluster: [cookie; 16],
        node: "b@localhost".to_owned(),
        address: "stranger:1".to_owned(),
    };
    let _plain = register(place, unproven(named(1))).await;
    let entry = Entry::sealed(named(1), Incarnation(u64::MAX), &cluster(2).1);
    let _sealed = register(place, Request::Announce(entry)).await;
    let asks = asks(place);
    let b = node("b", 1).node;
    assert_eq!(asks.locate(&b).unwrap().await, None);
    let why = asks.explain(&b).await.unwrap();
    assert!(why.contains("not authenticated"), "{why}");
    let _other =
        register(place, unproven(NamedNode { node: "c@localhost".to_owned(), ..named(2) })).await;
    let why = asks.explain(&node("c", 1).node).await.unwrap();
    assert!(why.contains("the cookies differ"), "{why}");
    let real = start(mapper(place, 1, "b"));
    asks.finds("b", "b:1").await;
    // The list without proofs has the real address too.
    until_names(place, &["a:1", "b:1", "stranger:1"]).await;
    for task in [serves, real] {
        task.abort();
    }
}

/// Goal: nodes find each other while the process that holds the port is suspended. The operating system still accepts
/// connections for that process, but nothing answers them.
#[tokio::test]
#[ignore = "real time"]
async fn a_server_that_hangs_hides_nobody() {
    let place = free_address();
    let _hangs = std::net::TcpListener::bind(place).unwrap();
    let nodes = ["a", "b", "c"].map(|name| start(mapper(place, 1, name)));
    let asks = asks(place);
    for (name, address) in [("a", "a:1"), ("b", "b:1"), ("c", "c:1")] {
        asks.finds(name, address).await;
    }
    for node in &nodes {
        node.abort();
    }
}

/// Goal: unauthenticated clients that fill all connection slots can neither keep a node of the cluster out, nor evict a
/// node that has authenticated.
#[tokio::test]
#[ignore = "real time"]
async fn a_node_gets_in_when_unauthenticated_connections_fill_the_handshake_limit() {
    let place = free_address();
    let listener = TcpListener::bind(place).await.unwrap();
    let serves = mapper(place, 1, "a");
    let server = Server::new(serves.me().unwrap(), cluster(1).1);
    let serving = tokio::spawn({
        let server = Arc::clone(&server);
        async move { server.serve(&listener, 8).await }
    });
    let stranger = |number: u32| {
        let node = format!("{number}@h");
        let address = "x:1".to_owned();
        register(place, unproven(NamedNode { cluster: [9; 16], node, address }))
    };
    let known = mapper(place, 1, "b").me().unwrap();
    let _known = register(place, Request::Announce(known.clone())).await;
    let mut strangers = Vec::new();
    for number in 0..40 {
        strangers.push(stranger(number).await);
    }
    let late = mapper(place, 1, "c").me().unwrap();
    let _late = register(place, Request::Announce(late.clone())).await;
    let entries = server.entries();
    assert!(entries.contains(&known) && entries.contains(&late), "{entries:?}");
    assert!(entries.len() <= 9, "{}", entries.len());
    serving.abort();
}

/// Goal: invalid bytes close the connection that sent them, and affect nothing else.
#[tokio::test]
#[ignore = "real time"]
async fn bytes_that_are_no_message_are_refused() {
    let place = free_address();
    let node = start(mapper(place, 1, "a"));
    until_names(place, &["a:1"]).await;
    for bytes in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], b"STN\x01\xff\xff\xff\xff", b"STN\x01\x01\0\0\0\x09"]
    {
        let mut stream = TcpStream::connect(place).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        let read = timeout(DEADLINE, stream.read_to_end(&mut answer)).await.unwrap();
        assert!(read.is_err() || answer.is_empty());
    }
    until_names(place, &["a:1"]).await;
    node.abort();
}

/// Goal: registrations by unauthenticated clients are limited in number and in size, and a node can still register after
/// them.
#[tokio::test]
#[ignore = "real time"]
async fn of_4096_registrations_of_strangers_few_are_kept_and_no_long_one() {
    const PLACES: usize = 256;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = listener.local_addr().unwrap();
    let server = Server::new(mapper(place, 1, "a").me().unwrap(), cluster(1).1);
    let serving = tokio::spawn({
        let server = Arc::clone(&server);
        async move { server.serve(&listener, PLACES).await }
    });
    let stranger = |node, address| unproven(NamedNode { cluster: [9; 16], node, address });
    for (name, address) in [(254, 1), (1, 129), (1 << 20, 1)] {
        let long = stranger("n".repeat(name) + "@h", "x".repeat(address));
        assert!(ask(place, &long).await.is_err(), "{name}, {address}");
    }
    for number in 0..4096 {
        let mut held = register(place, stranger(format!("{number}@h"), "x:1".to_owned())).await;
        tokio::spawn(async move { held.read_u8().await });
    }
    let late = mapper(place, 1, "b").me().unwrap();
    let _late = register(place, Request::Announce(late.clone())).await;
    let entries = server.entries();
    assert!(entries.contains(&late) && entries.len() <= PLACES + 1, "{}", entries.len());
    serving.abort();
}
