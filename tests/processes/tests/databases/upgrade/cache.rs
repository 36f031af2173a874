//! A cluster of the previous release with a cache is upgraded under load, and rolled back.

use std::collections::BTreeSet;

use starlings::until;
use tokio::time::Instant;

use super::notebook_nodes::{CURRENT, Nodes, previous};
use crate::processes::DEADLINE;

/// Each load writes numbers from a range of this size. It is even, so a load removes only its own numbers.
const RANGE: u64 = 1_000_000;

/// The number of large values that the loads rewrite in turn.
const PAGES: usize = 32;

struct Cluster {
    nodes: Nodes,
    load_count: u64,
}

/// The values of one replica, by the first word of their keys.
#[derive(Debug, PartialEq)]
struct Replica {
    numbers: BTreeSet<u64>,
    sessions: BTreeSet<u64>,
    default: Option<u64>,
    pages: BTreeSet<u64>,
    count: Option<u64>,
    highest: Option<u64>,
    first: Option<u64>,
}

impl Cluster {
    /// Makes a node write, and returns the first number of its range.
    async fn load(&mut self, node: usize) -> u64 {
        self.load_count += 1;
        let first = self.load_count * RANGE;
        self.nodes.tell(node, "write", first).await;
        first
    }

    /// Waits until the load of this range has rewritten all pages.
    async fn progress(&self, first: u64) {
        let confirmed_count =
            || self.nodes.printed("confirmed").range(first..first + RANGE).count();
        until(DEADLINE, async || confirmed_count() >= PAGES).await.unwrap();
    }

    /// Replaces a node while all nodes write. The second node is killed, and the others shut down.
    async fn replace(&mut self, node: usize, program: &str) {
        for writer in 0..3 {
            self.load(writer).await;
        }
        self.progress(self.load_count * RANGE).await;

        if node == 1 {
            self.nodes.kill(node).await;
        } else {
            self.nodes.shut_down(node).await;
        }
        self.nodes.restart(node, program);
        self.nodes.request(node, "open", "opened").await;

        let first = self.load(node).await;
        self.progress(first).await;
    }

    async fn replica(&mut self, node: usize) -> Replica {
        for word in ["number", "session", "default", "page", "count", "highest", "first"] {
            self.nodes.forget(word);
        }
        self.nodes.request(node, "dump", "dumped").await;

        Replica {
            numbers: self.nodes.printed("number"),
            sessions: self.nodes.printed("session"),
            default: self.nodes.printed("default").pop_first(),
            pages: self.nodes.printed("page"),
            count: self.nodes.printed("count").pop_first(),
            highest: self.nodes.printed("highest").pop_first(),
            first: self.nodes.printed("first").pop_first(),
        }
    }

    /// Stops the loads, waits until the replicas are equal, and returns one of them.
    async fn converge(&mut self) -> Replica {
        for node in 0..3 {
            self.nodes.request(node, "rest", "resting").await;
        }

        let deadline = Instant::now() + DEADLINE;
        loop {
            let replica = self.replica(0).await;
            let others = [self.replica(1).await, self.replica(2).await];
            if others.iter().all(|other| *other == replica) {
                return replica;
            }
            assert!(Instant::now() < deadline, "{replica:?} differs from {others:?}");
        }
    }

    fn audit(&self, replica: &Replica) {
        let attempted = self.nodes.printed("attempted");
        let confirmed = self.nodes.printed("confirmed");
        for odd in confirmed.iter().filter(|number| *number % 2 == 1) {
            for numbers in [&replica.numbers, &replica.sessions] {
                assert!(numbers.contains(odd), "{odd} is lost");
                assert!(!numbers.contains(&(odd - 1)), "{} has returned", odd - 1);
            }
        }
        assert!(replica.default.is_some(), "a key that was created and renewed has vanished");
        assert_eq!(replica.pages.len(), PAGES);

        let count = replica.count.unwrap() as usize;
        let expected = confirmed.len()..=attempted.len();
        assert!(expected.contains(&count), "the count {count} must be in {expected:?}");

        let highest = (&self.nodes.printed("versioned") & &confirmed).pop_last();
        assert!(replica.highest >= highest, "{:?} has replaced {highest:?}", replica.highest);
        assert_eq!(replica.first, self.nodes.printed("claimed").pop_first());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mixed_replicas_converge_through_an_upgrade_and_a_rollback() {
    let previous = previous();
    let mut cluster = Cluster { nodes: Nodes::start(&previous), load_count: 0 };
    for node in 0..3 {
        cluster.nodes.request(node, "open", "opened").await;
    }

    for program in [CURRENT, &previous] {
        for node in 0..3 {
            cluster.replace(node, program).await;
            let replica = cluster.converge().await;
            cluster.audit(&replica);
        }
    }

    assert!(cluster.nodes.printed("claimed").len() > 1, "no lower version was written later");
    assert!(!cluster.nodes.printed("versioned").is_empty());
    println!("the replicas have confirmed {} changes", cluster.nodes.printed("confirmed").len());
}
