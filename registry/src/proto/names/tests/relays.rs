//! The nodes `a` and `b` claim one name and are not connected to each other. `c` and `d` are connected to all.

use std::time::Duration;

use starlings_replication::internal::proto::{Input, Machine as _, Output, batch};
use starlings_runtime::{AnyPid, NodeInstance};

use super::{home, instance, key, owner, pid, register, scope};
use crate::proto::names::{RELAY_REQUESTS_SINCE, SEEN_BY, State};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const D: usize = 3;

struct Cluster {
    now: Duration,
    nodes: [State; 4],
    links: Vec<[usize; 2]>,
}

impl Cluster {
    fn in_conflict() -> Self {
        let nodes = ["a", "b", "c", "d"].map(scope);
        let mut cluster = Self { now: Duration::ZERO, nodes, links: Vec::new() };
        register(&mut cluster.nodes[A], cluster.now, "n", &pid("a", 1)).unwrap();
        register(&mut cluster.nodes[B], cluster.now, "n", &pid("b", 1)).unwrap();
        for link in [[A, C], [B, C], [A, D], [B, D], [C, D]] {
            cluster.connect(link);
        }
        cluster
    }

    fn connect(&mut self, [one, other]: [usize; 2]) {
        for [me, peer] in [[one, other], [other, one]] {
            let up = Input::Up { home: home(&self.nodes[peer]), version: RELAY_REQUESTS_SINCE };
            self.nodes[me].handle(self.now, up, &mut Vec::new());
        }
        self.links.push([one, other]);
    }

    fn run(&mut self, secs: u64) {
        for _ in 0..10 * secs {
            self.now += Duration::from_millis(100);
            for from in [A, B, C, D] {
                let mut outbox = Vec::new();
                self.nodes[from].handle(self.now, Input::Elapsed, &mut outbox);
                for output in outbox {
                    if let Output::Send { to, bytes } = output {
                        self.deliver(from, &to, &bytes);
                    }
                }
            }
        }
    }

    fn deliver(&mut self, from: usize, to: &[NodeInstance], bytes: &[u8]) {
        let sender = home(&self.nodes[from]);
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let is_linked =
                self.links.iter().any(|link| link.contains(&from) && link.contains(&index));
            if is_linked && to.contains(home(node).instance()) {
                for message in batch::read(bytes).unwrap() {
                    let received = Input::Received { from: sender.instance(), message };
                    node.handle(self.now, received, &mut Vec::new());
                }
            }
        }
    }

    fn owner_at(&self, node: usize) -> Option<AnyPid> {
        owner(&self.nodes[node], "n")
    }

    fn is_quiet(&self) -> bool {
        self.nodes.iter().all(|node| node.facts.own().get(&(SEEN_BY, key("n"))).is_none())
    }
}

#[test]
fn a_relay_lasts_while_the_loser_misses_the_winner_and_outlasts_its_first_node() {
    let mut cluster = Cluster::in_conflict();
    cluster.run(20);
    assert_eq!(cluster.owner_at(A), Some(pid("b", 1)));

    cluster.links.retain(|link| !link.contains(&C));
    for node in [A, B, D] {
        cluster.nodes[node].handle(cluster.now, Input::Down(&instance("c")), &mut Vec::new());
    }
    assert_eq!(cluster.owner_at(A), Some(pid("b", 1)));
    cluster.run(20);
    assert_eq!(cluster.owner_at(A), Some(pid("b", 1)));
}

#[test]
fn a_relay_ends_once_all_nodes_are_connected() {
    let mut cluster = Cluster::in_conflict();
    cluster.run(10);
    assert!(!cluster.is_quiet());
    cluster.connect([A, B]);
    cluster.run(10);
    assert!(cluster.is_quiet());
    assert_eq!(cluster.owner_at(A), Some(pid("b", 1)));
}
