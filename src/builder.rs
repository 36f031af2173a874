//! Starting a node.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use starlings_discovery::{Strategy, UrlError};
use starlings_runtime::{
    BoxFuture, ConnectError, DuplicateType, Incarnation, Node, NodeId, NodeIdError, NodeInstance,
    NodeParts, PeerLimits, Platform, RemoteFunction, Simulator, SpawnError, Spawnable,
};
use starlings_tables::{TableError, TablesConfig};
use starlings_transport::{
    AllowPeers, AutoConnect, Compress, Cookie, MembershipConfig, Pipe, StartError, TcpPipe,
    TransportConfig,
};

use crate::discovery_config::{DiscoveryConfig, PortMapper};
use crate::system::{self, Connections};

/// The idle timeout of sessions in clusters with gossip. It is long enough to keep a session that is used every half
/// minute, since opening one takes a few milliseconds. It is short enough that a node which contacts one new peer each
/// second holds at most 75 sessions, and not a thousand.
const CLOSE_IDLE_GOSSIP: Duration = Duration::from_secs(60);

/// The extension trait that provides `Node::builder`. The prelude imports it.
pub trait StartNode {
    /// Creates a builder for a node with this name, which has the form `name@host`.
    fn builder(name: &str) -> NodeBuilder;
}

impl StartNode for Node {
    fn builder(name: &str) -> NodeBuilder {
        NodeBuilder {
            name: name.to_owned(),
            listen: None,
            cookie: None,
            hidden: false,
            version_max: None,
            heartbeat: None,
            gossip: None,
            close_idle: CloseIdle::Default,
            full_mesh: None,
            advertise: None,
            user_lanes: None,
            compress: Compress::default(),
            auto_connect: AutoConnect::Always,
            allow_peers: None,
            peers: Vec::new(),
            types: Vec::new(),
            allows: None,
            peer_limits: PeerLimits::default(),
            drain_time: Duration::ZERO,
            pipe: Arc::new(TcpPipe),
            discovery: DiscoveryConfig::default(),
            tables: None,
            has_named_values: false,
            has_own_threads: true,
            simulation: None,
        }
    }
}

/// Configures and starts a [`Node`]. [`Node::builder`](StartNode::builder) creates one.
///
/// A node that runs alone needs only a name. To join a cluster, it also needs an address to [`listen`](Self::listen) on,
/// the cluster's [`cookie`](Self::cookie), and a way to find peers, such as [`discover`](Self::discover) or
/// [`keep_connected`](Self::keep_connected). In production, also set [`drain_within`](Self::drain_within) for graceful
/// shutdown, and a TLS [`pipe`](Self::pipe) unless you trust the network.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use starlings::prelude::*;
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let node = Node::builder("shop@localhost")
///         .listen("127.0.0.1:0")
///         .cookie("an example secret")
///         .drain_within(Duration::from_secs(5))
///         .start()
///         .await?;
///     node.ready().await;
///
///     node.shutdown_within(Duration::from_secs(8)).await;
///     Ok(())
/// }
/// ```
#[doc(alias("config", "settings"))]
#[derive(Debug)]
#[must_use = "a node does nothing until it is started"]
pub struct NodeBuilder {
    name: String,
    listen: Option<String>,
    cookie: Option<Cookie>,
    hidden: bool,
    version_max: Option<u16>,
    heartbeat: Option<(Duration, u32)>,
    gossip: Option<MembershipConfig>,
    close_idle: CloseIdle,
    /// If `None`, the default depends on gossip, `close_idle` and `auto_connect`.
    full_mesh: Option<bool>,
    advertise: Option<String>,
    user_lanes: Option<u8>,
    compress: Compress,
    auto_connect: AutoConnect,
    allow_peers: Option<AllowPeers>,
    peers: Vec<Peer>,
    types: Vec<AddType>,
    allows: Option<SpawnRule>,
    peer_limits: PeerLimits,
    drain_time: Duration,
    pipe: Arc<dyn Pipe>,
    discovery: DiscoveryConfig,
    tables: Option<TablesConfig>,
    has_named_values: bool,
    has_own_threads: bool,
    simulation: Option<NodeSimulation>,
}

/// The environment of a simulated node. It overrides the program's settings for addresses, cookies and discovery.
#[doc(hidden)]
#[derive(Debug)]
pub struct NodeSimulation {
    /// Runs the node's tasks, and provides its clock, random numbers and files.
    pub simulator: Arc<dyn Simulator>,
    /// The network, in which the address of a node is its name.
    pub pipe: Arc<dyn Pipe>,
    /// The nodes to stay connected with.
    pub peers: Vec<NodeId>,
}

#[derive(Debug)]
struct Peer {
    node: String,
    address: String,
    is_kept: bool,
}

/// See [`NodeBuilder::close_idle`].
#[derive(Debug, Clone, Copy)]
enum CloseIdle {
    /// Idle sessions are closed only if the node uses gossip.
    Default,
    Never,
    After(Duration),
}

impl CloseIdle {
    fn timeout(self, has_gossip: bool) -> Option<Duration> {
        match self {
            Self::Default => has_gossip.then_some(CLOSE_IDLE_GOSSIP),
            Self::Never => None,
            Self::After(timeout) => Some(timeout),
        }
    }
}

/// See [`NodeBuilder::allow_spawn`].
struct SpawnRule(Box<Allows>);

type Allows = dyn Fn(&NodeId, &str) -> bool + Send + Sync;

impl fmt::Debug for SpawnRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SpawnRule")
    }
}

type AddType = fn(&mut NodeParts) -> Result<(), DuplicateType>;

/// Why a node failed to start. No part of the node is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartNodeError {
    /// The name of the node or of a peer is not a valid node name.
    #[error(transparent)]
    BadName(#[from] NodeIdError),
    /// Two spawnable types or functions have the same name in the cluster.
    #[error(transparent)]
    DuplicateType(#[from] DuplicateType),
    /// The node is configured to listen or connect, but has no cookie.
    #[error("a node that listens or connects needs a cookie: call `cookie` on the node builder")]
    NoCookie,
    /// The transport did not start.
    #[error(transparent)]
    Transport(#[from] StartError),
    /// One of the node's own services did not start.
    #[error("a service of the node did not start: {0}")]
    Service(#[from] SpawnError),
    /// The address of a peer is invalid.
    #[error(transparent)]
    BadAddress(#[from] ConnectError),
    /// The URL of a discovery strategy is invalid.
    #[error(transparent)]
    Discovery(#[from] UrlError),
    /// The list of voters is invalid, or the file that stores the tables cannot be opened.
    #[error(transparent)]
    Tables(#[from] TableError),
    /// The node was built with `gossip`, which a simulated `World` of `starlings-testing` does not support.
    #[error(
        "gossip needs a real UDP socket, so it cannot run in a simulation: leave out `gossip` in this test"
    )]
    SimulatedGossip,
}

impl NodeBuilder {
    /// Listens for other nodes at this address. The node also needs a cookie.
    ///
    /// The address is `host:port`, where port 0 selects any free port. Another [`NodeBuilder::pipe`] may use a different
    /// form of address.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Sets the secret that the nodes of the cluster share.
    ///
    /// You can pass the contents of a variable or file as they are: surrounding white space and a byte order mark are
    /// ignored. See [`Cookie`].
    pub fn cookie(mut self, cookie: impl AsRef<[u8]>) -> Self {
        self.cookie = Some(Cookie::new(cookie.as_ref()));
        self
    }

    /// Sets several cookies that this node accepts. The node authenticates itself with the first.
    ///
    /// Use this to rotate the cookie without splitting the cluster. Restart the nodes one by one in three rounds: with
    /// `[old, new]`, then with `[new, old]`, and then with only the new cookie.
    pub fn cookies(mut self, cookies: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let cookies = cookies.into_iter().map(|cookie| Cookie::new(cookie.as_ref()));
        self.cookie = cookies.reduce(Cookie::or);
        self
    }

    /// Hides this node: other nodes do not list it in `nodes()`, and it shares no names, groups or caches with them.
    pub fn hidden(mut self) -> Self {
        self.hidden = true;
        self
    }

    /// Records the address of another node. The program can then connect to that node by name, and the first message to
    /// one of its pids connects automatically.
    pub fn peer(mut self, node: impl Into<String>, address: impl Into<String>) -> Self {
        self.peers.push(Peer { node: node.into(), address: address.into(), is_kept: false });
        self
    }

    /// Keeps this node connected to another: it starts trying when it starts, even if the other node is not running yet,
    /// and reconnects whenever the session is lost.
    ///
    /// The delay between attempts grows from 100 ms to 30 s, with 20% jitter. [`Node::disconnect`] stops the attempts. The
    /// node logs a warning when it cannot connect, and another whenever the reason changes.
    pub fn keep_connected(mut self, node: impl Into<String>, address: impl Into<String>) -> Self {
        self.peers.push(Peer { node: node.into(), address: address.into(), is_kept: true });
        self
    }

    /// Adds a discovery strategy, and connects to the nodes that it finds. Call it repeatedly to use several strategies.
    ///
    /// The URL begins with `hosts:`, `dns:`, `kubernetes:`, `rancher:`, `multicast:` or `machine:`, which
    /// `docs/discovery.md` explains. If the program sets no strategy, the node reads them from the environment variable
    /// `STARLINGS_DISCOVER`, separated by white space.
    pub fn discover(mut self, url: impl Into<String>) -> Self {
        self.discovery.urls.push(url.into());
        self
    }

    /// Like [`NodeBuilder::discover`], but takes a strategy as a value: your own, or one from
    /// [`discovery`](crate::discovery).
    pub fn discover_by(mut self, strategy: impl Strategy) -> Self {
        self.discovery.strategies.push(Arc::new(strategy));
        self
    }

    /// Sets the address of the port mapper, through which nodes on one machine find each other by name. The default is
    /// 127.0.0.1:4368, and `None` turns the port mapper off for this node.
    ///
    /// One of the machine's nodes serves the port mapper for all of them. By default, only nodes that listen on a loopback
    /// address register with it; other nodes do so if they set this option or use the strategy `machine:`. The environment
    /// variable `STARLINGS_NAMES` sets the same option, as `IP:PORT` or `off`.
    pub fn port_mapper(mut self, place: impl Into<Option<SocketAddr>>) -> Self {
        self.discovery.port_mapper = place.into().map_or(PortMapper::Off, PortMapper::At);
        self
    }

    /// Sets whether a message to a node with a known address connects to it. By default, it does.
    pub fn auto_connect(mut self, rule: AutoConnect) -> Self {
        self.auto_connect = rule;
        self
    }

    /// Restricts by name which nodes this one talks to: it neither accepts nor dials any others.
    ///
    /// `allows` must not block. If it panics, the peer is refused.
    pub fn allow_peers(mut self, allows: impl Fn(&NodeId) -> bool + Send + Sync + 'static) -> Self {
        self.allow_peers = Some(AllowPeers::new(allows));
        self
    }

    /// Sets the highest protocol version that this node uses. The default is the highest that this release supports.
    ///
    /// Each pair of nodes uses the highest version that both allow. Set a lower version during a rolling upgrade that you
    /// may have to roll back; the features of later versions are then not used.
    pub fn protocol_max(mut self, version: u16) -> Self {
        self.version_max = Some(version);
        self
    }

    /// Configures failure detection. A session that has sent nothing for `interval` sends a heartbeat, and a peer is
    /// considered dead after `missed_max` missed heartbeats.
    ///
    /// The defaults are 1 s and 5. If the two ends of a session have different settings, the longer times apply.
    pub fn heartbeat(mut self, interval: Duration, missed_max: u32) -> Self {
        self.heartbeat = Some((interval, missed_max));
        self
    }

    /// Sets how many connections to each peer carry messages, from 1 (the default) to 14.
    ///
    /// More connections let the traffic with one peer use more cores. If the two ends differ, the smaller number applies.
    /// All messages from one sender use the same connection.
    pub fn user_lanes(mut self, lanes: u8) -> Self {
        self.user_lanes = Some(lanes);
        self
    }

    /// Chooses which outgoing data is compressed, for peers that support compression. By default, nothing is.
    ///
    /// Compression pays off for compressible data on networks of up to a few Gbit/s. It needs the feature `lz4`.
    #[cfg(feature = "lz4")]
    pub fn compress(mut self, what: Compress) -> Self {
        self.compress = what;
        self
    }

    /// Finds the other nodes by gossip, for clusters in which not every node is connected to every other. Pids and node
    /// names work without [`NodeBuilder::peer`]: a session is established on first use, and closed when it is idle; see
    /// [`NodeBuilder::close_idle`].
    ///
    /// Gossip needs [`NodeBuilder::listen`], and receives datagrams on the same port. It works over TCP and TLS; with
    /// another [`NodeBuilder::pipe`], the node does not start.
    pub fn gossip(mut self, config: MembershipConfig) -> Self {
        self.gossip = Some(config);
        self
    }

    /// Closes a session that has not been needed for this long. A later message reopens it, so pids keep working.
    ///
    /// The other node must also close idle sessions, and must not need this one either. `None` keeps sessions open. The
    /// default is 60 s with [`NodeBuilder::gossip`], and `None` without. The minimum is 10 ms, and the close may come up to
    /// a quarter later than the time given.
    ///
    /// A session is needed while:
    ///
    /// - links, monitors or a [`Hold`](crate::Hold) cross it;
    /// - a call, spawn or remote function call waits for its reply, or anything else is in transit;
    /// - its peer is kept connected;
    /// - names, groups or caches are shared over it.
    ///
    /// A node also keeps an idle session open if it would be unable to reconnect, because it does not know the peer's
    /// address or connects only on request.
    ///
    /// Closing an idle session neither loses nor reorders messages. Actors that monitor nodes receive a `NodeEvent::Down`
    /// with [`DownReason::Idle`](crate::DownReason::Idle).
    pub fn close_idle(mut self, after: impl Into<Option<Duration>>) -> Self {
        self.close_idle = after.into().map_or(CloseIdle::Never, CloseIdle::After);
        self
    }

    /// Sets whether this node connects to the visible peers of its peers, and introduces its peers to each other.
    ///
    /// With a full mesh, a node needs to connect to only one other node to become connected to all. If either of two nodes
    /// turns it off, they connect only when the program or a message asks for it. It is on by default, unless the node has
    /// [`NodeBuilder::gossip`], [`NodeBuilder::close_idle`], or an [`NodeBuilder::auto_connect`] other than
    /// [`AutoConnect::Always`].
    ///
    /// The mesh tries to restore a lost session for up to a day, and no session is closed as idle. It does not restore
    /// a session that was closed deliberately, by a disconnect or a shutdown. Modelled on the option `connect_all` of
    /// Erlang's kernel, which does not restore lost sessions.
    pub fn full_mesh(mut self, is_wanted: bool) -> Self {
        self.full_mesh = Some(is_wanted);
        self
    }

    /// Sets the address at which other nodes reach this one, and which they pass on to each other.
    ///
    /// Use it when that address differs from the listening address, as with a wildcard address or a forwarded port.
    ///
    /// By default, the node advertises its listening address as an IP address. It uses the host name that was given to
    /// [`NodeBuilder::listen`] instead if its certificate has that name and is verified against it. A node that listens
    /// on all interfaces advertises the address at which its peers see it, but with gossip it must call this method.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Sets the voters of the Raft group that replicates [tables](crate::tables), locks and strong names.
    ///
    /// Give every node the same list, as in `.tables(["shop@h1", "shop@h2", "shop@h3"])`. Pass a [`TablesConfig`] to also
    /// store the tables in a file. Without this option, the node has its own tables, in memory. Neither the start of the
    /// node nor `ready` waits for a quorum.
    pub fn tables(mut self, config: impl Into<TablesConfig>) -> Self {
        self.tables = Some(config.into());
        self
    }

    /// Stores values with the names of their fields and variants, so that their types can change as they can with JSON:
    /// add optional fields, remove or reorder fields, insert variants and widen numbers. Renaming needs
    /// `#[serde(alias)]`. This applies to table rows, saved state, cached values and values that are handed on.
    ///
    /// Call it in every new program. Without it, values are stored by position, which is smaller and faster, but a
    /// value can then be read only as the type that wrote it.
    ///
    /// Every node reads both encodings, whatever its own setting is. A node of a release without this method fails with
    /// `BadValue` on a named value, so upgrade all nodes first. Existing values keep their encoding until they are
    /// written again; `Table::rewrite` converts the rows of a table.
    ///
    /// ```
    /// use starlings::prelude::*;
    ///
    /// # async fn doc() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::builder("shop@localhost").named_values().start().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "schema evolution", alias = "MessagePack")]
    pub fn named_values(mut self) -> Self {
        self.has_named_values = true;
        self
    }

    /// Runs connections and heartbeats on the program's threads, so that they follow tokio's paused clock.
    ///
    /// Use it on all nodes of a test that pauses the clock and connects several nodes. Otherwise, handshakes and heartbeats
    /// run in real time, and the clock jumps ahead while the test waits for them. Do not use it in production, where a
    /// handler that blocks its thread could then make the node look dead to its peers.
    pub fn without_own_threads(mut self) -> Self {
        self.has_own_threads = false;
        self
    }

    /// Runs the node in a simulator. This takes precedence over other settings, even those that are made later.
    #[doc(hidden)]
    pub fn simulated(mut self, simulation: NodeSimulation) -> Self {
        self.simulation = Some(simulation);
        self
    }

    /// Lets other nodes spawn `A` on this node.
    pub fn spawnable<A: Spawnable>(mut self) -> Self {
        self.types.push(NodeParts::add_spawnable::<A>);
        self
    }

    /// Lets other nodes run or spawn this function on this node. The function must have the attribute `#[remote]`.
    pub fn function<F: RemoteFunction>(mut self, function: F) -> Self {
        let _ = function;
        self.types.push(NodeParts::add_function::<F>);
        self
    }

    /// Adds the spawnable types and the functions to `parts`. The schema lock uses this too.
    ///
    /// # Errors
    /// Two of them have the same name.
    #[doc(hidden)]
    pub fn add_types_to(&self, parts: &mut NodeParts) -> Result<(), DuplicateType> {
        self.types.iter().try_for_each(|add| add(parts))
    }

    /// Whether [`NodeBuilder::named_values`] was called. For the schema lock.
    #[doc(hidden)]
    #[must_use]
    pub fn has_named_values(&self) -> bool {
        self.has_named_values
    }

    /// Restricts which peers may spawn which actor types, or run which functions, on this node.
    ///
    /// `allows` receives the peer's name and the name of the type or function, and must not block. A refused request fails
    /// with `NotAllowed`. By default, every peer may use every registered type and function.
    pub fn allow_spawn(
        mut self,
        allows: impl Fn(&NodeId, &str) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.allows = Some(SpawnRule(Box::new(allows)));
        self
    }

    /// Sets the transport to use instead of TCP: see [`pipe`](crate::pipe). All nodes of a cluster must use the same
    /// transport, which also determines the form of addresses.
    ///
    /// ```no_run
    /// # #[cfg(unix)]
    /// # async fn doc() -> Result<(), Box<dyn std::error::Error>> {
    /// use starlings::pipe::UnixPipe;
    /// use starlings::prelude::*;
    ///
    /// let builder = Node::builder("a@localhost").pipe(UnixPipe);
    /// let builder = builder.cookie(std::fs::read("cookie")?);
    /// let node = builder.listen("unix:/run/shop/a.sock").start().await?;
    /// # Ok(()) }
    /// ```
    pub fn pipe(mut self, pipe: impl Pipe) -> Self {
        self.pipe = Arc::new(pipe);
        self
    }

    /// Enables graceful shutdown: the node first drains for at most `time`, so that callers do not notice a rolling restart.
    ///
    /// While the node drains, its actors are not picked from groups, it refuses spawns and function calls from other nodes,
    /// and it starts no standby. Its actors finish their work, including calls that their tasks will answer. Then they
    /// leave their groups and are stopped. From that point, calls from other nodes fail with `NoProc`, which makes `via`
    /// wait for the successor.
    ///
    /// Choose twice the duration of the longest call, and less than the time given to [`Node::shutdown_within`]. By
    /// default, actors are stopped immediately, and pending calls fail with `Down(Shutdown)`.
    pub fn drain_within(mut self, time: Duration) -> Self {
        self.drain_time = time;
        self
    }

    /// Sets how many remote function calls, actors, links and monitors each other node may have on this one.
    pub fn peer_limits(mut self, limits: PeerLimits) -> Self {
        self.peer_limits = limits;
        self
    }

    /// Starts the node with its services and, if it has a cookie, its transport.
    ///
    /// Call this within a tokio runtime, which then runs all of the node's actors.
    ///
    /// # Errors
    /// Any [`StartNodeError`]; nothing is left running.
    ///
    /// # Cancel safety
    /// If the future is dropped, a background task shuts down the parts of the node that have already started.
    pub fn start(self) -> BoxFuture<'static, Result<Node, StartNodeError>> {
        // Boxed here, so that it is compiled with this crate and not with each program.
        Box::pin(self.run())
    }

    /// Returns the platform of the node. In a simulation, replaces the settings that would reach outside of it.
    fn take_platform(&mut self, name: &NodeId) -> Result<Platform, StartNodeError> {
        let Some(NodeSimulation { simulator, pipe, peers }) = self.simulation.take() else {
            // Raft messages would travel in real time, so elections and leases cannot follow a paused clock.
            let is_shared = |tables: &TablesConfig| tables.has_voters_besides(name);
            if self.has_own_threads && self.tables.as_ref().is_some_and(is_shared) {
                return Ok(Platform::current().ignoring_paused_clock());
            }
            return Ok(Platform::current());
        };
        if self.gossip.is_some() {
            return Err(StartNodeError::SimulatedGossip);
        }
        let kept = |node: NodeId| Peer {
            node: node.to_string(),
            address: node.to_string(),
            is_kept: true,
        };
        self.peers = peers.into_iter().map(kept).collect();
        self.pipe = pipe;
        self.listen = Some(self.name.clone());
        self.advertise = None;
        self.cookie = Some(Cookie::new(b"the cookie of a simulation"));
        Ok(Platform::simulated(simulator))
    }

    fn check_tables(&self) -> Result<(), TableError> {
        if self.hidden && self.tables.as_ref().is_some_and(TablesConfig::has_voters) {
            let why =
                "a hidden node cannot share tables: remove either `hidden` or the list of voters";
            return Err(TableError::BadList(why.to_owned()));
        }
        Ok(())
    }

    async fn run(mut self) -> Result<Node, StartNodeError> {
        let name = self.name.parse()?;
        let platform = self.take_platform(&name)?;
        let instance = NodeInstance { node: name, incarnation: new_incarnation(&platform) };
        self.check_tables()?;
        let mut parts = NodeParts::new(instance);
        starlings_replication::announce(&mut parts);
        self.add_types_to(&mut parts)?;
        let mut peers = Vec::new();
        for Peer { node, address, is_kept } in self.peers {
            peers.push(system::Peer { node: node.parse()?, address, is_kept });
        }
        let is_networked = self.listen.is_some() || !peers.is_empty() || self.gossip.is_some();
        let is_networked = is_networked || self.discovery.is_enabled();
        if self.cookie.is_none() && is_networked {
            return Err(StartNodeError::NoCookie);
        }
        let connections = self.cookie.map(|cookie| {
            let mut config = TransportConfig::new(cookie);
            if !self.has_own_threads {
                config.threads = 0;
            }
            config.listen = self.listen;
            config.hidden = self.hidden;
            config.version_max = self.version_max.unwrap_or(config.version_max);
            let gossips = self.gossip.is_some();
            config.close_idle = self.close_idle.timeout(gossips);
            let keeps_all = !gossips && config.close_idle.is_none();
            let meshes = keeps_all && self.auto_connect == AutoConnect::Always;
            let full_mesh = self.full_mesh.unwrap_or(meshes);
            config.membership = self.gossip.map(|mut gossip| {
                gossip.advertise = gossip.advertise.or_else(|| self.advertise.clone());
                gossip
            });
            if let Some((heartbeat, missed_max)) = self.heartbeat {
                config.heartbeat = heartbeat;
                config.missed_max = missed_max;
            }
            config.user_lanes = self.user_lanes.unwrap_or(config.user_lanes);
            config.compress = self.compress;
            config.auto_connect = self.auto_connect;
            config.allow_peers = self.allow_peers;
            Connections {
                config,
                pipe: self.pipe,
                peers,
                full_mesh,
                advertise: self.advertise,
                discovery: self.discovery,
            }
        });
        if let Some(SpawnRule(allows)) = self.allows {
            parts.allow_spawn(allows);
        }
        parts.peer_limits(self.peer_limits);
        parts.drain_within(self.drain_time);
        if self.has_named_values {
            parts.named_values();
        }
        let node = parts.start_on(platform);
        let mut guard = StartGuard(Some(node.clone()));
        let started = system::start(&node, connections, self.tables).await;
        if started.is_err() {
            node.shutdown().await;
        }
        guard.0 = None;
        started.map(|()| node)
    }
}

/// Shuts a partly started node down if the future that starts it is dropped.
struct StartGuard(Option<Node>);

impl Drop for StartGuard {
    fn drop(&mut self) {
        if let Some(node) = self.0.take() {
            node.clone().task(async move { node.shutdown().await });
        }
    }
}

/// Derives an incarnation from the wall clock in microseconds, so that it increases with each start. If the clock was
/// set back, peers reject the new incarnation as older for as long as they have a session with the previous one, and
/// gossip rejects it until the previous one is forgotten.
fn new_incarnation(platform: &Platform) -> Incarnation {
    Incarnation(u64::try_from(platform.wall_clock().as_micros()).unwrap_or(u64::MAX))
}
