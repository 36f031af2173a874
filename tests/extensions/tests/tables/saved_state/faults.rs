//! Saved state under faults, on the tables and on the simulated database.

mod commits;
mod custody;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_testing::World;
use tokio::time::sleep;

const KEYS: usize = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Store {
    Memory,
    File,
    Voters,
    Database,
    OtherDatabase,
}

struct Tally(u64);

#[derive(Debug)]
struct Tick;

#[actor(name = "test.tally")]
impl Tally {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }

    #[call]
    async fn add(&mut self, cx: &mut Cx<Self>) -> Result<u64, TableError> {
        cx.save(&(self.0 + 1)).await?;
        self.0 += 1;
        Ok(self.0)
    }

    #[cast]
    fn bump(&mut self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0 += 1;
        cx.persist(&self.0)
    }

    /// Removes the state, and lets a timer try to save one.
    #[call]
    async fn reset(&mut self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0 = 0;
        cx.send_after(secs(1), Tick);
        cx.remove_saved().await
    }

    #[info]
    async fn ticked(&mut self, _: Tick, cx: &mut Cx<Self>) {
        let _ = cx.save(&self.0).await;
    }

    #[call]
    fn total(&self) -> u64 {
        self.0
    }

    #[call]
    fn host(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }
}

/// Starts nodes that host the kind `tallies` and the singleton `tally`.
async fn start<const N: usize>(
    world: &World,
    names: [&str; N],
    store: Store,
) -> Fallible<[Node; N]> {
    let database =
        if store == Store::OtherDatabase { world.new_database() } else { world.database() };
    let startup = async move |builder: NodeBuilder| {
        let builder = match store {
            Store::Memory => builder.tables(TablesConfig::alone().in_memory()),
            Store::File => builder.tables(TablesConfig::alone().stored_in("tables")),
            Store::Voters => builder
                .tables(TablesConfig::voters(["a@test", "b@test", "c@test"]).stored_in("tables")),
            Store::Database | Store::OtherDatabase => builder.store(database.clone()),
        };
        let node = builder.start().await?;
        node.ready().await;
        Supervisor::one_for_one()
            .child(Keyed::<Tally>::by(|_| ()).shards(12).into_child("tallies"))
            .child(spec::<Tally>(()).cluster_name("tally"))
            .start(&node)
            .await?;
        Fallible::Ok(node)
    };
    let nodes = world.start(names, startup).await?;
    sleep(secs(15)).await;
    Ok(nodes)
}

/// The keyed actors, and then the singleton.
fn tallies(node: &Node) -> Vec<Ref<Tally>> {
    let keyed = (0..KEYS).map(|key| node.keyed::<Tally>("tallies").get(format!("k{key}")));
    keyed.chain([node.names().get("tally")]).collect()
}

/// Adds one to each actor, and checks that this makes `total`.
async fn add_to_all(node: &Node, total: u64) -> Fallible {
    for tally in tallies(node) {
        assert_eq!(tally.add().await??, total);
    }
    Ok(())
}

fn count_dead_letters(nodes: &[&Node]) -> Arc<AtomicU64> {
    let total = Arc::<AtomicU64>::default();
    for node in nodes {
        let (mut letters, total) = (node.dead_letters(), Arc::clone(&total));
        node.task(async move {
            while letters.recv().await.is_ok() {
                total.fetch_add(1, SeqCst);
            }
        });
    }
    total
}
