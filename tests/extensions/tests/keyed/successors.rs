//! A keyed actor or a resident that has moved reads what its previous instance has written to a cache.

use starlings::NodeBuilder;
use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings::supervision::ChildSpec;
use starlings_fixtures::world::{mesh, simulate_races};
use starlings_fixtures::{DEADLINE, ms, on_all};
use starlings_testing::World;
use tokio::time::sleep;

const KIND: &str = "generations";

/// Counts its instances in the cache, and saves that number as late as it can.
struct Generation(u32);

#[actor(name = "successors.generation")]
impl Generation {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.node().cache("c")?.get("generation")?.unwrap_or(0) + 1))
    }

    #[call]
    fn number(&self) -> u32 {
        self.0
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        let cache = cx.node().cache("c").unwrap();
        // The number is replicated behind a large write, so that the exit could overtake it.
        cache.put("filler", &vec![0_u8; 300_000]).unwrap();
        cache.put("generation", &self.0).unwrap();
    }
}

async fn three_hosts(world: &World, host: fn() -> ChildSpec) -> [Node; 3] {
    let nodes = mesh(world, ["a", "b", "c"], |builder: NodeBuilder| builder.cache("c")).await;
    for node in &nodes {
        node.cache("c").unwrap().confirm(Confirm::Nodes(3), DEADLINE).await.unwrap();
        Supervisor::one_for_one().child(host()).start(node).await.unwrap();
    }
    on_all(&nodes, |node| node.keyed::<Generation>(KIND).hosts().len() == 3).await;
    nodes
}

/// Shuts down the node of the first instance, while another node keeps calling the actor.
async fn move_first_instance(nodes: &[Node; 3]) {
    let first = nodes[0].keyed::<Generation>(KIND).get("ann").pid().await.unwrap();
    let (leaving, staying): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|node| node.name() == first.any().node());

    let actor = staying[0].keyed::<Generation>(KIND).get("ann");
    let calls = async {
        while actor.pid().await.unwrap() == first {
            sleep(ms(1)).await;
        }
    };
    tokio::join!(leaving[0].shutdown(), calls);
    assert_eq!(actor.number().await, Ok(2));
}

// promise: cache.successor
#[test]
fn a_keyed_actor_leaves_its_writes_to_its_successor() {
    simulate_races(async |world| {
        let nodes = three_hosts(&world, || Keyed::<Generation>::by(drop).into_child(KIND)).await;
        move_first_instance(&nodes).await;
    });
}

// promise: cache.successor
#[test]
fn a_resident_leaves_its_writes_to_its_successor() {
    simulate_races(async |world| {
        let nodes = three_hosts(&world, || Keyed::<Generation>::residents().into_child(KIND)).await;
        nodes[0].keyed::<Generation>(KIND).start("ann", ()).await.unwrap();
        move_first_instance(&nodes).await;
    });
}
