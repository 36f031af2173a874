//! The port mapper: which node of a machine listens where.
//!
//! ```text
//!   first node     binds the well-known port, and serves the names of all
//!   second node    does the same at the reserve port, one below
//!   all nodes      register at both, and hold the connections open until they exit
//!   anybody        asks both for all names
//! ```
//!
//! When a serving node exits, the others race for its port and register with the winner. When a serving node hangs, the
//! other server still answers. No registration is lost, and no separate daemon is needed.
//!
//! Any process on the machine can serve or register names. Invariant: a node dials only addresses that were announced
//! by a node with the same cookie. Each entry carries a proof of this, and the latest incarnation of a node wins.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_replication::internal::services::task_child;
use starlings_runtime::internal::ordered::{self, OrdMap};
use starlings_runtime::internal::services::{LogLimit, LogRate, RetryPolicy};
use starlings_runtime::{BoxFuture, ChildSpec, NodeId, NodeInstance};
use starlings_transport::internal::discovery::{Locate, Seal};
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

/// Timeout of any exchange between two processes of a machine.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How long to wait for the second server once the first has listed the wanted node. A healthy server is faster.
const REST_MAX: Duration = Duration::from_millis(50);

/// Longest time that the nodes of a machine need to register with a new server.
const REGISTERED_MAX: Duration = Duration::from_millis(300);

/// One node's role in the port mapper, as a client and possibly as a server.
#[derive(Debug)]
pub struct Mapper {
    first: Endpoint,
    reserve: Endpoint,
    /// Whether this node serves the first port. If so, it leaves the reserve port to another node.
    serves_first: watch::Sender<bool>,
    cluster: [u8; 16],
    seal: Seal,
    node: NodeInstance,
    /// The node's listening address. A node without one only looks up other nodes.
    address: Option<String>,
    log_limit: LogLimit,
    names_max: usize,
}

/// One of the two addresses at which names are served.
#[derive(Debug)]
struct Endpoint {
    address: SocketAddr,
    /// The server, if this node runs it.
    served: Mutex<Option<Arc<Server>>>,
    /// When this node's name was registered at this address.
    known_since: Mutex<Option<Instant>>,
}

impl Endpoint {
    fn new(address: SocketAddr) -> Self {
        let (served, known_since) = Default::default();
        Self { address, served, known_since }
    }

    fn is_served_here(&self) -> bool {
        self.served.lock().is_some()
    }

    async fn entries(&self) -> io::Result<Vec<Entry>> {
        let served = self.served.lock().clone();
        match served {
            Some(served) => Ok(served.entries()),
            None => timeout(ANSWER_MAX, entries_at(self.address)).await?,
        }
    }
}

impl Mapper {
    /// The default address of the port mapper.
    pub const PLACE: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), NAMES_PORT);

    /// Creates the mapper of a node that listens at `address`. With `None`, other nodes cannot find it. `cluster`
    /// distinguishes nodes with different cookies, and `seal` is the cluster's seal for [`NAMES_PURPOSE`].
    #[must_use]
    pub fn new(
        mapper_address: SocketAddr,
        (cluster, seal): ([u8; 16], Seal),
        node: &NodeInstance,
        address: Option<String>,
    ) -> Arc<Self> {
        Arc::new(Self {
            first: Endpoint::new(mapper_address),
            reserve: Endpoint::new(reserve(mapper_address)),
            serves_first: watch::Sender::new(false),
            cluster,
            seal,
            node: node.clone(),
            address,
            log_limit: LogLimit::default(),
            names_max: names_max(),
        })
    }

    /// Returns the child spec of the registering actor, for the supervisor of the node's own services, or `None` if the
    /// node has no address.
    #[must_use]
    pub fn child(self: &Arc<Self>) -> Option<ChildSpec> {
        self.address.as_ref()?;
        let backoff = RetryPolicy::BACKGROUND.backoff();
        let mapper = Arc::clone(self);
        let registrar = task_child(move || Box::pin(Arc::clone(&mapper).drive()));
        Some(registrar.id("port-mapper").backoff(backoff))
    }

    fn me(&self) -> Option<Entry> {
        let cluster = self.cluster;
        let node = self.node.node.to_string();
        let named = NamedNode { cluster, node, address: self.address.clone()? };
        Some(Entry::sealed(named, self.node.incarnation, &self.seal))
    }

    /// Returns the entries of both servers, ignoring a server that does not answer. Once one server has listed the
    /// wanted node, the other is awaited only briefly.
    async fn entries(&self, wanted: Option<&NodeId>) -> io::Result<Vec<Entry>> {
        let mut first = std::pin::pin!(self.first.entries());
        let mut reserve = std::pin::pin!(self.reserve.entries());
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

    /// Returns the address of the latest incarnation of each node that is authenticated as part of this cluster.
    fn proven(&self, entries: &[Entry]) -> OrdMap<NodeId, String> {
        let proven = entries.iter().filter_map(|entry| {
            let node = entry.named.node.parse::<NodeId>().ok()?;
            Some((entry.proven(&self.seal)?, node, entry.named.address.clone()))
        });
        let mut proven: Vec<_> = proven.collect();
        ordered::sort(&mut proven);
        proven.into_iter().map(|(_, node, address)| (node, address)).collect()
    }

    /// Looks up the address of a node on this machine. After a change of server, it waits until all nodes have had time
    /// to register again.
    async fn find(self: Arc<Self>, node: NodeId) -> Option<String> {
        loop {
            let entries = self.settled_entries(Some(&node)).await.ok()?;
            let found = self.proven(&entries).remove(&node);
            let is_early = |endpoint: &Endpoint| {
                endpoint.known_since.lock().is_some_and(|at| at.elapsed() < REGISTERED_MAX)
            };
            if found.is_some() || !(is_early(&self.first) || is_early(&self.reserve)) {
                return found;
            }
            sleep(RetryPolicy::REGISTER.first).await;
        }
    }

    /// Returns the entries once this node is itself registered, so that of two nodes that start together, at least one
    /// finds the other.
    async fn settled_entries(&self, wanted: Option<&NodeId>) -> io::Result<Vec<Entry>> {
        let end = Instant::now() + ANSWER_MAX;
        let is_known = |endpoint: &Endpoint| endpoint.known_since.lock().is_some();
        loop {
            let is_over = Instant::now() > end;
            if self.address.is_none() || is_known(&self.first) || is_known(&self.reserve) || is_over
            {
                let entries = self.entries(wanted).await;
                if entries.is_ok() || self.address.is_none() || is_over {
                    return entries;
                }
            }
            sleep(RetryPolicy::REGISTER.first).await;
        }
    }

    /// Returns the nodes of this cluster on this machine, with their addresses. Other nodes are logged.
    pub(crate) async fn local_nodes(&self) -> io::Result<OrdMap<NodeId, String>> {
        let entries = self.settled_entries(None).await?;
        let proven = self.proven(&entries);
        for entry in &entries {
            let Ok(peer) = entry.named.node.parse::<NodeId>() else { continue };
            if !proven.contains_key(&peer)
                && let Some(line) =
                    self.log_limit.admit(LogRate::CONDITION, "stranger", peer.as_str())
            {
                tracing::warn!(node = %self.node.node, %peer, why = self.rejection_reason(entry), omitted = line.omitted,
                    "ignoring a node on this machine that cannot be authenticated");
            }
        }
        Ok(proven)
    }

    /// Explains why an unauthenticated entry is not dialled.
    fn rejection_reason(&self, entry: &Entry) -> &'static str {
        if entry.named.cluster == self.cluster {
            "its port mapper entry is not authenticated with this node's cookie"
        } else {
            "the cookies differ"
        }
    }

    async fn explain(self: Arc<Self>, node: NodeId) -> Option<String> {
        let entries = self.entries(None).await.ok()?;
        let same = entries.iter().find(|entry| entry.named.node == node.as_str())?;
        Some(format!(
            "a process on this machine is registered under that node name, but {}",
            self.rejection_reason(same)
        ))
    }

    async fn drive(self: Arc<Self>) {
        if let Some(me) = self.me() {
            tokio::join!(
                self.drive_endpoint(&self.first, &me),
                self.drive_endpoint(&self.reserve, &me)
            );
        }
    }

    /// Serves all names at an endpoint, or registers with the node that does. Never returns.
    fn drive_endpoint<'a>(&'a self, endpoint: &'a Endpoint, me: &'a Entry) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let is_reserve = std::ptr::eq(endpoint, &self.reserve);
            let policy = RetryPolicy::REGISTER;
            let mut pause = policy.first;
            loop {
                let start = Instant::now();
                if let Err(error) = self.serve_or_register(endpoint, is_reserve, me).await {
                    tracing::debug!(%error, place = %endpoint.address, "cannot reach the port mapper");
                }
                *endpoint.known_since.lock() = None;
                pause = if start.elapsed() > policy.max {
                    policy.first
                } else {
                    policy.pause_after(pause)
                };
                sleep(pause).await;
            }
        })
    }

    async fn serve_or_register(
        &self,
        endpoint: &Endpoint,
        is_reserve: bool,
        me: &Entry,
    ) -> io::Result<()> {
        if !is_reserve && self.reserve.is_served_here() {
            // A node that takes the first port must give up the reserve, so let a node without a port win.
            sleep(REGISTERED_MAX).await;
        }
        let mut serves_first = self.serves_first.subscribe();
        if !(is_reserve && *serves_first.borrow())
            && let Ok(listener) = TcpListener::bind(endpoint.address).await
        {
            let server = Server::new(me.clone(), self.seal.clone());
            let _serving = ServingGuard::begin(self, endpoint, is_reserve, &server);
            tokio::select! {
                () = server.serve(&listener, self.names_max) => {}
                _ = serves_first.wait_for(|serves| is_reserve && *serves) => {}
            }
            return Ok(());
        }
        self.register(endpoint, me).await
    }

    /// Registers with another node's server, and returns when the connection closes.
    async fn register(&self, endpoint: &Endpoint, me: &Entry) -> io::Result<()> {
        match ask(endpoint.address, &Request::Announce(me.clone())).await? {
            (Answer::Registered, mut stream) => {
                *endpoint.known_since.lock() = Some(Instant::now());
                self.warn_of_duplicate_name(endpoint).await;
                // The connection closes when the serving node exits.
                let _ = stream.read_u8().await;
                Ok(())
            }
            (Answer::Taken | Answer::Names(_) | Answer::Entries(_), _) => {
                Err(io::ErrorKind::InvalidData.into())
            }
        }
    }

    /// Warns if another process has this node's name. Lookups find the process that started later, and the process that
    /// registers last logs the warning.
    async fn warn_of_duplicate_name(&self, endpoint: &Endpoint) {
        let entries = endpoint.entries().await.unwrap_or_default();
        let node = &self.node.node;
        let is_duplicate = |entry: &Entry| {
            let incarnation = entry.proven(&self.seal);
            entry.named.node == node.as_str()
                && incarnation.is_some_and(|incarnation| incarnation != self.node.incarnation)
        };
        if entries.iter().any(is_duplicate)
            && let Some(line) = self.log_limit.admit(LogRate::CONDITION, "duplicate name", "")
        {
            tracing::warn!(%node, omitted = line.omitted, "another process on this machine has the name of this node: give each process a unique node name");
        }
    }
}

/// Marks an endpoint as served by this node until the guard is dropped.
struct ServingGuard<'a> {
    mapper: &'a Mapper,
    endpoint: &'a Endpoint,
    is_reserve: bool,
}

impl<'a> ServingGuard<'a> {
    fn begin(
        mapper: &'a Mapper,
        endpoint: &'a Endpoint,
        is_reserve: bool,
        server: &Arc<Server>,
    ) -> Self {
        *endpoint.served.lock() = Some(Arc::clone(server));
        *endpoint.known_since.lock() = Some(Instant::now());
        if !is_reserve {
            mapper.serves_first.send_replace(true);
        }
        Self { mapper, endpoint, is_reserve }
    }
}

impl Drop for ServingGuard<'_> {
    fn drop(&mut self) {
        *self.endpoint.served.lock() = None;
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

/// Returns the reserve address, one port below `address`. The port above the default, 4369, belongs to Erlang's `epmd`.
const fn reserve(mut address: SocketAddr) -> SocketAddr {
    address.set_port(address.port().wrapping_sub(1));
    address
}

/// Lists the nodes of all clusters that the port mapper at `address` knows. If it does not answer, the next lower port
/// is tried. The results are not authenticated.
///
/// # Errors
/// Fails if no port mapper answers.
pub async fn names_at(address: impl ToSocketAddrs) -> io::Result<Vec<NamedNode>> {
    let mut failed = io::ErrorKind::AddrNotAvailable.into();
    let addresses: Vec<_> = timeout(ANSWER_MAX, lookup_host(address)).await??.collect();
    for address in addresses.iter().copied().chain(addresses.iter().copied().map(reserve)) {
        match ask(address, &Request::List).await {
            Ok((Answer::Names(names), _)) => return Ok(names),
            Ok(_) => failed = io::ErrorKind::InvalidData.into(),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

async fn entries_at(address: SocketAddr) -> io::Result<Vec<Entry>> {
    match ask(address, &Request::ListProven).await?.0 {
        Answer::Entries(entries) => Ok(entries),
        Answer::Registered | Answer::Taken | Answer::Names(_) => {
            Err(io::ErrorKind::InvalidData.into())
        }
    }
}

/// Sends a request, and returns the answer with the open connection.
fn ask(address: SocketAddr, request: &Request) -> BoxFuture<'_, io::Result<(Answer, TcpStream)>> {
    Box::pin(async move {
        let asked = async {
            let mut stream = TcpStream::connect(address).await?;
            send(&mut stream, request).await?;
            Ok((receive(&mut stream, ANSWER_BYTES_MAX).await?, stream))
        };
        timeout(ANSWER_MAX, asked).await?
    })
}

#[cfg(test)]
mod tests;
