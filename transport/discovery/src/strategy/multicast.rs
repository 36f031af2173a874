//! Discovery by UDP multicast, in which the nodes of one network announce their addresses to each other.
//!
//! ```text
//!   a, new         ── Here{a, asks} ──▶ group, on each interface
//!   b, c           ── Here ──────────▶ group          at once, and then every two seconds
//! ```
//!
//! A datagram is accepted only if its tag proves knowledge of the cookie. A replayed datagram has an old sequence
//! number and is ignored. The handshake later proves which node is at an address.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{BoxFuture, Incarnation, NodeId, NodeInstance};
use starlings_transport::internal::discovery::Seal;
use tokio::net::UdpSocket;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::{DiscoveryError, DiscoveryStrategy, LocalNode};
use crate::interfaces::interfaces;
use crate::proto::places::{DiscoveredNode, PLACES_MAX};

/// The domain separator of the seal that authenticates multicast datagrams.
pub const PURPOSE: &str = "starlings multicast 1 ";

/// The default IPv4 group, from the organization-local scope.
const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 192, 83, 84), 4367);

/// The IPv6 group, which has link-local scope.
const GROUP_6: Ipv6Addr = Ipv6Addr::new(0xff12, 0, 0, 0, 0, 0, 0x5354, 0x4c47);

/// Largest datagram, in bytes. Two names and an address take less than 600.
const DATAGRAM_BYTES_MAX: usize = 1024;

/// How long the first poll waits for answers.
const ANSWERS_WAIT: Duration = Duration::from_millis(300);

/// How often a node announces its address.
const ROUND: Duration = Duration::from_secs(2);

/// How long a poll continues after it hears of a new node, since that node announces itself on each interface.
const BATCH_WINDOW: Duration = Duration::from_millis(20);

/// How long a silent node stays in the results.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Shortest interval between two answers, regardless of who asks.
const ANSWER_PAUSE: Duration = Duration::from_millis(50);

/// Uses UDP multicast to discover the nodes on the local network that have the same cookie.
///
/// Every 2 s, a node announces its address on all interfaces, to 239.192.83.84 and `ff12::5354:4c47` on UDP port 4367.
/// Announcements are authenticated, but not encrypted.
#[derive(Debug)]
pub struct Multicast {
    group: SocketAddrV4,
    listener: Arc<Mutex<Option<Listener>>>,
}

impl Default for Multicast {
    fn default() -> Self {
        Self { group: GROUP, listener: Arc::default() }
    }
}

impl Multicast {
    /// Creates a strategy with a custom IPv4 multicast group, whose port is also used for IPv6. Returns `None` if the
    /// address is not a multicast address.
    #[must_use]
    pub fn new(group: SocketAddrV4) -> Option<Self> {
        group.ip().is_multicast().then(|| Self { group, ..Self::default() })
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let group = text.parse().ok().and_then(Self::new);
        group.ok_or_else(|| {
            "expected an IPv4 multicast group and port, such as 239.192.83.84:4367".to_owned()
        })
    }
}

impl DiscoveryStrategy for Multicast {
    fn url(&self) -> String {
        if self.group == GROUP {
            "multicast:".to_owned()
        } else {
            format!("multicast:{}", self.group)
        }
    }

    fn look(
        &self,
        here: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let group = self.group;
        let listener = Arc::clone(&self.listener);
        let here = here.clone();
        Box::pin(async move {
            let mut listener = listener.lock().await;
            if listener.is_none() {
                let opened = Listener::open(group);
                *listener = Some(opened.map_err(|error| DiscoveryError(error.to_string()))?);
            }
            match listener.as_mut() {
                Some(listener) => Ok(listener.round(&here).await),
                None => Ok(Vec::new()),
            }
        })
    }

    /// No delay, because each poll waits until it learns something new, and answers other nodes' queries meanwhile.
    fn interval(&self) -> Duration {
        Duration::ZERO
    }
}

/// A node's announcement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Said {
    node: NodeInstance,
    /// A sequence number that increases with each datagram of this incarnation.
    number: u64,
    /// The node's listening address, if it has one.
    address: Option<String>,
    /// Whether the receivers should announce themselves immediately.
    asks: bool,
}

/// The latest announcement of another node.
#[derive(Debug)]
struct Heard {
    incarnation: Incarnation,
    number: u64,
    address: Option<String>,
    at: Instant,
}

/// The sockets, and the nodes that have been heard.
#[derive(Debug)]
struct Listener {
    v4: (UdpSocket, Vec<Ipv4Addr>),
    v6: Option<(UdpSocket, Vec<u32>)>,
    /// Extra sockets that only hold group memberships, and are never read. Linux lets one socket join on 20 interfaces
    /// (`igmp_max_memberships`), but delivers datagrams from every interface on which any socket has joined.
    holders: Vec<Socket>,
    group: SocketAddrV4,
    heard: OrdMap<NodeId, Heard>,
    number: u64,
    answered: Option<Instant>,
}

/// Whether a node announces itself only on this machine. A loopback address is of no use to others, and a short cookie could be
/// guessed from a datagram.
fn stays_on_loopback(here: &LocalNode) -> bool {
    let address = here.address.as_ref().and_then(|address| address.parse::<SocketAddr>().ok());
    address.is_some_and(|address| address.ip().is_loopback()) || here.seal.stays_on_loopback()
}

/// Opens a socket whose port several nodes of a machine can share.
fn socket(domain: Domain, address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_address(true)?;
    // These systems need `SO_REUSEPORT` for two sockets to bind the same port on the wildcard address.
    #[cfg(any(
        target_vendor = "apple",
        target_os = "dragonfly",
        target_os = "freebsd",
        target_os = "netbsd",
        target_os = "openbsd"
    ))]
    socket.set_reuse_port(true)?;
    if domain == Domain::IPV6 {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

impl Listener {
    fn open(group: SocketAddrV4) -> io::Result<Self> {
        let any = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), group.port());
        let v4 = (socket(Domain::IPV4, any)?, Vec::new());
        // A machine may have no IPv6 at all.
        let any = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), group.port());
        let v6 = socket(Domain::IPV6, any).ok().map(|socket| (socket, Vec::new()));
        let (holders, heard, number, answered) = Default::default();
        let mut listener = Self { v4, v6, holders, group, heard, number, answered };
        listener.join()?;
        Ok(listener)
    }

    /// Joins the groups on the interfaces that currently exist.
    fn join(&mut self) -> io::Result<()> {
        let (v4, v6) = interfaces()?;
        let socket = &self.v4.0;
        let group = self.group.ip();
        let mut holders = Vec::new();
        let join = |ip: &Ipv4Addr| {
            is_joined(socket.join_multicast_v4(*group, *ip))
                || hold(&mut holders, group, ip).is_ok()
        };
        self.v4.1 = v4.into_iter().filter(join).collect();
        // Replace the sockets, since a vanished interface still uses up one of a socket's memberships. The old sockets
        // keep their memberships until this point.
        self.holders = holders;
        if let Some((socket, joined)) = &mut self.v6 {
            let join = |at: &u32| is_joined(socket.join_multicast_v6(&GROUP_6, *at));
            *joined = v6.into_iter().filter(join).collect();
        }
        if self.v4.1.is_empty() && self.v6.as_ref().is_none_or(|(_, joined)| joined.is_empty()) {
            return Err(io::Error::other(
                "no network interface on this machine supports multicast: use another strategy",
            ));
        }
        Ok(())
    }

    /// Announces this node, and listens for one round.
    async fn round(&mut self, here: &LocalNode) -> Vec<DiscoveredNode> {
        let is_first = self.number == 0;
        if !is_first {
            // An interface may have come or gone.
            let _ = self.join();
        }
        let mut end = Instant::now() + if is_first { ANSWERS_WAIT } else { ROUND };
        self.announce(here, is_first).await;
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX + 1];
        let mut other = vec![0; DATAGRAM_BYTES_MAX + 1];
        loop {
            let received = tokio::select! {
                () = sleep_until(end) => break,
                received = receive(Some(&self.v4.0), &mut buffer) => {
                    received.map(|(len, from)| (buffer.get(..len).unwrap_or_default(), from))
                }
                received = receive(self.v6.as_ref().map(|it| &it.0), &mut other) => {
                    received.map(|(len, from)| (other.get(..len).unwrap_or_default(), from))
                }
            };
            let Ok((bytes, from)) = received else { break };
            let Some(said) = read(&here.seal, bytes) else { continue };
            let asks = said.asks;
            let is_new = self.on_announcement(&here.node, said, from);
            if asks && self.answered.is_none_or(|at| at.elapsed() > ANSWER_PAUSE) {
                self.answered = Some(Instant::now());
                self.announce(here, false).await;
            }
            if is_new && !is_first {
                end = end.min(Instant::now() + BATCH_WINDOW);
            }
        }
        self.heard.retain(|_, heard| heard.at.elapsed() < SILENCE_MAX);
        let discovered = |(node, heard): (&NodeId, &Heard)| {
            Some(DiscoveredNode { address: heard.address.clone()?, node: Some(node.clone()) })
        };
        self.heard.iter().filter_map(discovered).collect()
    }

    /// Announces this node on each interface. IPv4 goes last, so that its address wins where both are heard.
    async fn announce(&mut self, here: &LocalNode, asks: bool) {
        let is_loopback = stays_on_loopback(here);
        let mut next_datagram = || {
            self.number += 1;
            let node = here.node.clone();
            let address = here.address.clone();
            let said = Said { node, number: self.number, address, asks };
            let mut bytes = postcard::to_vec(&said).unwrap_or_default();
            here.seal.seal(&mut bytes);
            bytes
        };
        let first = next_datagram();
        let second = next_datagram();
        if let Some((socket, interfaces)) = self.v6.as_ref().filter(|_| !is_loopback) {
            for at in interfaces {
                if SockRef::from(socket).set_multicast_if_v6(*at).is_ok() {
                    let _ = socket.send_to(&first, (GROUP_6, self.group.port())).await;
                }
            }
        }
        let (socket, interfaces) = &self.v4;
        for ip in interfaces.iter().filter(|ip| !is_loopback || ip.is_loopback()) {
            if SockRef::from(socket).set_multicast_if_v4(ip).is_ok() {
                let _ = socket.send_to(&second, self.group).await;
            }
        }
    }

    /// Records an announcement, and returns whether the node or its incarnation is new. A changed address does not
    /// count as new, since a node may have one for each interface. Another process with this node's name is recorded too.
    fn on_announcement(&mut self, me: &NodeInstance, said: Said, from: SocketAddr) -> bool {
        let is_own = said.node == *me;
        let Said { node: NodeInstance { node, incarnation }, number, address, .. } = said;
        let known = self.heard.get(&node);
        let is_old = known.is_some_and(|it| (incarnation, number) <= (it.incarnation, it.number));
        if is_own || is_old || known.is_none() && self.heard.len() >= PLACES_MAX {
            return false;
        }
        let address = match address {
            Some(address) => {
                let Some(address) = resolve_wildcard(address, from) else { return false };
                Some(address)
            }
            None => None,
        };
        let is_new = known.is_none_or(|it| it.incarnation != incarnation);
        self.heard.insert(node, Heard { incarnation, number, address, at: Instant::now() });
        is_new
    }
}

fn is_joined(joined: io::Result<()>) -> bool {
    joined.map_or_else(|error| error.kind() == io::ErrorKind::AddrInUse, |()| true)
}

/// Joins a group on an interface with the last of these sockets, or with a new socket if that fails.
fn hold(holders: &mut Vec<Socket>, group: &Ipv4Addr, interface: &Ipv4Addr) -> io::Result<()> {
    if !holders.last().is_some_and(|last| is_joined(last.join_multicast_v4(group, interface))) {
        let further = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
        further.join_multicast_v4(group, interface)?;
        holders.push(further);
    }
    Ok(())
}

/// Replaces a wildcard host with the host that the datagram came from. Returns `None` if the node does not listen on
/// that address family.
fn resolve_wildcard(address: String, mut from: SocketAddr) -> Option<String> {
    match address.parse::<SocketAddr>() {
        Ok(any) if any.ip().is_unspecified() => {
            from.set_port(any.port());
            (any.is_ipv6() || from.is_ipv4()).then(|| from.to_string())
        }
        _ => Some(address),
    }
}

fn read(seal: &Seal, bytes: &[u8]) -> Option<Said> {
    postcard::from_bytes(seal.open(bytes)?).ok()
}

/// Receives a datagram and its sender's address. Never completes if there is no socket.
async fn receive(socket: Option<&UdpSocket>, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
    match socket {
        Some(socket) => socket.recv_from(buffer).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use starlings_transport::Cookie;

    use super::*;
    use crate::testing::DEADLINE;

    fn here(name: &str, cookie: &[u8]) -> LocalNode {
        let node = NodeInstance {
            node: format!("{name}@h").parse().unwrap(),
            incarnation: Incarnation(1),
        };
        let seal = Seal::new(&Cookie::new(cookie), PURPOSE);
        LocalNode::new(node, Some(format!("127.0.0.1:{}", name.len())), seal, None)
    }

    #[test]
    fn a_node_with_a_short_cookie_announces_itself_only_on_loopback() {
        let silent = |cookie| LocalNode { address: None, ..here("a", cookie) };
        assert!(stays_on_loopback(&silent(b"secret")));
        assert!(!stays_on_loopback(&silent(b"0123456789abcdef")));
    }

    /// Returns a group with a port of its own, and the socket that reserves the port.
    fn group() -> (SocketAddrV4, UdpSocket) {
        let reserved = socket(Domain::IPV4, (Ipv4Addr::UNSPECIFIED, 0).into()).unwrap();
        (SocketAddrV4::new(*GROUP.ip(), reserved.local_addr().unwrap().port()), reserved)
    }

    /// Goal: nodes with the same cookie find each other within a second, and ignore other nodes.
    #[tokio::test]
    #[ignore = "real time"]
    async fn nodes_with_one_cookie_hear_each_other() {
        let (group, _reserved) = group();
        let discovered = |name: &str| DiscoveredNode {
            address: format!("127.0.0.1:{}", name.len()),
            node: Some(format!("{name}@h").parse().unwrap()),
        };
        let [a, b, stranger] = [(); 3].map(|()| Multicast::new(group).unwrap());
        let one = here("a", b"secret");
        let other = here("bb", b"secret");
        assert_eq!(a.look(&one).await, Ok(Vec::new()));
        let finds = async |by: &Multicast, here: &LocalNode, found: &str| {
            while by.look(here).await != Ok(vec![discovered(found)]) {}
        };
        let both = async { tokio::join!(finds(&a, &one, "bb"), finds(&b, &other, "a")) };
        tokio::time::timeout(DEADLINE, both).await.unwrap();
        let asks = here("ccc", b"other");
        let (first, second) = tokio::join!(a.look(&one), stranger.look(&asks));
        assert_eq!((first, second), (Ok(vec![discovered("bb")]), Ok(Vec::new())));
    }

    /// Goal: a datagram that is truncated, altered, replayed or from another cluster is ignored.
    #[tokio::test]
    #[ignore = "real time"]
    async fn datagrams_that_prove_nothing_are_dropped() {
        let (group, _reserved) = group();
        let mut listener = Listener::open(group).unwrap();
        let me = here("a", b"secret").node;
        let from = "10.0.0.2:4367".parse().unwrap();
        let other = here("bb", b"secret");
        let said = |number, address: &str| {
            let address = Some(address.to_owned());
            Said { node: other.node.clone(), number, address, asks: false }
        };
        let mut sealed = postcard::to_vec(&said(1, "h:1")).unwrap();
        other.seal.seal(&mut sealed);
        assert_eq!(read(&other.seal, &sealed), Some(said(1, "h:1")));
        for len in 0..sealed.len() {
            assert_eq!(read(&other.seal, &sealed[..len]), None);
            let mut changed = sealed.clone();
            changed[len] ^= 1;
            assert_eq!(read(&other.seal, &changed), None);
        }
        assert_eq!(read(&here("bb", b"other").seal, &sealed), None);
        assert!(listener.on_announcement(&me, said(5, "0.0.0.0:7"), from));
        assert_eq!(listener.heard[&other.node.node].address.as_deref(), Some("10.0.0.2:7"));
        assert!(
            !listener.on_announcement(&me, said(4, "h:1"), from),
            "a replayed announcement is ignored"
        );
        assert!(!listener.on_announcement(
            &me,
            said(6, "0.0.0.0:7"),
            "[fe80::1]:1".parse().unwrap()
        ));
        assert!(
            !listener.on_announcement(&other.node, said(7, "h:1"), from),
            "a node ignores its own announcement"
        );
        assert!(
            !listener.on_announcement(&me, said(8, "[::]:7"), "[fe80::1]:1".parse().unwrap()),
            "a wildcard address from a link-local IPv6 sender is ignored"
        );
        assert_eq!(listener.heard[&other.node.node].address.as_deref(), Some("[fe80::1]:7"));

        let node = NodeInstance { incarnation: Incarnation(2), ..me.clone() };
        assert!(
            listener.on_announcement(&me, Said { node, ..said(1, "h:2") }, from),
            "another process with this node's name is found"
        );
    }
}
