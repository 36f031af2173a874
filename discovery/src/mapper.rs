//! The port mapper: which node of a machine listens where.
//!
//! ```text
//!   first node     binds the well-known port, and serves the names of all
//!   second node    does the same at the reserve, the port below it
//!   all nodes      register at both, and keep the connections: they end with the node
//!   anybody        asks both for all names
//! ```
//!
//! When a node that serves ends, the others race for its port, and register with the one that gets it. When it hangs,
//! the names are still served by the other one. So nothing is forgotten, and there is no process beside the nodes.
//!
//! Any process of the machine can serve names, and register them. Invariant: a node dials only where a node with its
//! cookie has said to listen. Each name has a proof of that, and of several lives of a node the latest counts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::{
    Backoff, BoxFuture, ChildSpec, Cx, ExitReason, NodeId, NodeInstance, TaskDone, actor, spec,
};
use starlings_transport::{Locate, Seal};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs, lookup_host};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

mod server;
mod wire;

use server::{Server, names_max};
use wire::{ANSWER_BYTES_MAX, Answer, Entry, Request, receive, send};
pub use wire::{NAMES_PURPOSE, NamedNode};

/// The port of the port mapper, which lists the nodes that run on a machine.
pub const NAMES_PORT: u16 = 4368;

/// How long anything between two processes of a machine may take.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How long a node that one server has named is looked for at the other one. A server that runs answers in less.
const REST_MAX: Duration = Duration::from_millis(50);

/// How long all nodes of a machine take at most to register with a new server.
const REGISTERED_MAX: Duration = Duration::from_millis(300);

/// How long a node that has no server waits before it tries to be one; doubles up to [`RETRY_MAX`] if that fails too.
const RETRY_MIN: Duration = Duration::from_millis(5);

/// Longest time between two tries.
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Nodes of the machine that the log has as strangers. Count. Any process can make up names, and fill the log.
const STRANGERS_MAX: usize = 64;

/// The part that one node takes in it.
#[derive(Debug)]
pub struct Mapper {
    first: Point,
    reserve: Point,
    /// Whether this node serves at the first port: then another one does at the reserve.
    serves_first: watch::Sender<bool>,
    cluster: [u8; 16],
    seal: Seal,
    node: NodeInstance,
    /// Where it listens. Without one, it only asks for others.
    address: Option<String>,
    /// Nodes that the log has as strangers.
    strangers: Mutex<BTreeSet<NodeId>>,
    names_max: usize,
}

/// A place where names are served.
#[derive(Debug)]
struct Point {
    place: SocketAddr,
    /// What this node serves there, if it does.
    served: Mutex<Option<Arc<Server>>>,
    /// Since when its name is registered there.
    known_since: Mutex<Option<Instant>>,
}

impl Point {
    fn new(place: SocketAddr) -> Self {
        let (served, known_since) = Default::default();
        Self { place, served, known_since }
    }

    fn is_served_here(&self) -> bool {
        self.served.lock().is_some()
    }

    async fn entries(&self) -> io::Result<Vec<Entry>> {
        let served = self.served.lock().clone();
        match served {
            Some(served) => Ok(served.entries()),
            None => timeout(ANSWER_MAX, entries_at(self.place)).await?,
        }
    }
}

impl Mapper {
    /// Where the names of this machine are served, unless a program says otherwise.
    pub const PLACE: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), NAMES_PORT);

    /// The part of a node that listens at `address`, or that does not have others find it. `cluster` tells nodes with
    /// other cookies apart, and `seal` is the cluster's, for [`NAMES_PURPOSE`].
    #[must_use]
    pub fn new(
        place: SocketAddr,
        (cluster, seal): ([u8; 16], Seal),
        node: &NodeInstance,
        address: Option<String>,
    ) -> Arc<Self> {
        Arc::new(Self {
            first: Point::new(place),
            reserve: Point::new(reserve(place)),
            serves_first: watch::Sender::new(false),
            cluster,
            seal,
            node: node.clone(),
            address,
            strangers: Mutex::default(),
            names_max: names_max(),
        })
    }

    /// The actor that takes part, to stand under the supervisor of the node's own services; `None` if the node has no
    /// address.
    #[must_use]
    pub fn child(self: &Arc<Self>) -> Option<ChildSpec> {
        self.address.as_ref()?;
        let backoff = Backoff::new(RETRY_MAX, 30 * RETRY_MAX);
        Some(spec::<Registrar>(Arc::clone(self)).id("port-mapper").backoff(backoff))
    }

    fn me(&self) -> Option<Entry> {
        let (cluster, node) = (self.cluster, self.node.node.to_string());
        let named = NamedNode { cluster, node, address: self.address.clone()? };
        Some(Entry::sealed(named, self.node.incarnation, &self.seal))
    }

    /// What both places have. One that does not answer counts for nothing, and is not waited for if the other one has
    /// the wanted node.
    async fn entries(&self, wanted: Option<&NodeId>) -> io::Result<Vec<Entry>> {
        let first = std::pin::pin!(self.first.entries());
        let reserve = std::pin::pin!(self.reserve.entries());
        let (mut first, mut reserve) = (first, reserve);
        let (one, other) = tokio::select! {
            one = &mut first => (one, reserve),
            one = &mut reserve => (one, first),
        };
        let has = |one: &Vec<Entry>| wanted.is_some_and(|node| self.proven(one).contains_key(node));
        let limit = if one.as_ref().is_ok_and(has) { REST_MAX } else { ANSWER_MAX };
        match (one, timeout(limit, other).await.map_err(io::Error::from).flatten()) {
            (Ok(mut one), Ok(other)) => {
                one.extend(other);
                Ok(one)
            }
            (Ok(one), Err(_)) | (Err(_), Ok(one)) => Ok(one),
            (Err(error), Err(_)) => Err(error),
        }
    }

    /// The addresses that nodes of this cluster have sealed, of the latest life of each.
    fn proven(&self, entries: &[Entry]) -> BTreeMap<NodeId, String> {
        let proven = entries.iter().filter_map(|entry| {
            let node = entry.named.node.parse::<NodeId>().ok()?;
            Some((entry.proven(&self.seal)?, node, entry.named.address.clone()))
        });
        let mut proven: Vec<_> = proven.collect();
        proven.sort_unstable();
        proven.into_iter().map(|(_, node, address)| (node, address)).collect()
    }

    /// The address of a node of this machine. After another node has taken over the names, it gives all the time to
    /// register.
    async fn find(self: Arc<Self>, node: NodeId) -> Option<String> {
        loop {
            let entries = self.settled_entries(Some(&node)).await.ok()?;
            let found = self.proven(&entries).remove(&node);
            let is_early = |point: &Point| {
                point.known_since.lock().is_some_and(|at| at.elapsed() < REGISTERED_MAX)
            };
            if found.is_some() || !(is_early(&self.first) || is_early(&self.reserve)) {
                return found;
            }
            sleep(RETRY_MIN).await;
        }
    }

    /// What is served, once this node's own name is registered: of two nodes that start together, one finds the other.
    async fn settled_entries(&self, wanted: Option<&NodeId>) -> io::Result<Vec<Entry>> {
        let end = Instant::now() + ANSWER_MAX;
        let is_known = |point: &Point| point.known_since.lock().is_some();
        loop {
            let is_over = Instant::now() > end;
            if self.address.is_none() || is_known(&self.first) || is_known(&self.reserve) || is_over
            {
                let entries = self.entries(wanted).await;
                if entries.is_ok() || self.address.is_none() || is_over {
                    return entries;
                }
            }
            sleep(RETRY_MIN).await;
        }
    }

    /// The nodes of this cluster on this machine, and their addresses. The log has the other nodes of the machine, each
    /// once.
    pub(crate) async fn look(&self) -> io::Result<BTreeMap<NodeId, String>> {
        let entries = self.settled_entries(None).await?;
        let proven = self.proven(&entries);
        for entry in &entries {
            let Ok(peer) = entry.named.node.parse::<NodeId>() else { continue };
            let mut strangers = self.strangers.lock();
            let is_full = strangers.len() >= STRANGERS_MAX;
            if !proven.contains_key(&peer) && !is_full && strangers.insert(peer.clone()) {
                tracing::warn!(node = %self.node.node, %peer, why = self.doubt(entry),
                    "ignoring a node on this machine that cannot be authenticated");
            }
        }
        Ok(proven)
    }

    /// Why this node does not dial where an entry leads that its cluster has not sealed.
    fn doubt(&self, entry: &Entry) -> &'static str {
        if entry.named.cluster == self.cluster {
            "its port mapper entry is not authenticated with this node's cookie: if that node runs a release before 0.1.2, connect to it by address"
        } else {
            "the cookies differ"
        }
    }

    async fn explain(self: Arc<Self>, node: NodeId) -> Option<String> {
        let entries = self.entries(None).await.ok()?;
        let same = entries.iter().find(|entry| entry.named.node == node.as_str())?;
        Some(format!(
            "a process on this machine is registered under that node name, but {}",
            self.doubt(same)
        ))
    }

    async fn drive(self: Arc<Self>) {
        if let Some(me) = self.me() {
            tokio::join!(self.take_part(&self.first, &me), self.take_part(&self.reserve, &me));
        }
    }

    /// Serves the names of all at a place, or has another node serve the name of this one. Goes on for ever.
    async fn take_part(&self, point: &Point, me: &Entry) {
        let is_reserve = std::ptr::eq(point, &self.reserve);
        let mut pause = RETRY_MIN;
        loop {
            let start = Instant::now();
            if let Err(error) = self.serve_or_register(point, is_reserve, me).await {
                tracing::debug!(%error, place = %point.place, "cannot reach the port mapper");
            }
            *point.known_since.lock() = None;
            pause = if start.elapsed() > RETRY_MAX { RETRY_MIN } else { RETRY_MAX.min(2 * pause) };
            sleep(pause).await;
        }
    }

    async fn serve_or_register(
        &self,
        point: &Point,
        is_reserve: bool,
        me: &Entry,
    ) -> io::Result<()> {
        if !is_reserve && self.reserve.is_served_here() {
            // Whoever takes the first port gives up the reserve: better one that has none.
            sleep(REGISTERED_MAX).await;
        }
        let mut serves_first = self.serves_first.subscribe();
        if !(is_reserve && *serves_first.borrow())
            && let Ok(listener) = TcpListener::bind(point.place).await
        {
            let server = Server::new(me.clone(), self.seal.clone());
            let _serving = Serving::begin(self, point, is_reserve, &server);
            tokio::select! {
                () = server.serve(&listener, self.names_max) => {}
                _ = serves_first.wait_for(|serves| is_reserve && *serves) => {}
            }
            return Ok(());
        }
        self.register(point, me).await
    }

    /// Has another node serve the name of this one, until one of them ends.
    async fn register(&self, point: &Point, me: &Entry) -> io::Result<()> {
        let mut asked = ask(point.place, &Request::Announce(me.clone())).await;
        if is_of_first_release(&asked) {
            asked = ask(point.place, &Request::Register(me.named.clone())).await;
        }
        match asked? {
            (Answer::Registered, mut stream) => {
                *point.known_since.lock() = Some(Instant::now());
                self.note_namesake(point).await;
                // The connection ends with the node that serves.
                let _ = stream.read_u8().await;
                Ok(())
            }
            (Answer::Taken | Answer::Names(_) | Answer::Entries(_), _) => {
                Err(io::ErrorKind::InvalidData.into())
            }
        }
    }

    /// Of two processes with one name, the one that was started later is found, and the one that registers last says
    /// so.
    async fn note_namesake(&self, point: &Point) {
        let entries = point.entries().await.unwrap_or_default();
        let node = &self.node.node;
        let is_namesake = |entry: &Entry| {
            let life = entry.proven(&self.seal);
            entry.named.node == node.as_str()
                && life.is_some_and(|life| life != self.node.incarnation)
        };
        if entries.iter().any(is_namesake) && self.strangers.lock().insert(node.clone()) {
            tracing::warn!(%node, "another process on this machine has the name of this node: give each process a unique node name");
        }
    }
}

/// The service of names at one place, until it is dropped.
struct Serving<'a> {
    mapper: &'a Mapper,
    point: &'a Point,
    is_reserve: bool,
}

impl<'a> Serving<'a> {
    fn begin(mapper: &'a Mapper, point: &'a Point, is_reserve: bool, server: &Arc<Server>) -> Self {
        *point.served.lock() = Some(Arc::clone(server));
        *point.known_since.lock() = Some(Instant::now());
        if !is_reserve {
            mapper.serves_first.send_replace(true);
        }
        Self { mapper, point, is_reserve }
    }
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        *self.point.served.lock() = None;
        if !self.is_reserve {
            self.mapper.serves_first.send_replace(false);
        }
    }
}

/// Finds nodes of this machine by their names.
#[derive(Debug)]
pub struct Locator(pub Arc<Mapper>);

impl Locate for Locator {
    fn locate(&self, node: &NodeId) -> Option<BoxFuture<'static, Option<String>>> {
        let host = node.host();
        let is_here = host == "localhost"
            || host.parse().is_ok_and(|host: std::net::IpAddr| host.is_loopback())
            || host == self.0.node.node.host();
        is_here.then(|| Box::pin(Arc::clone(&self.0).find(node.clone())) as _)
    }

    fn explain(&self, node: &NodeId) -> BoxFuture<'static, Option<String>> {
        Box::pin(Arc::clone(&self.0).explain(node.clone()))
    }
}

/// Where names are served beside `place`. Not above it: the port 4369 is that of Erlang's `epmd`.
const fn reserve(mut place: SocketAddr) -> SocketAddr {
    place.set_port(place.port().wrapping_sub(1));
    place
}

/// Lists the nodes of all clusters that the port mapper at `place` knows. If it does not answer, the next lower port
/// is tried. The results are not authenticated.
///
/// # Errors
/// Fails if no port mapper answers.
pub async fn names_at(place: impl ToSocketAddrs) -> io::Result<Vec<NamedNode>> {
    let mut failed = io::ErrorKind::AddrNotAvailable.into();
    let places: Vec<_> = timeout(ANSWER_MAX, lookup_host(place)).await??.collect();
    for place in places.iter().copied().chain(places.iter().copied().map(reserve)) {
        match ask(place, &Request::List).await {
            Ok((Answer::Names(names), _)) => return Ok(names),
            Ok(_) => failed = io::ErrorKind::InvalidData.into(),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

async fn entries_at(place: SocketAddr) -> io::Result<Vec<Entry>> {
    let mut asked = ask(place, &Request::ListProven).await;
    if is_of_first_release(&asked) {
        asked = ask(place, &Request::List).await;
    }
    match asked?.0 {
        Answer::Entries(entries) => Ok(entries),
        Answer::Names(names) => {
            Ok(names.into_iter().map(|named| Entry { named, proof: None }).collect())
        }
        Answer::Registered | Answer::Taken => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// The answer to a request, and its connection.
async fn ask(place: SocketAddr, request: &Request) -> io::Result<(Answer, TcpStream)> {
    let asked = async {
        let mut stream = TcpStream::connect(place).await?;
        send(&mut stream, request).await?;
        Ok((receive(&mut stream, ANSWER_BYTES_MAX).await?, stream))
    };
    timeout(ANSWER_MAX, asked).await?
}

/// A node of the first release that serves names closes the connection at a request that it does not know.
fn is_of_first_release<T>(asked: &io::Result<T>) -> bool {
    let kinds = [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset];
    asked.as_ref().is_err_and(|error| kinds.contains(&error.kind()))
}

/// Runs the part of one node.
#[derive(Debug)]
struct Registrar;

#[actor(crate = starlings_runtime, spawnable = false)]
impl Registrar {
    fn init(mapper: Arc<Mapper>, cx: &mut Cx<Self>) -> Self {
        cx.task(mapper.drive());
        Self
    }

    #[info]
    fn done(&mut self, done: TaskDone<()>, cx: &mut Cx<Self>) {
        cx.stop(done.result.err().unwrap_or(ExitReason::Normal));
    }
}

#[cfg(test)]
mod tests;
