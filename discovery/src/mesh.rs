//! Connects the peers of this node with each other, and this node with their peers.
//!
//! `proto::mesh` decides which messages are sent. It follows sessions, and not the directory of services: a
//! session may be lost before the peer has said what it runs, and is then made again.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use starlings_replication::proto::{self as kit, Machine};
use starlings_replication::{Driver, Effects, Service, child};
use starlings_runtime::{AnyPid, ChildSpec, Follower, Node, NodeEvent, NodeId, NodeInstance};
use starlings_transport::{Transport, reconnect};

use crate::is_local;
use crate::proto::mesh::wire::Message;
use crate::proto::mesh::{Input, Output, State};

/// The local name of the server, the same on all nodes.
const MESH: &str = "starlings.mesh";

/// Stay connected with a node, or do not.
#[derive(Debug)]
pub(crate) enum Wish {
    Follow {
        node: NodeId,
        address: Option<String>,
    },
    Unfollow(NodeId),
    /// Others are told that this node is here.
    SeenAt(SocketAddr),
}

type Mesh = Driver<State, Dialler>;

/// The server of the mesh, to stand under the supervisor of the node's own services.
#[must_use]
pub fn mesh(node: &Node, transport: Arc<Transport>, advertise: Option<String>) -> ChildSpec {
    let address = advertise.or_else(|| transport.told_address());
    let all = transport.address_of_all().filter(|_| address.is_none());
    let port = all.map(|all| all.port());
    let state = State::new(node.name().clone(), address).at_any(port);
    let mesh = Driver::new(node, MESH.to_owned(), 1, state, Dialler(Arc::clone(&transport)));
    node.follow(Arc::new(Following(Arc::downgrade(&mesh), Arc::downgrade(&transport))));
    child("mesh", move |_| Arc::clone(&mesh) as Arc<dyn Service>)
}

impl Machine for State {
    type Event = Wish;

    fn handle(
        &mut self,
        now: Duration,
        input: kit::Input<'_>,
        outbox: &mut Vec<kit::Output<Wish>>,
    ) {
        match input {
            kit::Input::Received { from, message } => match Message::read(&message) {
                Some(message) => {
                    step(self, now, Input::Received { from: from.clone(), message }, outbox);
                }
                None => outbox.extend(kit::Output::unknown(from, &message)),
            },
            kit::Input::Elapsed => step(self, now, Input::Elapsed, outbox),
            // What is refused is asked for again.
            kit::Input::Refused(_)
            | kit::Input::Up { .. }
            | kit::Input::Down(_)
            | kit::Input::Ended(_)
            | kit::Input::Leaving => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.deadline()
    }
}

fn step(state: &mut State, now: Duration, input: Input, outbox: &mut Vec<kit::Output<Wish>>) {
    let mut outputs = Vec::new();
    state.handle(now, input, &mut outputs);
    outbox.extend(outputs.into_iter().map(|output| match output {
        Output::Send { to, message } => kit::Output::Send { to: vec![to], bytes: message.encode() },
        Output::Follow { node, address } => kit::Output::Event(Wish::Follow { node, address }),
        Output::Unfollow(node) => kit::Output::Event(Wish::Unfollow(node)),
        Output::SeenAt(address) => kit::Output::Event(Wish::SeenAt(address)),
    }));
}

/// Has the transport dial.
#[derive(Debug)]
struct Dialler(Arc<Transport>);

impl Effects<State> for Dialler {
    fn on_event(&self, node: &Node, _: &mut State, wish: Wish) {
        match wish {
            Wish::Follow { node, address } => self.0.follow(node, address, reconnect()),
            Wish::Unfollow(node) => self.0.unfollow(&node),
            Wish::SeenAt(address) if is_local(address.ip()) => {}
            Wish::SeenAt(address) => {
                tracing::warn!(node = %node.name(), %address,
                    "peers see this node at an address that does not belong to this machine, as happens behind NAT: if they cannot connect to that address, call `advertise` on the node builder");
            }
        }
    }
}

/// The node keeps this for as long as it runs, and the mesh keeps the node.
struct Following(Weak<Mesh>, Weak<Transport>);

impl Follower for Following {
    fn on_node(&self, event: &NodeEvent) {
        let input = match event {
            NodeEvent::Up { peer, hidden: false } => Input::Up(peer.clone()),
            NodeEvent::Down { peer, hidden: false, .. } => Input::Down(peer.clone()),
            NodeEvent::Up { .. } | NodeEvent::Down { .. } => return,
        };
        let seen = if let Input::Up(peer) = &input {
            let host = self.1.upgrade().and_then(|transport| transport.host_of(&peer.node));
            host.map(|host| (peer.clone(), host))
        } else {
            None
        };
        if let Some(mesh) = self.0.upgrade() {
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
