//! Tests of which address is dialled when several are known or requested for one node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{BoxFuture, NodeId};
use tokio::time::Instant;

use crate::dial;
use crate::pipe::{Connection, DialError, MemoryNetwork, MemoryPipe, Pipe, PipeListener};
use crate::proto::book::ADDRESSES_MAX;
use crate::testing::{Net, Node};

/// Goal: an address learned from another node is tried if the program's address does not work, but does not replace it.
#[tokio::test(start_paused = true)]
async fn addresses_from_peers_come_after_configured_ones() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    network.swallow("x");
    a.hub.book(|book| book.give(&b.id(), "memory:x".to_owned()));
    a.hub.learn_address(&b.id(), b.address.clone());
    dial::connect(a.hub.clone(), b.id(), None).await.unwrap();
    assert_eq!(a.hub.book(|book| book.addresses(&b.id())), ["memory:x", "memory:b"]);
    a.disconnect(&b);
    a.hub.wait_until_disconnected(&b.id()).await;
    // An address to which the program has connected takes precedence from then on.
    a.connect(&b).await.unwrap();
    assert_eq!(a.hub.book(|book| book.addresses(&b.id())), ["memory:b"]);
}

/// Goal: a caller that names the right address does not wait for a dial to an address that does not answer.
#[tokio::test(start_paused = true)]
async fn address_that_is_asked_for_later_is_tried_at_once() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    network.swallow("x");
    let from = Instant::now();
    let nowhere = tokio::spawn(dial::connect(a.hub.clone(), b.id(), Some("memory:x".to_owned())));
    tokio::time::sleep(Duration::from_millis(100)).await;
    a.connect(&b).await.unwrap();
    assert_eq!(nowhere.await.unwrap(), Ok(()), "the first caller is connected too");
    assert!(from.elapsed() < Duration::from_secs(1), "{:?}", from.elapsed());
    assert_eq!(a.hub.book(|book| book.addresses(&b.id())), ["memory:b"]);
}

/// Resolves one address to the nodes `b`, `c` and `d`, as the DNS name of a service might.
#[derive(Debug)]
struct Service(Arc<MemoryPipe>);

impl Pipe for Service {
    fn check(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn dial_beside(
        &self,
        _: &str,
        remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        self.0.dial(remote.unwrap_or("memory:b"))
    }

    fn dial_elsewhere(
        &self,
        _: &str,
        others: &[String],
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let mut places = ["memory:b", "memory:c", "memory:d"].into_iter();
        let next = places.find(|place| others.iter().all(|other| other != place));
        self.0.dial(next.unwrap_or("memory:nowhere"))
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        self.0.listen(address)
    }
}

/// Goal: a node is reached by a name that also resolves to other nodes, even if those come first.
#[tokio::test(start_paused = true)]
async fn where_another_node_answers_the_next_place_of_the_address_is_tried() {
    let network = MemoryNetwork::default();
    let net = Net::Memory(network.clone());
    let pipe = Arc::new(Service(network.pipe("a")));
    let a = Node::start_over(pipe, &net, "a", 1, |_, _| {}).await;
    let mut nodes = Vec::new();
    for name in ["b", "c", "d"] {
        nodes.push(Node::start(&net, name).await);
    }
    for node in nodes.iter().rev() {
        a.connect_at(node.id(), "the service").await.unwrap();
        a.talks_to(node, "a word").await;
    }
    let error = a.connect_at("x@h".parse().unwrap(), "the service").await.unwrap_err();
    assert!(error.to_string().contains("the node at that address is named d@h"), "{error}");
}

/// Sequence: a dial to the right address is in progress, and another caller asks for the node at a wrong one.
#[tokio::test(start_paused = true)]
async fn address_that_is_asked_for_later_spoils_no_dial() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    for (name, is_known) in [("b", false), ("c", true)] {
        let b = Node::start(&net, name).await;
        let address = (!is_known).then(|| b.address.clone());
        if is_known {
            a.hub.book(|book| book.give(&b.id(), b.address.clone()));
        }
        let connect = |address| dial::connect(a.hub.clone(), b.id(), address);
        let nowhere = || Some("memory:nowhere".to_owned());
        let outcomes = tokio::join!(connect(address), connect(nowhere()), connect(nowhere()));
        assert_eq!(outcomes, (Ok(()), Ok(()), Ok(())), "{name}");
        assert_eq!(a.hub.book(|book| book.addresses(&b.id())), [&*b.address]);
    }
}

/// Sequence: the address book fills up with other nodes, and then the program connects.
#[tokio::test(start_paused = true)]
async fn full_address_book_keeps_nobody_from_connecting() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    for index in 0..ADDRESSES_MAX {
        a.hub
            .book(|book| book.give(&format!("n{index}@h").parse().unwrap(), "memory:n".to_owned()));
    }
    a.connect(&b).await.unwrap();
    assert!(a.hub.may_connect(&b.id()));
}

/// Sequence: a caller connects to an address where nobody answers. Meanwhile another caller asks for the
/// node, whose address is known.
#[tokio::test(start_paused = true)]
async fn known_address_is_tried_too_when_somebody_asks_for_the_node() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let b = Node::start(&net, "b").await;
    let _takes_no_connection = net.pipe("hole").listen("memory:hole").await.unwrap();
    a.hub.book(|book| book.give(&b.id(), b.address.clone()));
    let first = dial::connect(a.hub.clone(), b.id(), Some("memory:hole".to_owned()));
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(dial::connect(a.hub.clone(), b.id(), None).await, Ok(()));
    assert_eq!(first.await, Ok(()));
}

/// Goal: a dial is not restarted when another caller asks for the same node.
#[tokio::test(start_paused = true)]
async fn dial_continues_when_somebody_else_asks_for_the_node() {
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let b = "b@h".parse::<NodeId>().unwrap();
    let listener = net.pipe("hole").listen("memory:hole").await.unwrap();
    a.hub.book(|book| book.give(&b, "memory:hole".to_owned()));
    let _first = dial::connect(a.hub.clone(), b.clone(), Some("memory:hole".to_owned()));
    let _taken = listener.accept().await.unwrap();
    let _second = dial::connect(a.hub.clone(), b, None);
    let again = tokio::time::timeout(Duration::from_secs(1), listener.accept()).await;
    assert!(again.is_err(), "the node is dialled only once");
}
