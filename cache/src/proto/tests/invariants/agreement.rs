//! At rest, all replicas have seen the same operations, and those without a size limit hold the same writes.
//!
//! ∀ n, m: seen(n) = seen(m) ∧ (bound(n) ∨ writes(n) = writes(m))

use std::collections::BTreeSet;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::ReplicaId;
use crate::proto::tests::machine::{Name, Node};

/// Checks that the replicas converge.
#[derive(Debug, Default)]
pub(crate) struct CacheAgreement {
    incarnations: BTreeSet<ReplicaId>,
}

impl Invariant<Node> for CacheAgreement {
    fn name(&self) -> &'static str {
        "cache agreement"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        if let Some(node) = world.machine(step.node) {
            let (me, _) = node.latest();
            if !self.incarnations.contains(&me) {
                self.incarnations.insert(me);
            }
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let nodes = || world.alive().into_iter().filter_map(|at| Some((at, world.machine(at)?)));
        let whole = nodes().find(|(_, node)| node.limit.is_none());
        let Some((first, any)) = whole.or_else(|| nodes().next()) else { return Ok(()) };
        let (writes, seen) = any.cache.agreed();
        for (index, node) in nodes() {
            let (other, mut seen_there) = node.cache.agreed();
            // Either node may have forgotten more of the departed replicas that have no writes left.
            seen_there.retain(|id, _| seen.contains_key(id));
            let is_past = |(id, number): (&ReplicaId, &u64)| node.cache.seen_of(id) == *number;
            if !seen.iter().all(is_past)
                || seen_there.iter().any(|(id, it)| seen.get(id) != Some(it))
            {
                return Err(format!("nodes {first} and {index} have seen other operations"));
            }
            // `seen_of` must agree even for those departed replicas.
            let differs = |id: &&ReplicaId| node.cache.seen_of(id) != any.cache.seen_of(id);
            if let Some(id) = self.incarnations.iter().find(differs) {
                return Err(format!("one of nodes {first} and {index} has seen more of {id:?}"));
            }
            if node.limit.is_none() && !writes.keys().eq(other.keys()) {
                let is_only =
                    |name: &&Name| writes.contains_key(*name) != other.contains_key(*name);
                let only = writes.keys().chain(other.keys()).find(is_only);
                return Err(format!("only one of nodes {first} and {index} holds {only:?}"));
            }
            if !node.cache.is_whole() {
                return Err(format!("node {index} is not whole"));
            }
        }
        Ok(())
    }
}
