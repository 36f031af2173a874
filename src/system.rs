//! The supervision tree of the node's own services, which `ARCHITECTURE.md` shows.
//!
//! Children start in order, so no peer is admitted before the services are up. They stop in reverse order, after the
//! program's actors: discovery stops, the services announce that the node is leaving, the sessions close, and finally
//! the services stop. Each child may be killed at any time, because its state lives outside the actor. This applies to
//! the registry, the caches and the bound socket.

mod registry;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_discovery::{contacts, mesh};
use starlings_registry::{DEFAULT_SCOPE, Groups, Names, STANDBYS_SCOPE, fanout};
use starlings_replication::{Reports, Services, leaving, until_ready};
use starlings_runtime::{
    BoxFuture, Carrier, Cx, ExitReason, Monitor, Node, NodeId, Pid, Supervisor,
    SupervisorMethods as _, SupervisorSpec, actor, spec,
};
use starlings_tables::TablesConfig;
use starlings_transport::{Pipe, Spawner, StartError, Transport, TransportConfig, reconnect};

use self::registry::NodeRegistry;
use crate::builder::StartNodeError;
use crate::discovery_config::{self, DiscoveryConfig};
use crate::inspector::{Inspector, InspectorApart};

/// The local name of the supervisor of a node's own services.
const SYSTEM: &str = "starlings.node";

/// The local name of the supervisor of its sessions.
const SESSIONS: &str = "starlings.sessions";

/// The id of the child that closes the sessions.
const FAREWELL: &str = "transport";

/// A peer that was configured on the builder.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) address: String,
    pub(crate) is_kept: bool,
}

/// The networking options of a node.
pub(crate) struct Connections {
    pub(crate) config: TransportConfig,
    pub(crate) pipe: Arc<dyn Pipe>,
    pub(crate) peers: Vec<Peer>,
    pub(crate) full_mesh: bool,
    pub(crate) advertise: Option<String>,
    pub(crate) discovery: DiscoveryConfig,
}

pub(crate) async fn start(
    node: &Node,
    connections: Option<Connections>,
    tables: Option<TablesConfig>,
) -> Result<(), StartNodeError> {
    node.set_groups(Arc::new(NodeRegistry));
    Services::of(node).set_search(has_searched);
    let mut transport = None;
    let mut mesh_child = None;
    let mut kept = Vec::new();
    let mut discovery_children = Vec::new();
    if let Some(connections) = connections {
        let Connections { config, pipe, peers, full_mesh, advertise, discovery } = connections;
        let opened = open_transport(node, config, pipe).await?;
        let known: Vec<_>;
        (kept, known) = peers.into_iter().partition(|peer| peer.is_kept);
        for Peer { node, address, .. } in known {
            opened.learn(node, address)?;
        }
        discovery_children = discovery.into_children(node, &opened, advertise.as_ref())?;
        if full_mesh {
            mesh_child = Some(mesh(node, Arc::clone(&opened), advertise));
        }
        transport = Some(opened);
    }
    // This must follow the transport, which starts the service thread.
    crate::reports::add(node);
    let mut system = Supervisor::one_for_one()
        .name(SYSTEM)
        .child(Services::child())
        .child(fanout())
        .child(Groups::child(DEFAULT_SCOPE))
        .child(Groups::child(STANDBYS_SCOPE))
        .child(Names::child(DEFAULT_SCOPE));
    system = system.child(starlings_keyed::child()).child(starlings_cache::children());
    system = system.child(spec::<Inspector>(()).id("inspector")).child(Reports::child());
    if transport.is_some() {
        system = system.child(spec::<InspectorApart>(()).id("inspector-apart"));
    }
    if let Some(tables) = tables {
        system = starlings_tables::children(node, tables)
            .await?
            .into_iter()
            .fold(system, SupervisorSpec::child);
    }
    if let Some(mesh) = mesh_child {
        system = system.child(mesh);
    }
    if let Some(transport) = &transport {
        let listener = spec::<Listener>(Arc::clone(transport)).id("listener").transient();
        let mut sessions = Supervisor::one_for_one().name(SESSIONS).child(listener);
        if transport.has_gossip() {
            let membership = spec::<Membership>(Arc::clone(transport));
            sessions = sessions.child(membership.id("membership").transient());
            system = system.child(contacts(Arc::clone(transport)));
        }
        let farewell = spec::<Farewell>(Arc::clone(transport)).id(FAREWELL).shutdown(leaving());
        system = system.child(sessions.into_child("sessions")).child(farewell);
        // Discovery starts last and so stops first, after which a leaving node is no longer found.
        system = discovery_children.into_iter().fold(system, SupervisorSpec::child);
    }
    let system = system.start(node).await?;
    node.set_system(&system);
    let address = transport.as_ref().and_then(|transport| transport.local_address());
    tracing::info!(node = %node.name(), address, "node started");
    if let Some(transport) = transport {
        leave_before_stop(node, &system);
        // Dial only now, because sessions run under the supervisor `sessions`.
        for Peer { node, address, .. } in kept {
            transport.keep(node, address, reconnect())?;
        }
    }
    node.run(shut_down_with(node.clone(), node.monitor(&system)));
    Ok(())
}

/// Makes the services announce their departure before their supervisor stops. The announcement needs their servers, and
/// a supervisor that is stopping restarts no child. The children after [`Farewell`] still stop first.
fn leave_before_stop(node: &Node, system: &Pid<Supervisor>) {
    let own = node.clone();
    let supervisor = system.clone();
    node.at_stop(system.any(), move |reason| {
        let node = own.clone();
        let reason = reason.clone();
        own.run(async move {
            let children = supervisor.which_children().await.unwrap_or_default();
            for child in children.into_iter().rev().take_while(|child| child.id != FAREWELL) {
                let _ = supervisor.terminate_child(child.id).await;
            }
            Services::of(&node).leave().await;
            node.stop(supervisor.any(), reason);
        });
    });
}

/// Shuts the node down when its system supervisor exits, since it cannot keep its guarantees without its services.
async fn shut_down_with(node: Node, system: Monitor) {
    let down = system.await;
    if down.reason != ExitReason::Shutdown && !node.is_leaving() {
        tracing::error!(node = %node.name(), reason = %down.reason, "shutting the node down: its system services have failed");
    }
    node.shutdown().await;
}

/// Binds the address. No peer is admitted before the listener runs.
async fn open_transport(
    node: &Node,
    mut config: TransportConfig,
    pipe: Arc<dyn Pipe>,
) -> Result<Arc<Transport>, StartNodeError> {
    config.spawner = Some(supervised_on(node));
    let transport = Transport::start(config, node.ingress(), pipe).await?;
    node.counters().set_refused_connections(transport.refused_connections());
    node.extension(|| Arc::clone(&transport));
    node.set_carrier(Arc::clone(&transport) as Arc<dyn Carrier>);
    Ok(transport)
}

/// Why the heartbeat was not changed. The previous settings still apply.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HeartbeatError {
    /// The node was started without a transport.
    #[error("this node has no transport: it was started without a cookie")]
    NoTransport,
    /// The heartbeat interval, or the timeout that results from it and `missed_max`, is zero or too long.
    #[error(transparent)]
    Bad(#[from] StartError),
}

pub(crate) fn set_heartbeat(
    node: &Node,
    interval: Duration,
    missed_max: u32,
) -> Result<(), HeartbeatError> {
    let transport = transport(node).ok_or(HeartbeatError::NoTransport)?;
    Ok(transport.set_heartbeat(interval, missed_max)?)
}

/// Waits until all known nodes have been tried, and the data that the connected ones share has arrived.
pub(crate) async fn ready(node: &Node) {
    let services = Services::of(node);
    until_ready(|| services.have_searched() && node.is_informed() && services.are_ready()).await;
}

/// Whether every strategy has been polled, and every `keep_connected` peer has been dialled.
fn has_searched(node: &Node) -> bool {
    discovery_config::is_settled(node)
        && transport(node).is_none_or(|transport| transport.has_tried_all())
}

pub(crate) fn address(node: &Node) -> Option<String> {
    transport(node)?.local_address().map(ToOwned::to_owned)
}

pub(crate) fn transport(node: &Node) -> Option<Arc<Transport>> {
    node.find_extension::<Arc<Transport>>().as_deref().cloned()
}

/// Runs sessions as children of `sessions`, and dials, which are short, as plain tasks. The listener and the
/// membership are left to [`Listener`] and [`Membership`], which can be restarted.
fn supervised_on(node: &Node) -> Spawner {
    let node = node.clone();
    let sessions = AtomicU64::new(1);

    Arc::new(move |what, future| match what {
        "listener" | "membership" => drop(future),
        "session" => {
            let id = format!("session-{}", sessions.fetch_add(1, Ordering::Relaxed));
            let hosted = Hosted(Arc::new(Mutex::new(Some(future))));
            node.run(supervise(node.clone(), id, hosted));
        }
        _ => drop(node.platform().spawn(future)),
    })
}

/// Starts a session under `sessions`. Without that supervisor, the session runs in this task, and [`Farewell`] still
/// closes it gracefully if the node is shutting down.
async fn supervise(node: Node, id: String, hosted: Hosted) {
    let session = spec::<Session>(hosted.clone()).id(id).temporary();
    let sessions = node.whereis(SESSIONS).map(|pid| node.pid::<Supervisor>(&pid));
    let started = match sessions {
        Some(sessions) => sessions.start_child(session).await.map(drop).map_err(|e| e.to_string()),
        None => Err("the session supervisor is not running".to_owned()),
    };
    if let Err(error) = started {
        tracing::debug!(error, "running a session without a supervisor");
        hosted.run().await;
    }
}

/// A future that an actor runs once.
#[derive(Clone)]
struct Hosted(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl Hosted {
    async fn run(&self) {
        let future = self.0.lock().take();
        if let Some(future) = future {
            future.await;
        }
    }
}

impl fmt::Debug for Hosted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hosted")
    }
}

/// Runs one session. The actor exits when the session closes, and killing the actor closes the session.
#[derive(Debug)]
struct Session(Hosted);

#[actor(crate = starlings_runtime)]
impl Session {
    fn init(hosted: Hosted, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.pid().run().map_err(ExitReason::error)?;
        Ok(Self(hosted))
    }

    #[cast]
    async fn run(&mut self, cx: &mut Cx<Self>) {
        self.0.run().await;
        cx.stop(ExitReason::Normal);
    }
}

/// Accepts connections. The transport owns the bound socket, so a restart loses no connection.
#[derive(Debug)]
struct Listener(Arc<Transport>);

#[actor(crate = starlings_runtime)]
impl Listener {
    fn init(transport: Arc<Transport>, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.pid().accept().map_err(ExitReason::error)?;
        Ok(Self(transport))
    }

    #[cast]
    async fn accept(&mut self, cx: &mut Cx<Self>) {
        self.0.drive_listener().await;
        cx.stop(task_exit_reason(&self.0));
    }
}

/// Runs gossip membership, if the node uses it. The transport owns the state, so a restart loses nothing.
#[derive(Debug)]
struct Membership(Arc<Transport>);

#[actor(crate = starlings_runtime)]
impl Membership {
    fn init(transport: Arc<Transport>, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.pid().take_part().map_err(ExitReason::error)?;
        Ok(Self(transport))
    }

    #[cast]
    async fn take_part(&mut self, cx: &mut Cx<Self>) {
        self.0.drive_membership().await;
        cx.stop(task_exit_reason(&self.0));
    }
}

/// Returns the exit reason for a transport task that has returned, although it should run as long as the node.
fn task_exit_reason(transport: &Transport) -> ExitReason {
    if transport.is_stopping() {
        ExitReason::Shutdown
    } else {
        ExitReason::error("a background task of the transport panicked")
    }
}

/// Closes all sessions gracefully when the node shuts down. First the services announce their departure; then queues
/// are flushed, and peers see `Shutdown`.
#[derive(Debug)]
struct Farewell(Arc<Transport>);

#[actor(crate = starlings_runtime)]
impl Farewell {
    fn init(transport: Arc<Transport>) -> Self {
        Self(transport)
    }

    async fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        // The services have left already, unless their supervisor has given up.
        Services::of(cx.node()).leave().await;
        self.0.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use starlings_runtime::{Incarnation, NodeInstance, NodeParts};
    use tokio::runtime::Builder;
    use tokio::sync::oneshot;

    use super::*;

    /// Goal: a session that opens before its supervisor has started, or while the supervisor stops, is not lost.
    #[test]
    fn a_session_without_a_supervisor_runs() {
        let (done, mut is_done) = oneshot::channel();
        let session: BoxFuture<'static, ()> = Box::pin(async move { done.send(()).unwrap() });
        let hosted = Hosted(Arc::new(Mutex::new(Some(session))));
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let node = "a@h".parse().unwrap();
            let node = NodeParts::new(NodeInstance { node, incarnation: Incarnation(1) }).start();
            supervise(node, "session-1".to_owned(), hosted).await;
        });
        assert_eq!(is_done.try_recv(), Ok(()));
    }
}
