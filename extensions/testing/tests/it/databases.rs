//! The simulated database.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use starlings::prelude::*;
use starlings::store::{StateKey, Store as _};
use starlings::{NodeBuilder, until};
use starlings_conformance::{Failure, Fixture, Link};
use starlings_testing::{DatabaseFault, SimulatedDatabase, World};

async fn start(world: &World, name: &str, store: SimulatedDatabase) -> Result<Node, Failure> {
    let startup = async move |builder: NodeBuilder| builder.store(store.clone()).start().await;
    world.start([name], startup).await.map(|[node]| node)
}

struct Simulated {
    world: World,
    links: RefCell<BTreeMap<NodeId, Link>>,
}

impl Fixture for Simulated {
    async fn start(&self, name: &str) -> Result<Node, Failure> {
        start(&self.world, name, self.world.database()).await
    }

    fn set_link(&self, node: &Node, link: Link) {
        self.links.borrow_mut().insert(node.name().clone(), link);
        self.world.heal();
        for node in self.world.nodes() {
            let fault = match self.links.borrow().get(node.name()) {
                Some(Link::Cut) => DatabaseFault::Unreachable,
                Some(Link::DropsReplies) => DatabaseFault::LostAnswers,
                Some(Link::Stalled) => DatabaseFault::LateRequests,
                Some(Link::Open) | None => continue,
            };
            self.world.break_database(&[&node], fault);
        }
    }

    async fn restart(&self) -> Result<(), Failure> {
        self.world.restart_database();
        Ok(())
    }

    fn has_jobs(&self) -> bool {
        false
    }
}

#[test]
#[ignore = "second stage"]
fn the_simulated_database_conforms() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        starlings_conformance::run(&Simulated { world, links: RefCell::default() }).await
    });
}

#[test]
fn a_fault_affects_only_its_node_and_another_database_shares_nothing() {
    World::seeds(2).run(async |world| {
        let a = start(&world, "a", world.database()).await?;
        let b = start(&world, "b", world.database()).await?;
        world.break_database(&[&a], DatabaseFault::Unreachable);
        assert!(a.lock(["key"]).timeout(Duration::from_secs(2)).await.is_err());
        let lock = b.lock(["key"]).await?;
        assert_eq!(world.database().held_keys(9).await?.len(), 1);
        assert!(world.new_database().held_keys(9).await?.is_empty());

        let key = StateKey { kind: "kind".into(), key: "key".into() };
        world.database().take_over(&key, None, 7).await?;
        world.heal();
        world.restart_database();
        until(Duration::from_secs(5), async || !lock.is_held()).await?;
        assert!(a.lock(["key"]).timeout(Duration::from_secs(30)).await?.token() > lock.token());

        assert_eq!(world.database().load(&key).await?.owner, Some(7));
        Ok(())
    });
}
