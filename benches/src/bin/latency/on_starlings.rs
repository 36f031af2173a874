//! Times the operations on a node in this process, which is connected to two servers.

use std::time::{Duration, Instant};

use starlings::caches::Confirm;
use starlings::keyed::CheckpointError;
use starlings::prelude::*;
use tokio::time::sleep;

use crate::child::{self, Server, serve_at};
use crate::samples::{OPERATIONS, Pace, REPEATS, SETTLING_TIME, Samples};

const SERVER: &str = "server@localhost";
const SERVER_2: &str = "server2@localhost";
const CACHE: &str = "entries";
const KIND: &str = "recorders";
const VALUE: [u8; 64] = [1; 64];
const DEADLINE: Duration = Duration::from_secs(60);

/// Answers what its node knows.
struct Probe;

#[actor(name = "bench.probe")]
impl Probe {
    fn init() -> Self {
        Self
    }

    #[call]
    fn identity(&self, cx: &mut Cx<Self>) -> Pid<Probe> {
        cx.pid()
    }

    #[call]
    fn has_entry(&self, key: String, cx: &mut Cx<Self>) -> bool {
        let cache = cx.node().cache(CACHE);
        cache.is_ok_and(|cache| cache.contains(&key))
    }

    #[call]
    fn has_members(&self, group: String, cx: &mut Cx<Self>) -> bool {
        !cx.node().groups().members(&group).is_empty()
    }
}

/// A resident.
struct Recorder;

#[actor(name = "bench.recorder")]
impl Recorder {
    fn init() -> Self {
        Self
    }

    #[call]
    fn home(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }

    #[call]
    async fn record(&self, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        cx.checkpoint(&VALUE.to_vec())?.confirmed().await
    }
}

/// The client's node, and the targets of its operations.
struct Client {
    node: Node,
    cache: Cache,
    server: NodeId,
    probe: Pid<Probe>,
    /// A resident on the client's node.
    recorder: Ref<Recorder>,
    /// A child on the server, of a supervisor on the client's node.
    child: Ref<Probe>,
    child_instance: Pid<Probe>,
}

pub async fn measure() -> child::Result<Samples> {
    let (node, _servers) = start_cluster().await?;
    let mut client = Client::prepare(node).await?;
    sleep(SETTLING_TIME).await;

    let mut samples = Samples::default();
    let mut count = 0;
    for operation in OPERATIONS {
        for pace in Pace::ALL {
            for _ in 0..REPEATS {
                count += 1;
                let key = count.to_string();
                let member = client.node.spawn::<Probe>(()).await?;
                if pace == Pace::Idle {
                    sleep(pace.pause()).await;
                }

                let start = Instant::now();
                client.perform(operation, key, &member).await?;
                samples.add(operation, pace, start.elapsed());
            }
        }
    }
    client.node.shutdown().await;
    Ok(samples)
}

impl Client {
    async fn prepare(node: Node) -> child::Result<Self> {
        let server: NodeId = SERVER.parse()?;
        let placement = Placement::FirstOf(vec![server.clone()]);
        let (remote_child, child): (_, Ref<Probe>) =
            spec_on::<Probe>(placement, ()).with_ref(&node);
        Supervisor::one_for_one()
            .intensity(100_000, Duration::from_millis(1))
            .child(remote_child)
            .child(recorders())
            .start(&node)
            .await?;

        Ok(Self {
            cache: node.open_cache(CACHE).await?,
            probe: node.on(&server).spawn::<Probe>(()).await?,
            recorder: local_recorder(&node).await?,
            child_instance: child.identity().await?,
            child,
            server,
            node,
        })
    }

    async fn perform(
        &mut self,
        operation: &str,
        key: String,
        member: &Pid<Probe>,
    ) -> child::Result<()> {
        match operation {
            "call" => {
                self.probe.identity().await?;
            }
            "write_visible" => {
                self.cache.put_bytes(key.as_bytes(), &VALUE, None)?;
                while !self.probe.has_entry(key.clone()).await? {}
            }
            "write_confirmed" => {
                self.cache.put_bytes(key.as_bytes(), &VALUE, None)?;
                self.cache.confirm(Confirm::Nodes(3), DEADLINE).await?;
            }
            "checkpoint" => self.recorder.record().await??,
            "join" => {
                self.node.groups().join(&key, member)?;
                while !self.probe.has_members(key.clone()).await? {}
            }
            "name" => self.node.names().claim(&key, member).await?,
            "spawn" => {
                self.node.on(&self.server).spawn::<Probe>(()).await?;
            }
            "restart" => self.restart_child().await?,
            _ => return Err(format!("unknown operation {operation}").into()),
        }
        Ok(())
    }

    /// A call that reaches the old instance can fail.
    async fn restart_child(&mut self) -> child::Result<()> {
        self.node.kill(&self.child_instance);
        let start = Instant::now();
        while start.elapsed() < DEADLINE {
            if let Ok(instance) = self.child.identity().await
                && instance != self.child_instance
            {
                self.child_instance = instance;
                return Ok(());
            }
        }
        Err("the child has not restarted".into())
    }
}

/// Asks the servers to share their shards, and starts residents until one runs on this node.
async fn local_recorder(node: &Node) -> child::Result<Ref<Recorder>> {
    let recorders = node.keyed::<Recorder>(KIND);
    for number in 0..100 {
        node.spread(KIND).await;
        sleep(SETTLING_TIME).await;

        let id = number.to_string();
        recorders.start(&id, ()).await?;
        if recorders.get(&id).home().await? == *node.name() {
            return Ok(recorders.get(&id));
        }
    }
    Err("no resident runs on the client".into())
}

fn recorders() -> ChildSpec {
    Keyed::<Recorder>::residents()
        .checkpoints::<Vec<u8>>()
        .into_child(KIND)
}

/// Returns the client's node, and the two servers.
async fn start_cluster() -> child::Result<(Node, [Server; 2])> {
    let first = Server::start_self(&["serve", SERVER])?;
    sleep(SETTLING_TIME).await;
    let second = Server::start_self(&["serve", SERVER_2, &first.address()])?;

    let node = start_node("client@localhost").await?;
    connect(&node, SERVER, first.address()).await?;
    connect(&node, SERVER_2, second.address()).await?;
    Ok((node, [first, second]))
}

/// Runs in a server's process. The second server gets the address of the first.
pub async fn serve(name: String, first_address: Option<String>) -> child::Result<()> {
    let node = start_node(&name).await?;
    if let Some(address) = first_address {
        connect(&node, SERVER, address).await?;
    }
    node.ready().await;

    Supervisor::one_for_one()
        .child(recorders())
        .start(&node)
        .await?;
    serve_at(node.address().ok_or("the node does not listen")?).await
}

async fn start_node(name: &str) -> child::Result<Node> {
    let builder = Node::builder(name)
        .listen("127.0.0.1:0")
        .cookie("the cookie of a benchmark")
        .port_mapper(None)
        .spawnable::<Probe>()
        .cache(CACHE);
    Ok(builder.start().await?)
}

async fn connect(node: &Node, name: &str, address: String) -> child::Result<()> {
    node.connect_to(&name.parse::<NodeId>()?)
        .at(address)
        .await?;
    Ok(())
}
