//! Connects the peers of this node with each other, and this node with their peers.
//!
//! `proto::mesh` decides which messages are sent. The mesh tracks sessions instead of the service directory, because a
//! session may be lost before the peer has announced its services, and must then be re-established.
//!
//! Lost messages are repaired by asking again. Remembering what each peer was not told would take more state, and not
//! help against a failed dial. The messages are casts, because new kinds of frames would need a new version of the
//! transport.
//!
//! A node that listens on all interfaces gives each peer its port at the host at which that peer sees it. A peer that
//! sees a loopback address is told what the others see.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use starlings_replication::internal::proto::{self as kit, Machine};
use starlings_replication::{Driver, Effects, Service, child};
use starlings_runtime::internal::services::{Follower, NodeForServices};
use starlings_runtime::{AnyPid, ChildSpec, Node, NodeEvent, NodeId, NodeInstance};
use starlings_transport::internal::builder::{Transport, reconnect};

use crate::interfaces::is_local;
use crate::proto::mesh::wire::Message;
use crate::proto::mesh::{Input, Output, State};

/// The local name of the server, the same on all nodes.
const MESH: &str = "starlings.mesh";

/// The version of the service. Version 2 has added [`Message::Listed`].
const VERSION: u32 = 2;

/// An effect of the mesh that is not a message.
#[derive(Debug)]
pub(crate) enum MeshEvent {
    Follow {
        node: NodeId,
        address: Option<String>,
    },
    Unfollow(NodeId),
    /// Other nodes are told to dial this node at this address.
    SeenAt(SocketAddr),
}

type Mesh = Driver<State, Dialler>;

/// Returns the child spec of the mesh server, for the supervisor of the node's own services.
#[must_use]
pub fn mesh(node: &Node, transport: Arc<Transport>, advertise: Option<String>) -> ChildSpec {
    let address = advertise.or_else(|| transport.told_address());
    let all = transport.address_of_all().filter(|_| address.is_none());
    let port = all.map(|all| all.port());
    let state = State::new(node.name().clone(), address).at_any(port);
    let mesh = Driver::new(node, MESH.to_owned(), VERSION, state, Dialler(Arc::clone(&transport)));
    node.follow(Arc::new(NodeListener {
        mesh: Arc::downgrade(&mesh),
        transport: Arc::downgrade(&transport),
    }));
    let listener = Arc::downgrade(&mesh);
    transport.on_host_change(move |peer, host| {
        let input = match host {
            Some(host) => Input::Sees { peer: peer.clone(), host },
            None => Input::Detoured(peer.clone()),
        };
        if let Some(mesh) = listener.upgrade() {
            mesh.apply(|state, now, outbox| step(state, now, input, outbox));
        }
    });
    child("mesh", move |_| Arc::clone(&mesh) as Arc<dyn Service>)
}

impl Machine for State {
    type Event = MeshEvent;

    fn handle(
        &mut self,
        now: Duration,
        input: kit::Input<'_>,
        outbox: &mut Vec<kit::Output<MeshEvent>>,
    ) {
        match input {
            kit::Input::Received { from, message } => match Message::read(&message) {
                Some(message) => {
                    step(self, now, Input::Received { from: from.clone(), message }, outbox);
                }
                None => outbox.extend(kit::Output::unknown(from, &message)),
            },
            kit::Input::Elapsed => step(self, now, Input::Elapsed, outbox),
            kit::Input::Up { home, .. } => {
                let peer = home.instance().clone();
                step(self, now, Input::Lists { peer, is_running: true }, outbox);
            }
            kit::Input::Down(peer) => {
                step(self, now, Input::Lists { peer: peer.clone(), is_running: false }, outbox);
            }
            // A refused message is recovered by the periodic requests.
            kit::Input::Refused(_) | kit::Input::Ended(_) | kit::Input::Leaving => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.deadline()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.awaits_list_of(peer)
    }
}

fn step(state: &mut State, now: Duration, input: Input, outbox: &mut Vec<kit::Output<MeshEvent>>) {
    let mut outputs = Vec::new();
    state.handle(now, input, &mut outputs);
    outbox.extend(outputs.into_iter().map(|output| match output {
        Output::Send { to, message } => kit::Output::Send { to: vec![to], bytes: message.encode() },
        Output::Follow { node, address } => kit::Output::Event(MeshEvent::Follow { node, address }),
        Output::Unfollow(node) => kit::Output::Event(MeshEvent::Unfollow(node)),
        Output::SeenAt(address) => kit::Output::Event(MeshEvent::SeenAt(address)),
    }));
}

/// Passes the mesh's decisions on to the transport.
#[derive(Debug)]
struct Dialler(Arc<Transport>);

impl Effects<State> for Dialler {
    fn on_event(&self, node: &Node, _: &mut State, event: MeshEvent) {
        match event {
            MeshEvent::Follow { node, address } => self.0.follow(node, address, reconnect()),
            MeshEvent::Unfollow(node) => self.0.unfollow(&node),
            MeshEvent::SeenAt(address) if is_local(address.ip()) => {}
            MeshEvent::SeenAt(address) => {
                tracing::warn!(node = %node.name(), %address,
                    "peers see this node at an address that does not belong to this machine, as happens behind NAT: if they cannot connect to that address, call `advertise` on the node builder, or set STARLINGS_ADVERTISE for the runner");
            }
        }
    }
}

/// Feeds node events to the mesh. The references are weak, because the node holds this listener for as long as it runs,
/// and the mesh holds the node.
struct NodeListener {
    mesh: Weak<Mesh>,
    transport: Weak<Transport>,
}

impl Follower for NodeListener {
    fn on_node(&self, event: &NodeEvent) {
        let input = match event {
            NodeEvent::Up { peer, hidden: false } => Input::Up(peer.clone()),
            NodeEvent::Down { peer, hidden: false, .. } => Input::Down(peer.clone()),
            NodeEvent::Up { .. } | NodeEvent::Down { .. } => return,
        };
        let seen = if let Input::Up(peer) = &input {
            let host = self.transport.upgrade().and_then(|transport| transport.host_of(&peer.node));
            host.map(|host| (peer.clone(), host))
        } else {
            None
        };
        if let Some(mesh) = self.mesh.upgrade() {
            mesh.apply(|state, now, outbox| {
                step(state, now, input, outbox);
                if let Some((peer, host)) = seen {
                    step(state, now, Input::Sees { peer, host }, outbox);
                }
            });
        }
    }

    fn on_end(&self, _: &AnyPid) {}

    fn lacks(&self, _: &NodeInstance) -> bool {
        false
    }
}
