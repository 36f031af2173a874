//! The *server* of a service: the actor through which the service talks to its counterparts on other nodes.
//!
//! A *service* is a replicated part of a node, such as a cache or a scope of process groups. Servers exchange *batches*,
//! which are lists of encoded messages. While a service is *open*, it accepts commands and is announced to other nodes.
//! Before it closes gracefully, it *leaves*: it sends its remaining data to its peers.
//!
//! The server's two remote methods, `receive` and `ask`, never change, so that nodes of different builds can talk. Only
//! the contents of the batches may change: see [`crate::proto::batch`].
//!
//! `Server` runs on the program's threads. `ServerApart` runs on the *service thread*, which the program cannot block.
//! Two types are needed because an actor's type determines its threads, and the connection that carries its messages. The
//! two types are identical on the wire.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_runtime::internal::services::{ChildSpecForServices, NodeForServices, OnForServices};
use starlings_runtime::{
    Actor, AnyPid, BoxFuture, CALL_TIMEOUT_DEFAULT, Call, CallError, CastError, ChildError,
    ChildSpec, Cx, ExitReason, Node, NodeId, Origin, Pid, RegisterError, Reply, Shutdown,
    SpawnError, StartChildError, Supervisor, SupervisorMethods as _, actor, spec,
};

use crate::driver::Service;
use crate::services::{LEAVE_MAX, Services, leave_services};

/// The argument with which a server starts. It tells the server how to find or create its service on the node.
#[derive(Clone)]
pub struct Opening {
    open: Arc<Open>,
    lifetime: Lifetime,
}

/// Determines when a service opens and closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lifetime {
    /// The service opens when its server starts, and closes when the server is stopped with `Shutdown`.
    OfServer,
    /// Only [`open_service`], [`close_service`] and the shutdown of the node open or close the service.
    Explicit,
}

pub(crate) type Open = dyn Fn(&Node) -> Arc<dyn Service> + Send + Sync;

impl fmt::Debug for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Opening")
    }
}

/// Returns the child spec of a service's server. The server may be killed at any time: the service keeps its state, and
/// catches up on what it missed. If the supervisor stops the server, the service leaves gracefully and stops running on
/// this node.
#[must_use]
pub fn child(
    id: impl Into<String>,
    service: impl Fn(&Node) -> Arc<dyn Service> + Send + Sync + 'static,
) -> ChildSpec {
    child_on(false, id.into(), Arc::new(service))
}

pub(crate) fn child_on(is_on_service_thread: bool, id: String, service: Arc<Open>) -> ChildSpec {
    let spec = if is_on_service_thread { spec::<ServerApart> } else { spec::<Server> };
    spec(Opening { open: service, lifetime: Lifetime::OfServer }).id(id).shutdown(leaving())
}

/// Like [`child`], for a service that is opened with [`open_service`] and closed with [`close_service`].
///
/// Starting or stopping the server does not open or close the service. While the server is not running, an open service
/// still accepts commands, but sends nothing.
#[must_use]
pub fn detached_child(service: Arc<dyn Service>) -> ChildSpec {
    let open = Arc::new(move |_: &Node| Arc::clone(&service));
    spec::<Server>(Opening { open, lifetime: Lifetime::Explicit })
}

/// Lets the service of a [`detached_child`] accept commands, and announces it to other nodes.
pub fn open_service(node: &Node, service: &Arc<dyn Service>) {
    Services::of(node).open(service);
}

/// Makes the service of a [`detached_child`] refuse commands and leave gracefully. The service's server must keep running
/// until this function returns.
pub async fn close_service(node: &Node, service: &Arc<dyn Service>) {
    leave_services(node, std::slice::from_ref(service)).await;
    Services::of(node).close(service);
}

/// Starts a child among the built-in services of a running node, with its id prefixed by `added/`. Does nothing if that
/// child is already running.
///
/// The child is stopped after the program's actors, while the node is still connected to its peers. If the child fails
/// repeatedly, the node shuts down.
///
/// # Errors
/// Any [`StartChildError`]; the child does not run.
pub async fn start(node: &Node, child: ChildSpec) -> Result<(), StartChildError> {
    let system = node.system().ok_or(StartChildError::Failed(SpawnError::ShuttingDown))?;
    let system = node.pid::<Supervisor>(system);
    let child = child.id_within("added/");

    if node.is_closing() {
        // Start nothing during a shutdown. A new service could miss the moment at which all services are told to leave.
        let children = system.which_children().await.map_err(|_| StartChildError::NoSupervisor)?;
        let runs = children.iter().any(|info| child.has_id(&info.id) && info.pid.is_some());
        return if runs { Ok(()) } else { Err(StartChildError::Failed(SpawnError::ShuttingDown)) };
    }

    let id = match system.start_child(child).await {
        Err(StartChildError::Refused(ChildError::AlreadyPresent(id))) => id,
        started => return started.map(drop),
    };
    match system.restart_child(id).await.map_err(|_| StartChildError::NoSupervisor)? {
        Ok(_) | Err(StartChildError::Refused(ChildError::Running(_))) => Ok(()),
        Err(error) => Err(error),
    }
}

/// The shutdown timeout for an actor that must wait for services to leave gracefully.
#[must_use]
pub const fn leaving() -> Shutdown {
    Shutdown::After(LEAVE_MAX.saturating_add(Duration::from_secs(5)))
}

/// Sends a batch to a service on another node, on behalf of the program. Unlike a batch of background replication, a
/// batch that is lost on its way is counted as a lost cast of the program.
///
/// # Errors
/// As [`On::cast_named`](starlings_runtime::On::cast_named).
pub fn cast(node: &Node, to: &NodeId, service: &str, batch: Bytes) -> Result<(), CastError> {
    let message = ServerMessage::Receive { from: Origin::of(node), batch };
    node.on(to).relay_named::<Server>(service, message)
}

/// Sends a question to a service on another node, and returns the answer; both are batches.
///
/// # Errors
/// `NoProc` if that node does not run the service, and any other [`CallError`].
pub async fn ask(
    node: &Node,
    to: &NodeId,
    service: &str,
    question: Bytes,
) -> Result<Bytes, CallError> {
    ask_on(
        node,
        to,
        Address { name: service, is_on_service_thread: false, has_flow_control: false },
        question,
    )
    .await
}

/// Like [`ask`], for a question whose answer may take longer than a call's default timeout.
///
/// # Errors
/// The same as [`ask`].
pub async fn ask_within(
    node: &Node,
    to: &NodeId,
    service: &str,
    question: Bytes,
    timeout: Duration,
) -> Result<Bytes, CallError> {
    let call =
        |server: Pid<Server>| server.ask(Origin::of(node), question.clone()).timeout(timeout);
    call_named(node, to, service, call).await
}

/// Identifies the server of a service on any node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Address<'a> {
    pub(crate) name: &'a str,
    pub(crate) is_on_service_thread: bool,
    /// Whether the service limits its own bytes in flight, so that a full connection need not refuse its batches. The
    /// flag applies only on the service thread.
    pub(crate) has_flow_control: bool,
}

/// Sends a batch of replication messages as background traffic, which neither opens a connection nor keeps one open.
pub(crate) fn send(
    node: &Node,
    to: &NodeId,
    Address { name, is_on_service_thread, has_flow_control }: Address<'_>,
    batch: Bytes,
) -> Result<(), CastError> {
    let remote = node.on(to);
    let from = Origin::of(node);
    if is_on_service_thread {
        let message = ServerApartMessage::Receive { from, batch };
        if has_flow_control {
            remote.cast_named_with_own_flow_control::<ServerApart>(name, message)
        } else {
            remote.cast_named_in_background::<ServerApart>(name, message)
        }
    } else {
        remote.cast_named_in_background::<Server>(name, ServerMessage::Receive { from, batch })
    }
}

pub(crate) fn ask_on<'a>(
    node: &'a Node,
    to: &'a NodeId,
    Address { name, is_on_service_thread, .. }: Address<'a>,
    question: Bytes,
) -> BoxFuture<'a, Result<Bytes, CallError>> {
    Box::pin(async move {
        if !is_on_service_thread {
            let call = |server: Pid<Server>| server.ask(Origin::of(node), question.clone());
            return call_named(node, to, name, call).await;
        }

        let call = |server: Pid<ServerApart>| server.ask(Origin::of(node), question.clone());
        // Use tokio's timer, because the node's timers run on the program's threads, which may be blocked.
        let answer = tokio::time::timeout(CALL_TIMEOUT_DEFAULT, call_named(node, to, name, call));
        answer.await.unwrap_or(Err(CallError::Timeout))
    })
}

/// Calls a server by its cached pid, which saves a round trip, and falls back to looking up its name.
async fn call_named<A: Actor>(
    node: &Node,
    to: &NodeId,
    name: &str,
    call: impl Fn(Pid<A>) -> Call<A, Bytes>,
) -> Result<Bytes, CallError> {
    let services = Services::of(node);
    if let Some(server) = services.server_of(to, name) {
        match call(node.pid(&server)).await {
            Err(CallError::NoProc) => {}
            answer => return answer,
        }
    }

    let server = node.on(to).named::<A>(name).await?;
    services.note_server(name, server.any());
    call(server).await
}

/// Wakes the server, so that it runs its service and sends the batches that are due.
#[derive(Debug)]
pub(crate) struct Poked;

macro_rules! server {
    ($(#[$doc:meta])* $name:ident, service_thread = $is_on_service_thread:tt) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name {
            service: Arc<dyn Service>,
            lifetime: Lifetime,
        }

        #[actor(name = "starlings.service", spawnable = false, service_thread = $is_on_service_thread, built_in = true, crate = starlings_runtime)]
        impl $name {
            fn init(opening: Opening, cx: &mut Cx<Self>) -> Result<Self, RegisterError> {
                let Opening { open, lifetime } = opening;
                let service = open(cx.node());
                cx.node().register(service.name(), &cx.pid())?;
                if lifetime == Lifetime::OfServer {
                    open_service(cx.node(), &service);
                    leave_before_stop(cx.node(), cx.pid().any(), Arc::clone(&service));
                }
                Arc::clone(&service).run();
                Ok(Self { service, lifetime })
            }

            /// Handles a batch from the server of another node.
            #[cast]
            fn receive(&mut self, from: Origin, batch: Bytes) {
                if let Some(from) = from.instance() {
                    self.service.receive(from, &batch);
                }
            }

            /// Handles a question from another node.
            #[call]
            fn ask(&mut self, from: Origin, question: Bytes, reply: Reply<Bytes>) {
                match from.instance() {
                    Some(from) => Arc::clone(&self.service).on_question(from, &question, reply),
                    None => reply.send(Bytes::new()),
                }
            }

            #[info]
            fn poked(&mut self, _poked: Poked) {
                Arc::clone(&self.service).run();
            }

            fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
                if self.lifetime == Lifetime::OfServer && *reason == ExitReason::Shutdown {
                    Services::of(cx.node()).close(&self.service);
                }
            }
        }
    };
}

server!(
    /// The server of one service, on the program's threads.
    Server,
    service_thread = false
);

server!(
    /// The server of one service, on the service thread.
    ServerApart,
    service_thread = true
);

/// Intercepts the request to stop a server, so that its service can leave while the server still sends and receives for it.
fn leave_before_stop(node: &Node, server: &AnyPid, service: Arc<dyn Service>) {
    let on_stop_requested = {
        let node = node.clone();
        let server = server.clone();
        move |reason: &ExitReason| {
            node.run(leave_then_stop(node.clone(), server, service, reason.clone()));
        }
    };
    node.at_stop(server, on_stop_requested);
}

/// Lets the service leave if the reason is `Shutdown`, and then repeats the intercepted request to stop its server.
async fn leave_then_stop(
    node: Node,
    server: AnyPid,
    service: Arc<dyn Service>,
    reason: ExitReason,
) {
    if reason == ExitReason::Shutdown {
        let stops_with_node = node.is_leaving() && is_system_child(&node, &server);
        if stops_with_node {
            // The node stops its servers one by one. The first server makes all services leave at once, so that they
            // share one deadline.
            let all_services = Services::of(&node);
            all_services.leave().await;
        } else {
            leave_services(&node, &[service]).await;
        }
    }
    node.stop(&server, reason);
}

/// Whether the actor is a child of the node's own supervisor, rather than of one of the program's.
fn is_system_child(node: &Node, pid: &AnyPid) -> bool {
    node.actor_info(pid).is_some_and(|info| info.parent.as_ref() == node.system())
}
