//! A bank in real processes pays by sends and reminders, cancels payments, and closes and reopens accounts while its nodes are killed.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::until;
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use crate::processes::{DEADLINE, Trio, tell};
use crate::servers::{PostgresServer, url};

const PROGRAM: &str = env!("CARGO_BIN_EXE_bank-node");

/// The nodes that are killed together in each round.
const VICTIMS: [&[usize]; 6] = [&[0], &[1], &[2], &[0, 1], &[0, 1, 2], &[2]];

const ORDERS_PER_ROUND: u64 = 200;

struct Bank {
    trio: Trio,
    nodes: [Child; 3],
}

impl Bank {
    async fn order(&mut self, amounts: impl IntoIterator<Item = u64>) {
        for (turn, amount) in amounts.into_iter().enumerate() {
            tell(&mut self.nodes[turn % 3], "order", amount).await;
            sleep(Duration::from_millis(10)).await;
        }
    }

    fn unanswered(&self, last: u64) -> BTreeSet<u64> {
        let answered = &self.trio.printed("paid") | &self.trio.printed("declined");
        (1..=last).filter(|amount| !answered.contains(amount)).collect()
    }

    /// Repeats the orders up to `last` that have no answer, and waits for their answers.
    async fn complete(&mut self, last: u64) {
        self.order(self.unanswered(last)).await;
        let outcome = until(DEADLINE, async || self.unanswered(last).is_empty()).await;
        assert!(outcome.is_ok(), "unanswered: {:?}", self.unanswered(last));
    }

    async fn audit(&mut self) {
        let deadline = Instant::now() + DEADLINE;
        while self.trio.printed("sum").is_empty() {
            assert!(Instant::now() < deadline, "a reminder or a message has not arrived");
            tell(&mut self.nodes[0], "audit", 0).await;
            sleep(Duration::from_secs(1)).await;
        }
        let paid: u64 = self.trio.printed("paid").iter().sum();
        assert_eq!(self.trio.printed("sum"), BTreeSet::from([paid]));
    }
}

/// `crash_store` runs once, under load.
async fn run(store: String, crash_store: impl Future<Output = ()>) {
    let trio = Trio::new(store);
    let mut bank = Bank { nodes: [0, 1, 2].map(|number| trio.start(number, PROGRAM)), trio };
    bank.complete(ORDERS_PER_ROUND).await;
    let mut last = 2 * ORDERS_PER_ROUND;
    tokio::join!(bank.complete(last), crash_store);

    for victims in VICTIMS {
        bank.order(last + 1..=last + ORDERS_PER_ROUND).await;
        for &number in victims {
            bank.nodes[number].kill().await.unwrap();
        }
        for &number in victims {
            bank.nodes[number] = bank.trio.start(number, PROGRAM);
        }
        // The further orders show that the cluster works again before the next round.
        last += ORDERS_PER_ROUND + 30;
        bank.complete(last).await;
    }

    // Each account has been closed since its first orders, and must still know their IDs.
    bank.trio.forget("paid");
    bank.complete(last).await;
    bank.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sum_is_exact_although_voters_are_killed() {
    let folder = tempfile::tempdir().unwrap();
    run(folder.path().display().to_string(), async {}).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "very slow"]
async fn the_sum_is_exact_although_nodes_and_postgres_are_killed() {
    let Some(server) = PostgresServer::start().await else { return };
    let crash = async {
        server.kill().await;
        server.boot().await;
    };
    run(url(server.address), crash).await;
}
