//! Finds the messages whose wake-up was lost, and the channels that fail. A host sweeps for its keys, and a singleton for itself.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::Node;
use starlings_runtime::internal::hosting::HoldsKey;
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

use super::expiry::StoreClock;
use super::heads::{HeadScan, Read};
use super::inbox::Delivery;
use super::queue::{Cause, Head};
use super::receiver::Receiver;
use super::stored::{Channel, MESSAGES, beginning_with, inbox_of, millis};
use super::upkeep::Upkeep;
use super::waking::Recipient;
use super::{Durable, markers};
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::state::instance::Instance;
use crate::store::{RowRange, StoredRow};

/// The pause between two sweeps. Messages may wait this long after a failover.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Most heads that are remembered for the next sweep. Of further channels, it may read a few more rows.
const HEADS_MAX: usize = 1 << 16;

/// Passes the heads of channels to the node's queue, again and again.
pub(super) struct Sweeper {
    tables: Tables,
    cause: Cause,
    /// The keys of the heads that the previous sweep has found.
    earlier: OrdSet<Vec<u8>>,
    found: OrdSet<Vec<u8>>,
}

impl Sweeper {
    pub(super) fn new(tables: &Tables, cause: Cause) -> Self {
        Self { tables: tables.clone(), cause, earlier: OrdSet::new(), found: OrdSet::new() }
    }

    /// Sweeps the channels within a range for which `recipient_of` returns a recipient. Callers may ignore an error, because the
    /// actors report a store that cannot be read.
    pub(super) async fn sweep(
        &mut self,
        range: RowRange,
        recipient_of: &(dyn Fn(&StoredRow) -> Option<Recipient> + Sync),
    ) -> Result<(), TableError> {
        let mut unseen = self.tables.change_queue(|queue, _| queue.failing.heads_within(&range));
        self.earlier.extend(unseen.iter().cloned());

        let mut scan = HeadScan::new(range, &self.earlier);
        while let Some(rows) = self.tables.next_heads(&mut scan).await? {
            let now = millis(self.tables.node().platform().wall_clock());
            let mut heads = Vec::new();
            for row in rows {
                unseen.remove(&row.key);
                if let Some(to) = recipient_of(&row) {
                    heads.push((to, head_of(&row, now)));
                }
                if self.found.len() < HEADS_MAX {
                    self.found.insert(row.key);
                }
            }

            self.tables.change_queue(|queue, now| {
                for (to, head) in heads {
                    queue.on_swept(now, self.cause, &to, head);
                }
            });
        }

        self.tables.change_queue(|queue, _| {
            for key in &unseen {
                queue.failing.on_gone(key);
            }
        });
        Ok(())
    }

    /// Waits until the next sweep is due.
    pub(super) async fn pause(&mut self) {
        self.earlier = std::mem::take(&mut self.found);
        sleep(SWEEP_INTERVAL).await;
    }
}

impl Tables {
    /// Returns `None` when the scan is complete.
    pub(super) async fn next_heads(
        &self,
        scan: &mut HeadScan,
    ) -> Result<Option<Vec<StoredRow>>, TableError> {
        let Some(Read { ranges, count }) = scan.next_read() else { return Ok(None) };
        let page = self.read_rows(MESSAGES, ranges, count).await?;
        Ok(Some(scan.take_heads(&page)))
    }
}

fn head_of(stored: &StoredRow, now: u64) -> Head {
    let pause = match Delivery::if_due(stored, now) {
        Ok(delivery) => delivery.row.failure.map(|_| Duration::ZERO),
        Err(paused) => Some(paused.pause),
    };
    Head { key: stored.key.clone(), pause }
}

/// The task of each host of a durable actor type.
pub async fn host_task<A: Durable>(node: Node, kind: String, holds: HoldsKey) {
    Upkeep::join(&node, A::RECEIVERS);
    drive_host(node, &kind, &holds, Receiver::of::<A>(), Duration::from_secs(A::IDEMPOTENCY_SECS))
        .await;
}

async fn drive_host(
    node: Node,
    kind: &str,
    holds: &HoldsKey,
    receiver: Receiver,
    retention: Duration,
) {
    let tables = Tables::of(&node);
    tokio::join!(biased;
        sweep_kind(&tables, kind, holds, receiver),
        StoreClock::drive_kind(&tables, kind),
        tables.drive_conversion(kind, holds, retention),
        markers::wake_senders(&node, kind, holds, receiver),
    );
}

async fn sweep_kind(tables: &Tables, kind: &str, holds: &HoldsKey, receiver: Receiver) {
    let recipient_of = |head: &StoredRow| {
        let to = Channel::of(&head.key).receiver();
        if holds(&to.key) { Some(Recipient::at(receiver, receiver.address_of(&to))) } else { None }
    };

    let mut sweeper = Sweeper::new(tables, Cause::Found);
    loop {
        sweeper.pause().await;
        if tables.has_rows() {
            let _ = sweeper.sweep(beginning_with(bytes_of(kind)), &recipient_of).await;
        }
    }
}

impl Instance {
    /// Does for a singleton what a host does for its kind.
    pub(super) async fn drive_singleton(self: Arc<Self>) {
        let row_storage = self.row_storage();
        let expiry = row_storage.clock.drive(&self.tables);
        tokio::select! {
            biased;
            () = self.until(|state| state.has_exited) => {}
            _ = async { tokio::join!(biased; self.sweep_singleton(), expiry) } => {}
        }
    }

    async fn sweep_singleton(self: &Arc<Self>) {
        let mut sweeper = Sweeper::new(&self.tables, Cause::Found);
        let to = self.recipient();
        loop {
            let _ = sweeper.sweep(inbox_of(&self.key), &|_| Some(to.clone())).await;
            sweeper.pause().await;
        }
    }
}
