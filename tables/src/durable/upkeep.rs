//! What each node with durable actors does for the rows of kinds that have no host in its store: it relays their messages, and lets
//! their request IDs expire.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::ordered::OrdMap;
use tokio::time::sleep;

use super::expiry::drive_abandoned_clocks;
use super::stored::{Channel, MESSAGES, beginning_with, inbox_of};
use super::sweep::{SWEEP_INTERVAL, Scan};
use super::waking::{Receiver, wake};
use crate::proto::keys::{after, bytes_of};
use crate::service::Tables;
use crate::state::custody::may_have_other_store;

#[derive(Default)]
pub(super) struct Upkeep {
    /// The types to which this node's actors send, by name.
    receivers: Mutex<OrdMap<&'static str, Receiver>>,
}

impl Upkeep {
    /// Adds the receivers of an actor type, which include that type. The first call starts the task.
    pub(super) fn join(node: &Node, receivers: &[Receiver]) {
        let upkeep = node.extension(Self::default);
        let mut known = upkeep.receivers.lock();
        let is_first = known.is_empty();
        known.extend(receivers.iter().map(|receiver| (receiver.name, *receiver)));
        drop(known);

        if is_first {
            node.run(upkeep.drive(Tables::of(node)));
        }
    }

    /// Finds an actor type that this node runs, or to which it sends.
    pub(super) fn receiver(node: &Node, actor: &str) -> Option<Receiver> {
        node.find_extension::<Self>()?.receivers.lock().get(actor).copied()
    }

    async fn drive(self: Arc<Self>, tables: Tables) {
        let relaying = async {
            while !tables.node().is_closing() {
                if tables.has_rows() && !tables.node().nodes().is_empty() {
                    self.sweep_other_stores(&tables).await;
                }
                sleep(SWEEP_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = relaying => {}
            () = drive_abandoned_clocks(&tables) => {}
        }
    }

    /// Reads one row of each kind or singleton, and the others only if they may need a relay.
    async fn sweep_other_stores(&self, tables: &Tables) {
        let mut rest = beginning_with(Vec::new());
        while let Some(key) = tables.first_key(MESSAGES, &rest).await {
            let first = Channel::of(&key).receiver();
            let range = if first.kind.is_empty() {
                inbox_of(&first)
            } else {
                beginning_with(bytes_of(&*first.kind))
            };
            rest.from = range.to.clone().max(after(key));
            if !may_have_other_store(tables.node(), &first).await {
                continue;
            }

            let mut scan = Scan(Some(range));
            while let Some(due) = scan.next_due(tables).await {
                for delivery in due {
                    let known = self.receivers.lock().get(delivery.row.actor.as_str()).copied();
                    let Some(receiver) = known else { continue };
                    let channel = Channel::of(&delivery.key);
                    wake(
                        tables.node(),
                        receiver,
                        receiver.address_of(&channel.receiver()),
                        [channel],
                    );
                }
            }
        }
    }
}
