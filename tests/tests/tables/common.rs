//! What the tests of tables share: a table of numbers, and ways to wait for a Raft group.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;

/// How long anything may take before a test fails. Far above what it takes on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) const LIST: [&str; 3] = ["a@h", "b@h", "c@h"];

pub(crate) type Numbers = Table<u64, i64>;

/// Asserts that a result is an error that matches the pattern.
macro_rules! assert_fails {
    ($result:expr, $error:pat $(if $guard:expr)?) => {
        match $result {
            Err($error) $(if $guard)? => {}
            Err(other) => panic!("unexpected error: {other:?}"),
            Ok(_) => panic!("expected an error"),
        }
    };
}
pub(crate) use assert_fails;

/// Waits until each node knows a leader and three live voters, and has caught up with all writes.
pub(crate) async fn until_all_voters_up(nodes: &[Node]) {
    for node in nodes {
        let is_whole = async || {
            let voters = node.tables().voters();
            let votes = voters.members.iter().filter(|member| member.votes);
            votes.map(|member| member.is_up).eq([true; 3])
                && numbers(node).await.fresh().await.is_ok()
        };
        let waited = until(DEADLINE, is_whole).await;
        waited.unwrap_or_else(|_| panic!("{}: {:?}", node.name(), node.tables().voters()));
    }
}

/// Orders the nodes with the leader first.
pub(crate) fn leader_first(mut nodes: Vec<Node>) -> [Node; 3] {
    let leader = nodes[0].tables().voters().leader.unwrap();
    nodes.sort_by_key(|node| *node.name() != leader);
    nodes.try_into().unwrap()
}

pub(crate) async fn connect(from: &Node, to: &Node) {
    let connects = async || from.connect(to.name(), to.address().as_deref()).await.is_ok();
    until(DEADLINE, connects).await.unwrap();
}

/// A node without any configuration.
pub(crate) async fn alone() -> Node {
    Node::builder("a@h").start().await.unwrap()
}

pub(crate) async fn numbers(node: &Node) -> Numbers {
    node.open_table("numbers").await.unwrap()
}

/// Writes a number, retrying if a leader must be elected first.
pub(crate) async fn put(node: &Node, key: u64, value: i64) {
    let table = numbers(node).await;
    until(DEADLINE, async || table.put(&key, &value).await.is_ok()).await.unwrap();
}

/// Returns all rows after a linearizable read, so all acknowledged writes are included.
pub(crate) async fn committed_rows(node: &Node) -> Vec<(u64, i64)> {
    let table = numbers(node).await;
    until(DEADLINE, async || table.fresh().await.is_ok()).await.unwrap();
    table.range(..).unwrap().map(Result::unwrap).collect()
}

/// Increments a number in a transaction, and returns the new value.
pub(crate) async fn add(node: &Node, table: &Numbers, key: u64) -> Result<i64, TableError> {
    node.transaction(|tx| {
        let sum = tx.get(table, &key)?.unwrap_or(0) + 1;
        tx.put(table, &key, &sum).map(|()| sum)
    })
    .await
}

/// An actor that does nothing.
#[derive(Debug)]
pub(crate) struct Idle;

#[actor(name = "test.idle")]
impl Idle {
    fn init() -> Self {
        Self
    }
    #[cast]
    fn quit(&mut self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
}
