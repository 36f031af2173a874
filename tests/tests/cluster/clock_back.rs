//! A node that restarts after its clock was set back, so that its incarnation number is lower than the previous one.

use std::sync::Arc;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{on_all, paused};
use starlings_registry::{DEFAULT_SCOPE, Groups, Names};
use starlings_replication::{Services, announce};
use starlings_runtime::internal::builder::{NodeForBuilder, NodeParts};
use starlings_runtime::internal::transport::Carrier;
use starlings_runtime::{Incarnation, NodeInstance};
use starlings_transport::Cookie;
use starlings_transport::internal::builder::{Transport, TransportConfig};

struct Worker;

#[actor(name = "clock_back.worker")]
impl Worker {
    fn init() -> Self {
        Self
    }
}

/// Starts one incarnation of the node `b@h`, with names and groups.
async fn live(network: &MemoryNetwork, incarnation: u64) -> Node {
    let instance =
        NodeInstance { node: "b@h".parse().unwrap(), incarnation: Incarnation(incarnation) };
    let mut parts = NodeParts::new(instance);
    announce(&mut parts);
    let node = parts.start();
    let mut config = TransportConfig::new(Cookie::new(starlings_fixtures::COOKIE));
    config.threads = 0;
    let transport = Transport::start(config, node.ingress(), network.pipe("b")).await.unwrap();
    node.set_carrier(transport as Arc<dyn Carrier>);
    let services = Supervisor::one_for_one().child(Services::child());
    let services = services.child(Groups::child(DEFAULT_SCOPE)).child(Names::child(DEFAULT_SCOPE));
    node.spawn::<Supervisor>(services).await.unwrap();
    node
}

/// Sequence: a node publishes a name and a group member, its session ends, and it returns with the lowest possible
/// incarnation number. Once it has connected, it and its peer see each other's entries.
#[tokio::test(start_paused = true)]
async fn a_node_whose_clock_was_set_back_shares_names_and_groups() {
    for ends_in_order in [true, false] {
        let network = MemoryNetwork::default();
        let a = paused::start(&network, "a").await;
        let here = a.spawn::<Worker>(()).await.unwrap();
        a.names().claim("here", &here).without_waiting().unwrap();
        for incarnation in [u64::MAX, 1] {
            let b = live(&network, incarnation).await;
            b.connect(a.name(), Some("memory:a")).await.unwrap();
            assert_eq!(b.names_in(DEFAULT_SCOPE).whereis("here"), Some(b.bind(here.any())));
            let there = b.spawn::<Worker>(()).await.unwrap();
            b.names_in(DEFAULT_SCOPE).claim("there", &there).without_waiting().unwrap();
            b.groups_in(DEFAULT_SCOPE).join("workers", &there).unwrap();
            let member = a.bind(there.any());
            let is_shared = |a: &Node| {
                let is_member = *a.groups().members("workers") == [member.clone()];
                is_member && a.names().whereis("there").as_ref() == Some(&member)
            };
            on_all(std::slice::from_ref(&a), is_shared).await;
            if !ends_in_order {
                assert!(a.disconnect(b.name()));
            }
            b.shutdown().await;
            on_all(std::slice::from_ref(&a), |a| a.nodes().is_empty()).await;
        }
        a.shutdown().await;
    }
}
