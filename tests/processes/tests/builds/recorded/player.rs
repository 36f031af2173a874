//! A node with stub services, which sends the messages that it is given and records those that it receives.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_replication::internal::proto::Input;
use starlings_replication::{Service, Services, announce, cast, child};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::builder::{NodeForBuilder, NodeParts};
use starlings_runtime::internal::transport::Carrier;
use starlings_transport::Cookie;
use starlings_transport::internal::builder::{Transport, TransportConfig};

use super::DEADLINE;

pub(super) const DIRECTORY: &str = "starlings.services";
pub(super) const GROUPS: &str = "starlings.groups/default";
pub(super) const NAMES: &str = "starlings.names/default";
pub(super) const FANOUT: &str = "starlings.fanout";
pub(super) const MESH: &str = "starlings.mesh";

/// The services that a node announces.
pub(super) const SERVICES: [&str; 4] = [GROUPS, NAMES, FANOUT, MESH];

/// Records the messages that a service receives.
#[derive(Debug)]
struct Tape {
    name: &'static str,
    heard: Mutex<Vec<Bytes>>,
    asked: Mutex<Vec<Bytes>>,
    answer: Mutex<Bytes>,
}

impl Service for Tape {
    fn name(&self) -> &str {
        self.name
    }

    fn version(&self) -> u32 {
        1
    }

    fn set_open(&self, _: bool) {}

    fn handle(&self, _: Input<'_>) {}

    fn receive(&self, _: &NodeInstance, bytes: &[u8]) {
        self.heard.lock().unwrap().push(Bytes::copy_from_slice(bytes));
    }

    fn on_question(self: Arc<Self>, _: &NodeInstance, question: &[u8], reply: Reply<Bytes>) {
        self.asked.lock().unwrap().push(Bytes::copy_from_slice(question));
        reply.send(self.answer.lock().unwrap().clone());
    }

    fn run(self: Arc<Self>) {}

    fn lacks(&self, _: &NodeInstance) -> bool {
        false
    }

    fn needs(&self, _: &NodeInstance) -> bool {
        true
    }
}

pub(super) struct Player {
    pub(super) node: Node,
    tapes: Vec<Arc<Tape>>,
    transport: Arc<Transport>,
}

impl Player {
    pub(super) async fn start(network: &MemoryNetwork, instance: NodeInstance) -> Self {
        let pipe = network.pipe(instance.node.name());
        let mut parts = NodeParts::new(instance);
        announce(&mut parts);
        let node = parts.start();
        let config = TransportConfig::new(Cookie::new(*b"builds"));
        let transport = Transport::start(config, node.ingress(), pipe).await.unwrap();
        node.set_carrier(Arc::clone(&transport) as Arc<dyn Carrier>);
        let (mut tapes, mut servers) = (Vec::new(), Supervisor::one_for_one());
        for name in SERVICES.into_iter().chain([DIRECTORY]) {
            let (heard, asked, answer) = Default::default();
            let tape = Arc::new(Tape { name, heard, asked, answer });
            tapes.push(Arc::clone(&tape));
            servers = servers.child(child(name, move |_| Arc::clone(&tape) as Arc<dyn Service>));
        }
        node.spawn::<Supervisor>(servers).await.unwrap();
        Self { node, tapes, transport }
    }

    pub(super) async fn connect(&self, to: &Node) {
        self.node.connect(to.name(), to.address().as_deref()).await.unwrap();
    }

    /// Waits until a node knows the services of this one.
    pub(super) async fn is_known_to(&self, peer: &Node) {
        let knows = |service| Services::of(peer).nodes_of(service).contains(self.node.instance());
        until(DEADLINE, async || SERVICES.into_iter().all(knows)).await.unwrap();
    }

    pub(super) fn says(&self, to: &Node, service: &str, batch: &Bytes) {
        cast(&self.node, to.name(), service, batch.clone()).unwrap();
    }

    /// Sets the reply to all later requests.
    pub(super) fn answers(&self, answer: &Bytes) {
        self.tapes.iter().for_each(|tape| *tape.answer.lock().unwrap() = answer.clone());
    }

    /// Returns the distinct messages received, each with the name of its service.
    pub(super) fn heard(&self) -> Vec<(String, Bytes)> {
        let mut all = Vec::new();
        for tape in &self.tapes {
            for bytes in tape.heard.lock().unwrap().iter() {
                let one = (tape.name.to_owned(), bytes.clone());
                if !all.contains(&one) {
                    all.push(one);
                }
            }
        }
        all
    }

    /// Returns the last request received.
    pub(super) fn asked(&self) -> Option<Bytes> {
        self.tapes.iter().find_map(|tape| tape.asked.lock().unwrap().last().cloned())
    }

    pub(super) async fn stop(self) {
        self.transport.shutdown().await;
        self.node.shutdown().await;
    }
}
