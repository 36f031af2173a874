//! Nodes of this process that share tables, in a network that a test can part.

use std::path::Path;
use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use tokio::runtime::{Handle, RuntimeFlavor};

/// How long anything may take before a test fails. Far above what it takes on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) const LIST: [&str; 3] = ["a@h", "b@h", "c@h"];

pub(crate) type Numbers = Table<u64, i64>;

/// Fails unless a result is an error of this form.
macro_rules! assert_fails {
    ($result:expr, $error:pat $(if $guard:expr)?) => {
        match $result {
            Err($error) $(if $guard)? => {}
            Err(other) => panic!("another error: {other:?}"),
            Ok(_) => panic!("no error"),
        }
    };
}
pub(crate) use assert_fails;

/// Each node is connected with each, unless it is cut off.
#[derive(Default)]
pub(crate) struct Group {
    pub(crate) network: MemoryNetwork,
    pub(crate) nodes: Vec<Node>,
}

impl Group {
    /// The nodes of [`LIST`], in memory, once each votes.
    pub(crate) async fn of_three() -> Self {
        Self::of(|_| LIST.into()).await
    }

    /// The same, with files in a folder.
    pub(crate) async fn stored_in(folder: &Path) -> Self {
        Self::of(|name| stored(folder, name)).await
    }

    async fn of(config: impl Fn(&str) -> TablesConfig) -> Self {
        let mut group = Self::default();
        for name in ["a", "b", "c"] {
            group.start(name, config(name)).await;
        }
        group.is_whole().await;
        group
    }

    /// The node `NAME@h`.
    pub(crate) fn builder(&self, name: &str) -> NodeBuilder {
        let builder = Node::builder(&format!("{name}@h")).cookie("tables").full_mesh(false);
        on_one_clock(builder).listen(format!("memory:{name}")).pipe(self.network.pipe(name))
    }

    pub(crate) async fn start(&mut self, name: &str, config: impl Into<TablesConfig>) -> Node {
        let node = self.builder(name).tables(config).start().await.unwrap();
        self.add(node).await
    }

    pub(crate) async fn add(&mut self, node: Node) -> Node {
        for other in &self.nodes {
            connect(&node, other).await;
        }
        self.nodes.push(node.clone());
        self.nodes.sort_by(|one, other| one.name().cmp(other.name()));
        node
    }

    pub(crate) async fn stop(&mut self, name: &str) {
        let node = self.nodes.extract_if(.., |node| short(node) == name).next().unwrap();
        node.shutdown().await;
    }

    /// As [`Group::stop`], and the others get no last word.
    pub(crate) async fn crash(&mut self, name: &str) {
        self.nodes.iter().for_each(|other| self.network.part(name, short(other)));
        self.stop(name).await;
        self.nodes.iter().for_each(|other| self.network.heal(name, short(other)));
        self.network.heal(name, name);
    }

    /// Waits until each node knows a leader and three voters that are up, and has all that was written.
    pub(crate) async fn is_whole(&self) {
        for node in &self.nodes {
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

    /// The leader, then the others.
    pub(crate) fn by_role(&self) -> [Node; 3] {
        let (leader, mut nodes) = (self.nodes[0].tables().voters().leader, self.nodes.clone());
        nodes.sort_by_key(|node| node.name() != leader.as_ref().unwrap());
        nodes.try_into().unwrap()
    }

    /// Ends the connections of a node.
    pub(crate) async fn cut_off(&self, node: &Node) {
        self.others(node).for_each(|other| self.network.part(short(node), short(other)));
        let is_alone =
            async || self.others(node).all(|it| node.connected_instance(it.name()).is_none());
        until(DEADLINE, is_alone).await.unwrap();
    }

    /// Holds back what a node sends and is sent, which nobody notices for 5 s.
    pub(crate) fn silence(&self, node: &Node) {
        self.others(node).for_each(|other| self.network.silence(short(node), short(other)));
    }

    pub(crate) async fn heal(&self, node: &Node) {
        for other in self.others(node) {
            self.network.heal(short(node), short(other));
            connect(node, other).await;
        }
    }

    fn others(&self, node: &Node) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |other| other.name() != node.name())
    }
}

/// In a test with one thread, all of a node runs on that thread, whose clock is paused.
pub(crate) fn on_one_clock(builder: NodeBuilder) -> NodeBuilder {
    let is_paused = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
    if is_paused { builder.without_own_threads() } else { builder }
}

pub(crate) fn stored(folder: &Path, name: &str) -> TablesConfig {
    TablesConfig::voters(LIST).stored_in(folder.join(name))
}

pub(crate) fn short(node: &Node) -> &str {
    node.name().as_str().trim_end_matches("@h")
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

/// Writes a number, also if a leader has to be elected first.
pub(crate) async fn put(node: &Node, key: u64, value: i64) {
    let table = numbers(node).await;
    until(DEADLINE, async || table.put(&key, &value).await.is_ok()).await.unwrap();
}

/// All numbers that were acknowledged.
pub(crate) async fn agreed(node: &Node) -> Vec<(u64, i64)> {
    let table = numbers(node).await;
    until(DEADLINE, async || table.fresh().await.is_ok()).await.unwrap();
    table.range(..).unwrap().map(Result::unwrap).collect()
}

/// Adds to a number.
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
