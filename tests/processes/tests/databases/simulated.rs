//! The simulated database passes the same conformance suite as the real ones.

use std::cell::RefCell;
use std::collections::BTreeMap;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_conformance::{Failure, Fixture, Link};
use starlings_testing::{DatabaseFault, World};

struct Simulated {
    world: World,
    links: RefCell<BTreeMap<NodeId, Link>>,
}

impl Fixture for Simulated {
    async fn start(&self, name: &str) -> Result<Node, Failure> {
        let store = self.world.database();
        let startup = async move |builder: NodeBuilder| builder.store(store.clone()).start().await;
        self.world.start([name], startup).await.map(|[node]| node)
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
fn the_simulated_database_conforms() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        starlings_conformance::run(&Simulated { world, links: RefCell::default() }).await
    });
}

#[test]
fn the_rows_of_the_simulated_database_conform() {
    World::seeds(1)
        .allow_nondeterminism()
        .run(async |world| starlings_conformance::run_on_rows(&world.database()).await);
}
