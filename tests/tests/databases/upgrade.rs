//! A cluster of the previous release with saved state, durable actors, reminders, jobs and kept keys is upgraded node by
//! node under load.
//!
//! `.ci/upgrade` builds the node of that release, names it in `STARLINGS_PREVIOUS_LEDGER`, and turns on the feature `upgrade`.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings::until;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use crate::servers::{PostgresServer, url};

const CURRENT: &str = env!("CARGO_BIN_EXE_ledger-node");
const DEADLINE: Duration = Duration::from_secs(120);

/// Each process submits numbers from a range of this size.
const RANGE: u64 = 1_000_000;

#[derive(Default)]
struct Numbers {
    accepted: BTreeSet<u64>,
    found: BTreeSet<u64>,
}

struct Cluster {
    host: &'static str,
    store: String,
    numbers: Arc<Mutex<Numbers>>,
    load_count: u64,
}

impl Cluster {
    fn start(&self, number: usize, program: &str) -> Child {
        let mut command = Command::new(program);
        command.args([&number.to_string(), self.host, &self.store]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut node = command.spawn().unwrap();
        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
        let numbers = Arc::clone(&self.numbers);
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                let (word, number) = line.split_once(' ').unwrap();
                let Numbers { accepted, found } = &mut *numbers.lock();
                if word == "accepted" { accepted } else { found }.insert(number.parse().unwrap());
            }
        });
        node
    }

    /// Starts the clients of a node, and waits until each of the five has had 50 numbers accepted.
    async fn load(&mut self, node: &mut Child) {
        let first = self.load_count * RANGE;
        self.load_count += 1;
        tell(node, &format!("load {first}\n")).await;
        let count = |client| {
            self.numbers.lock().accepted.range(first..).filter(|it| *it % 5 == client).count()
        };
        until(DEADLINE, async || (0..5).all(|client| count(client) >= 50)).await.unwrap();
    }
}

async fn tell(node: &mut Child, line: &str) {
    node.stdin.as_mut().unwrap().write_all(line.as_bytes()).await.unwrap();
}

/// The second node is killed, and the others shut down. At the end all nodes restart, so that only stored data counts.
async fn upgrade(host: &'static str, store: String) {
    let previous = std::env::var("STARLINGS_PREVIOUS_LEDGER").unwrap();
    let mut cluster = Cluster { host, store, numbers: Arc::default(), load_count: 0 };
    let mut nodes = [0, 1, 2].map(|number| cluster.start(number, &previous));
    for node in &mut nodes {
        cluster.load(node).await;
    }
    for (number, node) in nodes.iter_mut().enumerate() {
        if number == 1 {
            node.kill().await.unwrap();
        } else {
            // This closes the node's input first.
            assert!(node.wait().await.unwrap().success());
        }
        *node = cluster.start(number, CURRENT);
        cluster.load(node).await;
    }
    for node in &mut nodes {
        node.kill().await.unwrap();
    }

    cluster.numbers.lock().found.clear();
    let mut nodes = [0, 1, 2].map(|number| cluster.start(number, CURRENT));
    let missing = || {
        let numbers = cluster.numbers.lock();
        numbers.accepted.difference(&numbers.found).copied().collect::<Vec<_>>()
    };
    let deadline = Instant::now() + DEADLINE;
    while !missing().is_empty() {
        assert!(Instant::now() < deadline, "lost: {:?}", missing());
        tell(&mut nodes[0], "list\n").await;
        sleep(Duration::from_secs(1)).await;
    }
    println!("all {} accepted numbers were found", cluster.numbers.lock().accepted.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_on_files_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    upgrade("127.0.14.1", folder.path().display().to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_on_postgres_loses_nothing() {
    let server = PostgresServer::start_empty().await.unwrap();
    upgrade("127.0.14.2", url(server.address)).await;
}
