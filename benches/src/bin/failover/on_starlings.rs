//! Fails over one actor between two servers with default settings, and calls it from a node in this process.

use std::time::{Duration, Instant};

use starlings::keyed::{CheckpointError, RebalanceStatus};
use starlings::prelude::*;
use tokio::time::sleep;

use crate::child::{self, SMALL_BYTES, Server, check, payload, serve_at};
use crate::{CLIENT, Failover, OWNER, Role, SETTLING_TIME, STANDBY};

/// The singleton's cluster name, or the name of the kind.
const NAME: &str = "workers";

/// How many keys are tried to find one on the owner, which has half of the shards.
const KEYS_MAX: u32 = 100;

/// If a node dies within this time of taking a shard over, the standby waits as it does for a lost node.
const NEW_OWNER_TIME: Duration = Duration::from_secs(1);

const DEADLINE: Duration = Duration::from_secs(60);

/// Has every role. Only a resident records a state.
struct Worker {
    state: Vec<u8>,
}

#[actor(name = "bench.worker")]
impl Worker {
    fn init(has_checkpoints: bool, cx: &mut Cx<Self>) -> Result<Self> {
        let state = if has_checkpoints {
            cx.handed_on_or_default()?
        } else {
            Vec::new()
        };
        Ok(Self { state })
    }

    #[call]
    fn home(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }

    #[call]
    async fn record(&mut self, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        self.state = payload(SMALL_BYTES);
        cx.checkpoint(&self.state)?.confirmed().await
    }

    #[call]
    fn state_bytes(&self) -> usize {
        self.state.len()
    }
}

pub async fn fail_over(role: Role) -> child::Result<Failover> {
    let mut owner = Server::start_self(&["serve", role.name(), OWNER])?;
    let standby = Server::start_self(&["serve", role.name(), STANDBY, &owner.address()])?;
    let node = start_node(CLIENT).await?;
    connect(&node, OWNER, owner.address()).await?;
    connect(&node, STANDBY, standby.address()).await?;

    let worker = match role {
        Role::Singleton => node.names().get::<Worker>(NAME),
        Role::KeyedActor | Role::Resident => key_on_owner(&node, role).await?,
        Role::RemoteChild => remote_child(&node).await?,
    };
    if role == Role::Resident {
        worker.record().await??;
    }
    check("the first home", worker.home().await?.as_str(), OWNER)?;
    let state_bytes = worker.state_bytes().await?;
    sleep(SETTLING_TIME).await;

    let start = Instant::now();
    owner.kill()?;
    let failed_calls = call_until_moved(&worker, start).await?;
    let time = start.elapsed();

    check(
        "the successor's state",
        worker.state_bytes().await?,
        state_bytes,
    )?;
    node.shutdown().await;
    Ok(Failover { time, failed_calls })
}

/// Returns the number of calls that the successor did not answer. A call through a `Ref` waits while its actor has no
/// instance, so only the calls that were sent to the owner fail.
async fn call_until_moved(worker: &Ref<Worker>, start: Instant) -> child::Result<u64> {
    let mut failed_calls = 0;
    while !worker
        .home()
        .await
        .is_ok_and(|home| home.as_str() == STANDBY)
    {
        if start.elapsed() > DEADLINE {
            return Err("the actor has not moved".into());
        }
        failed_calls += 1;
    }
    Ok(failed_calls)
}

/// Starts actors until one runs on the owner.
async fn key_on_owner(node: &Node, role: Role) -> child::Result<Ref<Worker>> {
    spread_shards(node).await?;

    let workers = node.keyed::<Worker>(NAME);
    for key in (0..KEYS_MAX).map(|number| number.to_string()) {
        if role == Role::Resident {
            workers.start(&key, true).await?;
        }
        let worker = workers.get(&key);
        if worker.home().await?.as_str() == OWNER {
            return Ok(worker);
        }
    }
    Err("no key belongs to the owner".into())
}

/// Returns once each server has had half of the shards for `NEW_OWNER_TIME`.
async fn spread_shards(node: &Node) -> child::Result<()> {
    let start = Instant::now();
    while start.elapsed() < DEADLINE {
        node.spread(NAME).await;
        let is_even = node
            .kinds()
            .iter()
            .any(|kind| kind.nodes.len() == 2 && *kind.rebalance_status() == RebalanceStatus::Even);
        if is_even {
            sleep(NEW_OWNER_TIME).await;
            return Ok(());
        }
        sleep(Duration::from_millis(20)).await;
    }
    Err("the shards were not spread".into())
}

/// Starts a supervisor on the client's node, whose child runs on the first server that is connected.
async fn remote_child(node: &Node) -> child::Result<Ref<Worker>> {
    let placement = Placement::FirstOf(vec![OWNER.parse()?, STANDBY.parse()?]);
    let (child, worker) = spec_on::<Worker>(placement, false).with_ref(node);
    Supervisor::one_for_one().child(child).start(node).await?;
    Ok(worker)
}

/// Runs in a server's process. The standby gets the address of the owner, which has started first.
pub async fn serve(role: Role, name: String, owner_address: Option<String>) -> child::Result<()> {
    let node = start_node(&name).await?;
    if let Some(address) = owner_address {
        connect(&node, OWNER, address).await?;
    }
    node.ready().await;

    let child = match role {
        Role::Singleton => Some(spec::<Worker>(false).cluster_name(NAME)),
        Role::KeyedActor => Some(Keyed::<Worker>::by(|_| false).into_child(NAME)),
        Role::Resident => Some(
            Keyed::<Worker>::residents()
                .checkpoints::<Vec<u8>>()
                .into_child(NAME),
        ),
        Role::RemoteChild => None,
    };
    if let Some(child) = child {
        Supervisor::one_for_one().child(child).start(&node).await?;
    }
    if role == Role::Singleton {
        // The owner must have the name before the standby starts.
        node.names().get::<Worker>(NAME).home().await?;
    }
    serve_at(node.address().ok_or("the node does not listen")?).await
}

async fn start_node(name: &str) -> child::Result<Node> {
    let builder = Node::builder(name)
        .listen("127.0.0.1:0")
        .cookie("the cookie of a benchmark")
        .port_mapper(None)
        .spawnable::<Worker>();
    Ok(builder.start().await?)
}

async fn connect(node: &Node, name: &str, address: String) -> child::Result<()> {
    node.connect_to(&name.parse::<NodeId>()?)
        .at(address)
        .await?;
    Ok(())
}
