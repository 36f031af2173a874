//! Nodes of one network that tell each other where they listen, by datagrams to a group.
//!
//! ```text
//!   a, new         ── Here{a, asks} ──▶ group, on each interface
//!   b, c           ── Here ──────────▶ group          at once, and then every two seconds
//! ```
//!
//! A datagram is read only if its tag proves the cookie. One that is played back has an old number, and counts for
//! nothing. Who is at an address is proven by the handshake.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use starlings_runtime::{BoxFuture, Incarnation, NodeId, NodeInstance};
use starlings_transport::Seal;
use tokio::net::UdpSocket;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::{DiscoveryError, LocalNode, Strategy};
use crate::interfaces::interfaces;
use crate::proto::places::{PLACES_MAX, Place};

/// What the datagrams are sealed for.
pub const PURPOSE: &str = "starlings multicast 1 ";

/// The group, unless a program names another one: of those that are free for use within an organization.
const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 192, 83, 84), 4367);

/// The group of IPv6: on one link.
const GROUP_6: Ipv6Addr = Ipv6Addr::new(0xff12, 0, 0, 0, 0, 0, 0x5354, 0x4c47);

/// Longest datagram. Bytes. Two names and an address have less than 600.
const DATAGRAM_BYTES_MAX: usize = 1024;

/// How long the first look waits for answers.
const ANSWERS_WAIT: Duration = Duration::from_millis(300);

/// How often a node says where it is.
const ROUND: Duration = Duration::from_secs(2);

/// What is heard this soon after news is reported with it: a node says on each interface where it is.
const GATHER: Duration = Duration::from_millis(20);

/// How long a node counts that says nothing more.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Shortest time between two answers, whoever asks.
const ANSWER_PAUSE: Duration = Duration::from_millis(50);

/// Uses UDP multicast to discover the nodes on the local network that have the same cookie.
#[derive(Debug)]
pub struct Multicast {
    group: SocketAddrV4,
    listening: Arc<Mutex<Option<Listening>>>,
}

impl Default for Multicast {
    fn default() -> Self {
        Self { group: GROUP, listening: Arc::default() }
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

impl Strategy for Multicast {
    fn url(&self) -> String {
        if self.group == GROUP {
            "multicast:".to_owned()
        } else {
            format!("multicast:{}", self.group)
        }
    }

    fn look(&self, here: &LocalNode) -> BoxFuture<'static, Result<Vec<Place>, DiscoveryError>> {
        let (group, listening, here) = (self.group, Arc::clone(&self.listening), here.clone());
        Box::pin(async move {
            let mut listening = listening.lock().await;
            if listening.is_none() {
                let opened = Listening::open(group);
                *listening = Some(opened.map_err(|error| DiscoveryError(error.to_string()))?);
            }
            match listening.as_mut() {
                Some(listening) => Ok(listening.round(&here).await),
                None => Ok(Vec::new()),
            }
        })
    }

    /// No delay, because each poll waits until it learns something new, and answers other nodes' queries meanwhile.
    fn interval(&self) -> Duration {
        Duration::ZERO
    }
}

/// What a node says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Said {
    node: NodeInstance,
    /// Grows with each datagram of this life.
    number: u64,
    /// Where it listens, if it does.
    address: Option<String>,
    /// Whether the others are to say the same at once.
    asks: bool,
}

/// What is known of another node.
#[derive(Debug)]
struct Heard {
    incarnation: Incarnation,
    number: u64,
    address: Option<String>,
    at: Instant,
}

/// The sockets, and who was heard.
#[derive(Debug)]
struct Listening {
    v4: (UdpSocket, Vec<Ipv4Addr>),
    v6: Option<(UdpSocket, Vec<u32>)>,
    /// Linux lets a socket join on 20 interfaces (`igmp_max_memberships`), and gives it the datagrams of all on
    /// which any socket has joined. These hold the further ones, and are never read.
    holders: Vec<Socket>,
    group: SocketAddrV4,
    heard: BTreeMap<NodeId, Heard>,
    number: u64,
    answered: Option<Instant>,
}

/// A socket that several nodes of a machine can have at once.
fn socket(domain: Domain, place: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_address(true)?;
    // These systems let two sockets have one port of all addresses only so.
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
    socket.bind(&place.into())?;
    UdpSocket::from_std(socket.into())
}

impl Listening {
    fn open(group: SocketAddrV4) -> io::Result<Self> {
        let any = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), group.port());
        let v4 = (socket(Domain::IPV4, any)?, Vec::new());
        // A machine may have no IPv6 at all.
        let any = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), group.port());
        let v6 = socket(Domain::IPV6, any).ok().map(|socket| (socket, Vec::new()));
        let (holders, heard, number, answered) = Default::default();
        let mut listening = Self { v4, v6, holders, group, heard, number, answered };
        listening.join()?;
        Ok(listening)
    }

    /// Joins the groups on the interfaces that there are now.
    fn join(&mut self) -> io::Result<()> {
        let (v4, v6) = interfaces()?;
        let (socket, group, mut holders) = (&self.v4.0, self.group.ip(), Vec::new());
        let join = |ip: &Ipv4Addr| {
            is_joined(socket.join_multicast_v4(*group, *ip))
                || hold(&mut holders, group, ip).is_ok()
        };
        self.v4.1 = v4.into_iter().filter(join).collect();
        // New ones, since an interface that is gone keeps its place in a socket. The old ones hold until here.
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

    /// Says where this node is, and listens for a while.
    async fn round(&mut self, here: &LocalNode) -> Vec<Place> {
        let is_first = self.number == 0;
        if !is_first {
            // An interface may have come or gone.
            let _ = self.join();
        }
        let mut end = Instant::now() + if is_first { ANSWERS_WAIT } else { ROUND };
        self.say(here, is_first).await;
        let (mut buffer, mut other) =
            (vec![0; DATAGRAM_BYTES_MAX + 1], vec![0; DATAGRAM_BYTES_MAX + 1]);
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
            let is_news = self.hear(&here.node.node, said, from);
            if asks && self.answered.is_none_or(|at| at.elapsed() > ANSWER_PAUSE) {
                self.answered = Some(Instant::now());
                self.say(here, false).await;
            }
            if is_news && !is_first {
                end = end.min(Instant::now() + GATHER);
            }
        }
        self.heard.retain(|_, heard| heard.at.elapsed() < SILENCE_MAX);
        let place = |(node, heard): (&NodeId, &Heard)| {
            Some(Place { address: heard.address.clone()?, node: Some(node.clone()) })
        };
        self.heard.iter().filter_map(place).collect()
    }

    /// Says where this node is, on each interface. By IPv4 last, so that this address counts where both are heard.
    async fn say(&mut self, here: &LocalNode, asks: bool) {
        let is_here = here.address.as_ref().and_then(|address| address.parse::<SocketAddr>().ok());
        // Nobody else can use such an address.
        let only_here = is_here.is_some_and(|address| address.ip().is_loopback());
        let mut say = || {
            self.number += 1;
            let (node, address) = (here.node.clone(), here.address.clone());
            let said = Said { node, number: self.number, address, asks };
            let mut bytes = postcard::to_allocvec(&said).unwrap_or_default();
            here.seal.seal(&mut bytes);
            bytes
        };
        let (first, second) = (say(), say());
        if let Some((socket, interfaces)) = self.v6.as_ref().filter(|_| !only_here) {
            for at in interfaces {
                if SockRef::from(socket).set_multicast_if_v6(*at).is_ok() {
                    let _ = socket.send_to(&first, (GROUP_6, self.group.port())).await;
                }
            }
        }
        let (socket, interfaces) = &self.v4;
        for ip in interfaces.iter().filter(|ip| !only_here || ip.is_loopback()) {
            if SockRef::from(socket).set_multicast_if_v4(ip).is_ok() {
                let _ = socket.send_to(&second, self.group).await;
            }
        }
    }

    /// Notes what another node says; whether that is news. Its address is none: it may have one for each interface.
    fn hear(&mut self, me: &NodeId, said: Said, from: SocketAddr) -> bool {
        let Said { node: NodeInstance { node, incarnation }, number, address, .. } = said;
        let known = self.heard.get(&node);
        let is_old = known.is_some_and(|it| (incarnation, number) <= (it.incarnation, it.number));
        if node == *me || is_old || known.is_none() && self.heard.len() >= PLACES_MAX {
            return false;
        }
        let address = match address.map(|address| seen(address, from)) {
            Some(None) => return false,
            address => address.flatten(),
        };
        let is_news = known.is_none_or(|it| it.incarnation != incarnation);
        self.heard.insert(node, Heard { incarnation, number, address, at: Instant::now() });
        is_news
    }
}

fn is_joined(joined: io::Result<()>) -> bool {
    joined.map_or_else(|error| error.kind() == io::ErrorKind::AddrInUse, |()| true)
}

/// Joins a group on an interface by the last of these sockets, or by a further one.
fn hold(holders: &mut Vec<Socket>, group: &Ipv4Addr, interface: &Ipv4Addr) -> io::Result<()> {
    if !holders.last().is_some_and(|last| is_joined(last.join_multicast_v4(group, interface))) {
        let further = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
        further.join_multicast_v4(group, interface)?;
        holders.push(further);
    }
    Ok(())
}

/// The address of a node that listens on all interfaces is its port at the host that its datagram came from; `None` if
/// it does not listen there.
fn seen(address: String, mut from: SocketAddr) -> Option<String> {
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

/// A datagram and its sender. Waits for ever without a socket.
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

    fn here(name: &str, cookie: &[u8]) -> LocalNode {
        let node = NodeInstance {
            node: format!("{name}@h").parse().unwrap(),
            incarnation: Incarnation(1),
        };
        let seal = Seal::new(&Cookie::new(cookie), PURPOSE);
        LocalNode::new(node, Some(format!("127.0.0.1:{}", name.len())), seal, None)
    }

    fn group() -> Multicast {
        let free = std::net::UdpSocket::bind("0.0.0.0:0").unwrap().local_addr().unwrap();
        Multicast::new(SocketAddrV4::new(*GROUP.ip(), free.port())).unwrap()
    }

    /// Goal: nodes with one cookie find each other within a second, and others are strangers.
    #[tokio::test]
    async fn nodes_with_one_cookie_hear_each_other() {
        let group = group();
        let place = |name: &str| Place {
            address: format!("127.0.0.1:{}", name.len()),
            node: Some(format!("{name}@h").parse().unwrap()),
        };
        let [a, b, stranger] = [(); 3].map(|()| Multicast::new(group.group).unwrap());
        let (one, other) = (here("a", b"secret"), here("bb", b"secret"));
        assert_eq!(a.look(&one).await, Ok(Vec::new()));
        let finds = async |by: &Multicast, here: &LocalNode, found: &str| {
            while by.look(here).await != Ok(vec![place(found)]) {}
        };
        let both = async { tokio::join!(finds(&a, &one, "bb"), finds(&b, &other, "a")) };
        tokio::time::timeout(Duration::from_secs(30), both).await.unwrap();
        let asks = here("ccc", b"other");
        let (first, second) = tokio::join!(a.look(&one), stranger.look(&asks));
        assert_eq!((first, second), (Ok(vec![place("bb")]), Ok(Vec::new())));
    }

    /// Goal: what is cut, changed, from another cluster or played back counts for nothing.
    #[tokio::test]
    async fn datagrams_that_prove_nothing_are_dropped() {
        let mut listening = Listening::open(group().group).unwrap();
        let (me, from) = ("a@h".parse().unwrap(), "10.0.0.2:4367".parse().unwrap());
        let other = here("bb", b"secret");
        let said = |number, address: &str| {
            let address = Some(address.to_owned());
            Said { node: other.node.clone(), number, address, asks: false }
        };
        let mut sealed = postcard::to_allocvec(&said(1, "h:1")).unwrap();
        other.seal.seal(&mut sealed);
        assert_eq!(read(&other.seal, &sealed), Some(said(1, "h:1")));
        for len in 0..sealed.len() {
            assert_eq!(read(&other.seal, &sealed[..len]), None);
            let mut changed = sealed.clone();
            changed[len] ^= 1;
            assert_eq!(read(&other.seal, &changed), None);
        }
        assert_eq!(read(&here("bb", b"other").seal, &sealed), None);
        assert!(listening.hear(&me, said(5, "0.0.0.0:7"), from));
        assert_eq!(listening.heard[&other.node.node].address.as_deref(), Some("10.0.0.2:7"));
        assert!(!listening.hear(&me, said(4, "h:1"), from), "played back");
        assert!(!listening.hear(&me, said(6, "0.0.0.0:7"), "[fe80::1]:1".parse().unwrap()));
        assert!(!listening.hear(&other.node.node, said(7, "h:1"), from), "its own");
        assert!(!listening.hear(&me, said(8, "[::]:7"), "[fe80::1]:1".parse().unwrap()), "by IPv6");
        assert_eq!(listening.heard[&other.node.node].address.as_deref(), Some("[fe80::1]:7"));
    }
}
