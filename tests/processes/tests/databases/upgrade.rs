//! A cluster of the previous release with saved state, durable actors, reminders, jobs and kept keys is upgraded node by
//! node under load, rolled back, and upgraded again.
//!
//! `.ci/upgrade` builds the node of that release, names it in `STARLINGS_PREVIOUS_LEDGER`, and turns on the feature `upgrade`.

mod cache;
mod notebook_nodes;
mod residents;

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::until;
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use crate::processes::{DEADLINE, Trio, tell};
use crate::servers::{PostgresServer, url};

const CURRENT: &str = env!("CARGO_BIN_EXE_ledger-node");

/// Each process submits numbers from a range of this size.
const RANGE: u64 = 1_000_000;

/// A number's remainder selects one of this many clients.
const CLIENTS: u64 = 5;

/// The client that makes durable sends.
const TRANSFERS: u64 = 3;

struct Cluster {
    trio: Trio,
    nodes: [Child; 3],
    load_count: u64,
}

impl Cluster {
    /// Starts three nodes of the previous release, with load.
    async fn start(store: String) -> Self {
        let trio = Trio::new(store);
        let nodes = [0, 1, 2].map(|number| trio.start(number, &previous()));
        let mut cluster = Self { trio, nodes, load_count: 0 };
        for number in 0..3 {
            cluster.load(number).await;
        }
        cluster
    }

    /// Replaces the nodes one by one, with load.
    async fn roll(&mut self, program: &str) {
        for number in 0..3 {
            self.replace(number, program).await;
            self.load(number).await;
        }
    }

    /// Kills all nodes, and starts those of this build.
    async fn restart_all(&mut self) {
        for node in &mut self.nodes {
            node.kill().await.unwrap();
        }
        self.trio.forget("found");
        self.nodes = [0, 1, 2].map(|number| self.trio.start(number, CURRENT));
    }

    /// Starts the clients of a node, and waits for their progress.
    async fn load(&mut self, number: usize) {
        self.load_count += 1;
        tell(&mut self.nodes[number], "load", self.load_count * RANGE).await;
        self.progress().await;
    }

    /// Waits until each client of the latest load has had 50 more numbers accepted.
    async fn progress(&self) {
        let before = self.trio.printed("accepted");
        let has_progressed = async || {
            let since = &self.trio.printed("accepted") - &before;
            let own = since.range(self.load_count * RANGE..);
            let count = |client| own.clone().filter(|number| *number % CLIENTS == client).count();
            (0..CLIENTS).all(|client| count(client) >= 50)
        };
        until(DEADLINE, has_progressed).await.unwrap();
    }

    /// The second node is killed, and the others shut down.
    async fn replace(&mut self, number: usize, program: &str) {
        let node = &mut self.nodes[number];
        if number == 1 {
            node.kill().await.unwrap();
        } else {
            // This closes the node's input first.
            let began = Instant::now();
            assert!(node.wait().await.unwrap().success());
            println!("node {number} has stopped in {:.1?}", began.elapsed());
        }
        *node = self.trio.start(number, program);
    }

    /// Waits until the nodes have printed each of the numbers after this word.
    async fn expect(&mut self, word: &str, numbers: &BTreeSet<u64>) {
        let missing = || numbers - &self.trio.printed(word);
        let deadline = Instant::now() + DEADLINE;
        while !missing().is_empty() {
            assert!(Instant::now() < deadline, "not {word}: {:?}", missing());
            tell(&mut self.nodes[0], "list", 0).await;
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Restarts all nodes, so that only stored data counts, and repeats each transfer with its request ID.
    async fn audit(&mut self) {
        self.restart_all().await;

        let accepted = self.trio.printed("accepted");
        let mut transfers = accepted.clone();
        transfers.retain(|number| number % CLIENTS == TRANSFERS);
        for node in &mut self.nodes {
            tell(node, "archive", 0).await;
        }
        self.expect("found", &accepted).await;
        self.expect("archived", &transfers).await;

        for &number in &transfers {
            tell(&mut self.nodes[1], "repeat", number).await;
        }
        self.expect("repeated", &transfers).await;
        for fault in ["doubled", "misplaced"] {
            assert_eq!(self.trio.printed(fault), BTreeSet::new(), "{fault}");
        }
        println!("found all {} numbers, with {} transfers", accepted.len(), transfers.len());
    }
}

fn previous() -> String {
    std::env::var("STARLINGS_PREVIOUS_LEDGER").unwrap()
}

async fn upgrade(store: String) {
    let mut cluster = Cluster::start(store).await;
    for program in [CURRENT, &previous(), CURRENT] {
        cluster.roll(program).await;
    }
    cluster.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_on_files_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    upgrade(folder.path().display().to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_on_postgres_loses_nothing() {
    let server = PostgresServer::start_empty().await.unwrap();
    upgrade(url(server.address)).await;
}
