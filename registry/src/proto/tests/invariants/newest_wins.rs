//! Of two claims which say that the newest wins, only the older one loses to the other.
//!
//! □ (p claims while its node sees the claim of q → stamp(p) > stamp(q))
//! □ (lost(loser, winner) → (stamp(loser), loser) < (stamp(winner), winner))

use std::collections::BTreeMap;

use starlings_runtime::{AnyPid, NodeInstance};
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::Key;
use crate::proto::tests::machine::{Event, Node};

/// Checks the names that are claimed only in this way.
#[derive(Debug, Default)]
pub(crate) struct NewestWins {
    /// The stamps of each actor's claims to a name, in their order.
    stamps: BTreeMap<(Key, AnyPid), Vec<u64>>,
    /// The stamp of the owner that each node saw after its previous step.
    seen: BTreeMap<(NodeInstance, Key), u64>,
}

impl NewestWins {
    /// The prefix of the names that this checks.
    pub(crate) const PREFIX: &str = "login";
}

impl Invariant<Node> for NewestWins {
    fn name(&self) -> &'static str {
        "newest wins"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else { return Ok(()) };
        let is_checked = |name: &Key| name.as_str().starts_with(Self::PREFIX);
        let stamp_of = |name: &Key| node.names.whereis(name)?.claim.stamp();

        for event in &step.events {
            if let Event::Registered(name, pid) = event
                && is_checked(name)
            {
                let stamp = stamp_of(name).ok_or_else(|| format!("{name} has no stamp"))?;
                if self.seen.get(&(step.instance.clone(), name.clone())) >= Some(&stamp) {
                    return Err(format!("{pid:?} is not newer than the last owner of {name}"));
                }
                self.stamps.entry((name.clone(), pid.clone())).or_default().push(stamp);
            } else if let Event::Lost { name, loser, winner } = event
                && is_checked(name)
            {
                // The loser's node may know only an earlier claim of the winner.
                let stamps = |pid: &AnyPid| {
                    self.stamps.get(&(name.clone(), pid.clone())).into_iter().flatten()
                };
                if (stamps(loser).last(), loser) > (stamps(winner).max(), winner) {
                    return Err(format!("{loser:?} lost {name} to the older {winner:?}"));
                }
            }
        }

        self.seen.retain(|(node, _), _| *node != step.instance);
        for (name, owner) in node.names.names() {
            if let Some(stamp) = owner.claim.stamp() {
                self.seen.insert((step.instance.clone(), name.clone()), stamp);
            }
        }
        Ok(())
    }
}
