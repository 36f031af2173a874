//! What each node with durable actors does for the rows of kinds that have no host in its store: it relays their messages, lets
//! their request IDs expire, and converts their outboxes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;

use super::expiry::drive_abandoned_clocks;
use super::queue::Cause;
use super::receiver::Receiver;
use super::stored::{Channel, MESSAGES, MessageRow, beginning_with, inbox_of};
use super::sweep::Sweeper;
use super::waking::Recipient;
use crate::proto::keys::{after, bytes_of};
use crate::service::Tables;
use crate::state::custody::may_have_other_store;
use crate::store::StoredRow;

#[derive(Default)]
pub(super) struct Upkeep {
    /// The types to which this node's actors send, by name.
    receivers: Mutex<OrdMap<&'static str, Receiver>>,
    is_started: AtomicBool,
}

impl Upkeep {
    /// Adds the receivers of an actor type, which include that type. The first call starts the task.
    pub(super) fn join(node: &Node, receivers: &[Receiver]) {
        let upkeep = node.extension(Self::default);
        let named = receivers.iter().map(|receiver| (receiver.name, *receiver));
        upkeep.receivers.lock().extend(named);

        let was_started = upkeep.is_started.swap(true, SeqCst);
        if !was_started {
            node.run(upkeep.drive(Tables::of(node)));
        }
    }

    /// Finds an actor type that this node runs, or to which it sends.
    pub(super) fn receiver(node: &Node, actor: &str) -> Option<Receiver> {
        node.find_extension::<Self>()?.receivers.lock().get(actor).copied()
    }

    async fn drive(self: Arc<Self>, tables: Tables) {
        let relaying = async {
            let mut sweeper = Sweeper::new(&tables, Cause::Announced);
            while !tables.node().is_closing() {
                if tables.has_rows() && !tables.node().nodes().is_empty() {
                    self.sweep_other_stores(&tables, &mut sweeper).await;
                }
                sweeper.pause().await;
            }
        };
        tokio::select! {
            biased;
            () = relaying => {}
            _ = async { tokio::join!(biased; tables.drive_switch(), drive_abandoned_clocks(&tables)) } => {}
        }
    }

    /// Reads one row of each kind or singleton, and the others only if they may need a relay.
    async fn sweep_other_stores(&self, tables: &Tables, sweeper: &mut Sweeper) {
        let mut rest = beginning_with(Vec::new());
        while let Some(key) = tables.first_key(MESSAGES, &rest).await {
            let first = Channel::of(&key).receiver();
            let range = if first.kind.is_empty() {
                inbox_of(&first)
            } else {
                beginning_with(bytes_of(&*first.kind))
            };
            rest.from = range.to.clone().max(after(key));
            if may_have_other_store(tables.node(), &first).await {
                let _ = sweeper.sweep(range, &|head| self.recipient_of(head)).await;
            }
        }
    }

    fn recipient_of(&self, head: &StoredRow) -> Option<Recipient> {
        let actor = MessageRow::decode(&head.value)?.actor;
        let receiver = *self.receivers.lock().get(actor.as_str())?;
        Some(Recipient::of(receiver, &Channel::of(&head.key)))
    }
}
