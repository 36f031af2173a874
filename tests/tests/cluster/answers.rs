//! On a healthy cluster, every answer is true.
//!
//! Several clients on each node use names, a singleton, groups, a cache, remote spawns and children at once, with default settings
//! and without any fault. They collide on a few keys, come in bursts, and begin as soon as their node's start or connection returns.
//! Meanwhile, nodes join and stop gracefully. [`history`] records what each client was told, and checks it.

mod clients;
mod history;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use futures_util::future::{BoxFuture, LocalBoxFuture, join_all};
use starlings::caches::Confirm;
use starlings::internal::testing::NodeBuilderForTesting;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{DEADLINE, Fallible, ms, seeds, tcp};
use starlings_testing::World;
use tokio::time::sleep;

use clients::{CACHE, Client, Room, SETTING, SETTINGS};
use history::History;

const CLIENTS_PER_NODE: usize = 3;

/// In each round, the clients collide on new keys, and a node may join or stop.
const ROUNDS: u64 = 4;

// promise: name.claim
// promise: cache.creation
// promise: node.connected
#[test]
fn every_answer_is_true_in_a_world() {
    seeds(8).run(async |world| run(&world, world.seed()).await);
}

#[test]
#[ignore = "real time"]
fn every_answer_is_true_on_real_threads_and_sockets() -> Fallible {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    (0..4).try_for_each(|seed| runtime.block_on(run(&Sockets, seed)))
}

/// Where the nodes run.
trait Machines {
    /// Starts a node that joins its peers by itself.
    async fn start(&self, name: &str, peers: &[Node]) -> Fallible<Node>;

    /// Starts a node that knows no peer.
    async fn start_alone(&self, name: &str) -> Fallible<Node>;

    /// Lets a new node's links have unequal delays.
    fn place(&self, _node: &Node, _peers: &[Node]) {}

    /// Starts a task in a node's process.
    fn spawn(&self, node: &Node, task: BoxFuture<'static, ()>) -> LocalBoxFuture<'static, ()>;
}

fn configure(builder: NodeBuilder) -> NodeBuilder {
    builder.cache(CACHE).spawnable::<Room>()
}

impl Machines for World {
    async fn start(&self, name: &str, _: &[Node]) -> Fallible<Node> {
        let [node] = self.start([name], async |builder| configure(builder).start().await).await?;
        Ok(node)
    }

    async fn start_alone(&self, name: &str) -> Fallible<Node> {
        let startup = async |builder| configure(builder).without_simulated_peers().start().await;
        let [node] = self.start([name], startup).await?;
        Ok(node)
    }

    fn place(&self, node: &Node, peers: &[Node]) {
        for peer in peers {
            let least = [0, 0, 2, 15][self.random(0..4)];
            self.delay(node, peer, ms(least)..=ms(2 * least + 1));
        }
    }

    fn spawn(&self, node: &Node, task: BoxFuture<'static, ()>) -> LocalBoxFuture<'static, ()> {
        let task = self.spawn(self.on(node, task));
        Box::pin(async { task.await.unwrap().unwrap() })
    }
}

struct Sockets;

impl Machines for Sockets {
    async fn start(&self, name: &str, peers: &[Node]) -> Fallible<Node> {
        let mut builder = configure(tcp::builder(&format!("{name}@localhost")));
        for peer in peers {
            builder =
                builder.keep_connected(peer.name().as_str(), peer.address().ok_or("no address")?);
        }
        Ok(builder.start().await?)
    }

    async fn start_alone(&self, name: &str) -> Fallible<Node> {
        self.start(name, &[]).await
    }

    fn spawn(&self, _: &Node, task: BoxFuture<'static, ()>) -> LocalBoxFuture<'static, ()> {
        let task = tokio::spawn(task);
        Box::pin(async { task.await.unwrap() })
    }
}

/// A node with its clients.
struct Member {
    node: Node,
    is_done: Arc<AtomicBool>,
    clients: LocalBoxFuture<'static, ()>,
}

impl Member {
    /// Starts the node's supervisors and clients. With `peer`, it first writes its defaults, and connects to that node.
    fn serve(machines: &impl Machines, node: Node, peer: Option<Node>, history: &History) -> Self {
        let is_done = Arc::<AtomicBool>::default();
        let (own, history, is_stopped) = (node.clone(), history.clone(), Arc::clone(&is_done));
        let serve = async move {
            if let Some(peer) = peer {
                own.cache(CACHE).unwrap().put_if_absent(SETTINGS[0], &0_u64).unwrap();
                own.connect_to(peer.name()).at(peer.address().unwrap()).await.unwrap();
            }

            let client = Client::start(own, history).await;
            join_all((0..CLIENTS_PER_NODE).map(|_| client.run(&is_stopped))).await;
            client.await_children().await;
        };
        Self { clients: machines.spawn(&node, Box::pin(serve)), node, is_done }
    }

    async fn finish(self) -> Node {
        self.is_done.store(true, SeqCst);
        self.clients.await;
        self.node
    }
}

async fn run(machines: &impl Machines, seed: u64) -> Fallible {
    let history = History::new(seed);
    let mut members = found(machines, &history).await?;

    for round in 1..=ROUNDS {
        sleep(ms(history.random(10..60))).await;
        history.begin_round();

        let nodes: Vec<_> = members.iter().map(|member| member.node.clone()).collect();
        let (name, chosen) =
            (format!("joiner{round}"), history.random(0..nodes.len() as u64) as usize);
        match history.random(0..4) {
            0 if nodes.len() < 5 => {
                let node = machines.start(&name, &nodes).await?;
                machines.place(&node, &nodes);
                members.push(Member::serve(machines, node, None, &history));
            }
            1 if nodes.len() < 5 => {
                let node = machines.start_alone(&name).await?;
                machines.place(&node, &nodes);
                members.push(Member::serve(machines, node, Some(nodes[chosen].clone()), &history));
                // The next round may stop the peer, or connect another node to this one.
                let cache = members[nodes.len()].node.cache(CACHE)?;
                let has_joined = async || {
                    cache.contains(SETTINGS[1])
                        && nodes.iter().all(|peer| peer.nodes().len() == nodes.len())
                };
                until(DEADLINE, has_joined).await?;
            }
            2 if nodes.len() > 2 => {
                let node = members.remove(chosen).finish().await;
                history.note_stop(node.name());
                let own = node.clone();
                machines.spawn(&node, Box::pin(async move { own.shutdown().await })).await;
            }
            _ => {}
        }
    }

    sleep(ms(50)).await;
    let nodes = join_all(members.into_iter().map(Member::finish)).await;
    let verdict = history.check(&nodes).await;
    for node in nodes {
        let own = node.clone();
        machines.spawn(&node, Box::pin(async move { own.shutdown().await })).await;
    }
    verdict
}

/// Starts two or three nodes, whose first writes the settings.
async fn found(machines: &impl Machines, history: &History) -> Fallible<Vec<Member>> {
    let mut nodes = Vec::new();
    for number in 0..history.random(2..4) {
        let node = machines.start(&format!("founder{number}"), &nodes).await?;
        machines.place(&node, &nodes);
        nodes.push(node);
    }

    let cache = nodes[0].cache(CACHE)?;
    cache.put(SETTINGS[0], &SETTING)?;
    cache.put(SETTINGS[1], &SETTING)?;
    cache.confirm(Confirm::Connected, DEADLINE).await?;
    Ok(nodes.into_iter().map(|node| Member::serve(machines, node, None, history)).collect())
}
