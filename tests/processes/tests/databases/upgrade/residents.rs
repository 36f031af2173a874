//! A cluster of the previous release with running residents is upgraded under load, rolled back, and upgraded again.

use std::collections::BTreeSet;

use starlings::until;

use super::notebook_nodes::{CURRENT, Nodes, previous};
use crate::processes::DEADLINE;

/// A number belongs to the resident whose id is its remainder by this.
const IDS: u64 = 1_000;

/// The residents below this id take the load, and never end.
const LOADED_IDS: u64 = 30;

/// Each process enters numbers from a range of this size.
const RANGE: u64 = 1_000_000 * IDS;

struct Cluster {
    nodes: Nodes,
    /// The ids of the residents that must be running.
    running: BTreeSet<u64>,
    started_count: u64,
    load_count: u64,
}

impl Cluster {
    async fn new(program: &str) -> Self {
        let nodes = Nodes::start(program);
        let mut cluster = Self { nodes, running: BTreeSet::new(), started_count: 0, load_count: 0 };

        // A node answers once it is a host.
        for node in 0..3 {
            cluster.audit(node).await;
        }
        cluster.start_residents(0, 2 * LOADED_IDS).await;
        for node in 0..3 {
            cluster.load(node).await;
        }
        cluster
    }

    async fn start_residents(&mut self, node: usize, count: u64) {
        for _ in 0..count {
            let id = self.started_count;
            self.started_count += 1;
            self.nodes.ask(node, "start", id, "started").await;
            self.running.insert(id);
        }
    }

    /// Starts six residents, and ends the six oldest that take no load.
    async fn turn_over(&mut self, node: usize) {
        self.start_residents(node, 6).await;
        for command in ["finish", "stop"].repeat(3) {
            let id = *self.running.range(LOADED_IDS..).next().unwrap();
            self.nodes.ask(node, command, id, "ended").await;
            self.running.remove(&id);
        }
    }

    /// Starts the client of a node, and waits until it has had as many numbers accepted as there are residents under load.
    async fn load(&mut self, node: usize) {
        self.load_count += 1;
        let first = self.load_count * RANGE;
        self.nodes.tell(node, "load", first).await;

        let accepted_count = || self.nodes.printed("accepted").range(first..).count() as u64;
        until(DEADLINE, async || accepted_count() >= LOADED_IDS).await.unwrap();
    }

    /// Checks that the right residents run, and that each has every number which it has accepted.
    async fn audit(&mut self, node: usize) {
        let mut accepted = self.nodes.printed("accepted");
        accepted.retain(|number| self.running.contains(&(number % IDS)));
        self.nodes.forget("running");
        self.nodes.forget("found");

        self.nodes.request(node, "list", "listed").await;
        assert_eq!(self.nodes.printed("running"), self.running);
        assert_eq!(&accepted - &self.nodes.printed("found"), BTreeSet::new(), "numbers are lost");
    }

    /// Replaces the nodes one by one. Residents start and end both while a node is away, and after it has returned.
    async fn roll(&mut self, program: &str) {
        for node in 0..3 {
            self.nodes.shut_down(node).await;
            self.turn_over((node + 1) % 3).await;
            self.restart(node, program).await;
        }
    }

    /// Kills the node that was replaced first, and so has taken over residents from the other two.
    async fn kill(&mut self) {
        self.nodes.forget("began");
        self.nodes.kill(0).await;
        until(DEADLINE, async || !self.nodes.printed("began").is_empty()).await.unwrap();
        self.restart(0, CURRENT).await;
    }

    async fn restart(&mut self, node: usize, program: &str) {
        self.nodes.restart(node, program);
        self.load(node).await;
        self.turn_over(node).await;
        self.audit(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn residents_keep_their_state_through_an_upgrade_and_a_rollback() {
    let previous = previous();
    let mut cluster = Cluster::new(&previous).await;

    cluster.roll(CURRENT).await;
    cluster.kill().await;
    cluster.roll(&previous).await;

    // The checkpoints from before the rollback are outdated, and must not count.
    cluster.roll(CURRENT).await;
    cluster.kill().await;

    let accepted_count = cluster.nodes.printed("accepted").len();
    println!("{} residents have accepted {accepted_count} numbers", cluster.started_count);
}
