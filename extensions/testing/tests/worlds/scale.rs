//! Many whole nodes in one world.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_testing::World;
use tokio::time::sleep;

const KEYS_PER_NODE: usize = if cfg!(starlings_long) { 1000 } else { 50 };

/// The first node of each ten is lost.
const LOST_EVERY: usize = 10;

struct Device(String);

#[actor(name = "test.device")]
impl Device {
    fn init(key: String) -> Self {
        Self(key)
    }

    #[call]
    fn key(&self) -> String {
        self.0.clone()
    }
}

async fn host(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.start().await?;
    node.ready().await;
    Supervisor::one_for_one()
        .child(Keyed::<Device>::by(|key| key).into_child("devices"))
        .start(&node)
        .await?;
    Ok(node)
}

/// Has each node call its share of the keys, and returns the number of calls that had to be repeated.
async fn call_all(nodes: &[Node], keys: usize) -> Fallible<usize> {
    let call_share = |(first, node): (usize, &Node)| {
        let (devices, share) =
            (node.keyed::<Device>("devices"), (first..keys).step_by(nodes.len()));
        node.task(async move {
            let mut repeated = 0;
            for key in share.map(|key| key.to_string()) {
                while devices.via(&key).call(|device| device.key()).await.as_ref() != Ok(&key) {
                    repeated += 1;
                    sleep(secs(1)).await;
                }
            }
            repeated
        })
    };
    let mut repeated = 0;
    for share in Vec::from_iter(nodes.iter().enumerate().map(call_share)) {
        repeated += share.await?;
    }
    Ok(repeated)
}

/// What a node has sent on average, up to some moment.
#[derive(Default)]
struct Sent {
    at: Duration,
    messages: u64,
    bytes: u64,
}

impl Sent {
    async fn by_survivors(world: &World, nodes: &[Node]) -> Fallible<Self> {
        let (mut count, mut messages, mut bytes) = (0, 0, 0);
        for node in nodes.chunks(LOST_EVERY).flat_map(|chunk| &chunk[1..]) {
            let lanes = node.report(node.name(), Query::new("lanes")).await?;
            for cell in lanes.column("messages") {
                let Cell::Count(sent) = cell else { panic!("{cell:?} is not a count") };
                messages += sent;
            }
            bytes += world.traffic(node).bytes;
            count += 1;
        }
        Ok(Self { at: world.elapsed(), messages: messages / count, bytes: bytes / count })
    }
}

/// `STARLINGS_NODES=100` sets the size of the cluster. Each node of the mesh has 1,000 keyed actors. With `--nocapture`, the
/// test prints the virtual time that the recovery takes, and the messages for each surviving node, without heartbeats.
/// With 100 nodes, that is 10.6 s and 5,383 messages, and the run takes 133 s of processor time with `--profile simulation`.
#[test]
#[ignore = "very slow"]
fn all_keys_answer_after_a_tenth_of_the_nodes_is_lost() {
    let size: usize = std::env::var("STARLINGS_NODES").map_or(10, |size| size.parse().unwrap());
    let keys = size * KEYS_PER_NODE;
    starlings_fixtures::seeds(1).run(async |world| {
        let nodes = world.start_all((0..size).map(|number| format!("n{number}")), host).await?;
        let mut before = Sent::default();
        let mut report = async |phase: &str| -> Fallible<()> {
            let now = Sent::by_survivors(&world, &nodes).await?;
            println!(
                "{size} nodes, {phase}: {:?}, {} messages and {} kB per node",
                now.at - before.at,
                now.messages - before.messages,
                (now.bytes - before.bytes) / 1000
            );
            before = now;
            Ok(())
        };
        sleep(secs(20)).await;
        report("connecting and rebalancing").await?;
        assert_eq!(call_all(&nodes, keys).await?, 0);
        report("the first call to each key").await?;

        nodes.iter().step_by(LOST_EVERY).for_each(|node| world.power_off(node));
        let repeated = call_all(&world.nodes(), keys).await?;
        report(&format!("a call to each key after the loss, {repeated} repeated")).await?;
        sleep(secs(30)).await;
        assert_eq!(call_all(&world.nodes(), keys).await?, 0);
        Ok(())
    });
}
