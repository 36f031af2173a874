//! Finds the messages whose wake-up was lost or whose retry is due. A host sweeps for its keys, and a singleton for itself.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::ordered::{OrdMap, OrdSet};
use starlings_runtime::service::{AskGate, HoldsKey};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::expiry::StoreClock;
use super::inbox::Delivery;
use super::row_store::PAGE_LEN;
use super::stored::{
    Channel, MESSAGES, beginning_with, by_channel, change_bytes, inbox_of, millis,
};
use super::upkeep::Upkeep;
use super::waking::{Receiver, is_lasting, report_undelivered};
use super::wire::Request;
use super::{Durable, embedded};
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::state::instance::Instance;
use crate::store::{RowPage, RowRange, StateKey};

/// The pause between two sweeps. Messages may wait this long after a failover.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the first message of each channel within a range, and skips the rest of a channel that is longer than a page.
pub(super) struct Scan(pub(super) Option<RowRange>);

impl Scan {
    pub(super) async fn next(&mut self, tables: &Tables) -> Result<Option<RowPage>, TableError> {
        let Some(range) = self.0.take() else { return Ok(None) };
        let page = tables.read_rows(MESSAGES, std::slice::from_ref(&range), PAGE_LEN).await?;

        let last = page.rows.last().filter(|_| page.has_more);
        self.0 = last.map(|last| RowRange { from: Channel::of(&last.key).range().to, ..range });
        Ok(Some(page))
    }

    /// An error ends the scan. The actors report a store that cannot be read.
    pub(super) async fn next_due(&mut self, tables: &Tables) -> Option<Vec<Delivery>> {
        let page = self.next(tables).await.ok()??;
        let now = millis(tables.node().platform().wall_clock());
        Some(
            by_channel(&page.rows)
                .filter_map(|rows| Delivery::if_due(rows.first()?, now))
                .collect(),
        )
    }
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
        embedded::wake_senders(&node, kind, holds, receiver),
    );
}

async fn sweep_kind(tables: &Tables, kind: &str, holds: &HoldsKey, receiver: Receiver) {
    let slots = Arc::new(Semaphore::new(PAGE_LEN));
    let waking = Arc::new(Mutex::new(OrdSet::new()));
    loop {
        sleep(SWEEP_INTERVAL).await;
        if !tables.check_for_rows().await {
            continue;
        }

        let slow = waking.lock().clone();
        let mut scan = Scan(Some(beginning_with(bytes_of(kind))));
        while let Some(due) = scan.next_due(tables).await {
            let mut by_receiver = OrdMap::<_, Vec<_>>::new();
            for delivery in due {
                by_receiver
                    .entry(Channel::of(&delivery.key).receiver())
                    .or_default()
                    .push(delivery);
            }
            by_receiver.retain(|to, _| holds(&to.key) && !slow.contains(to));

            for (to, due) in by_receiver {
                let slot = Arc::clone(&slots).acquire_owned().await;
                waking.lock().insert(to.clone());
                let (own, waking) = (tables.clone(), Arc::clone(&waking));
                tables.node().run(async move {
                    wake_or_fail(&own, receiver, &to, due).await;
                    waking.lock().remove(&to);
                    drop(slot);
                });
            }
        }
    }
}

/// If the receiver cannot start, that counts as a failure of its messages, so that they are listed with the cause.
async fn wake_or_fail(tables: &Tables, receiver: Receiver, to: &StateKey, due: Vec<Delivery>) {
    let node = tables.node();
    let channels = due.iter().map(|delivery| Channel::of(&delivery.key)).collect();
    let request = Request::Read { channels, position: tables.replica_position() };
    let outcome = receiver.ask(node, receiver.address_of(to).parts(), &request).await;
    let Some(error) = outcome.err().filter(|error| is_lasting(node, error)) else { return };

    let error = error.to_string();
    let is_new = due.iter().any(|delivery| delivery.row.failure.is_none());
    report_undelivered(node, receiver.name, to, &error, is_new);

    let mut changes = Vec::new();
    for Delivery { key, mut row } in due {
        row.on_failed(&error, millis(node.platform().wall_clock()));
        changes.push(row.update(key));
    }
    let largest = changes.iter().map(change_bytes).max().unwrap_or(1);
    for batch in changes.chunks(crate::VALUE_BYTES_MAX.div_ceil(largest)) {
        if tables.change_rows(batch).await.is_err() {
            return;
        }
    }
}

impl Instance {
    /// Does for a singleton what a host does for its kind.
    pub(super) async fn drive_singleton(self: Arc<Self>) {
        let expiry = async {
            if let Some(row_storage) = self.row_storage() {
                row_storage.clock.drive(&self.tables).await;
            }
        };
        tokio::select! {
            biased;
            () = self.until(|state| state.has_exited) => {}
            _ = async { tokio::join!(biased; self.sweep_singleton(), expiry) } => {}
        }
    }

    async fn sweep_singleton(self: &Arc<Self>) {
        loop {
            if self.row_storage().is_some() {
                let mut scan = Scan(Some(inbox_of(&self.key)));
                while let Some(due) = scan.next_due(&self.tables).await {
                    self.on_woken(due.iter().map(|delivery| Channel::of(&delivery.key)).collect());
                }
            } else if self.tables.check_for_rows().await {
                self.tables.node().notify(&self.pid, AskGate);
            }

            sleep(SWEEP_INTERVAL).await;
        }
    }
}
