//! The limit on the messages that wait for one receiver.
//!
//! A counter in the store would make all senders of a receiver conflict. So a node measures the inbox after a random sample of its
//! sends, and the limit is passed by about [`SAMPLE_BYTES`] for each node, plus the commits that are under way.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

use super::stored::{MESSAGES, inbox_of};
use super::sweep::SWEEP_INTERVAL;
use crate::service::Tables;
use crate::store::StateKey;

/// Calls that send to an inbox of this size are refused. It is a quarter of a job queue's limit, or about 500,000 small messages.
const INBOX_BYTES_MAX: u64 = 64 << 20;

/// The mean of the bytes that are sent to a receiver between two measurements.
const SAMPLE_BYTES: u64 = 1 << 20;

/// The inboxes that this node is measuring, and whether each was full.
#[derive(Default)]
pub(super) struct Backlogs(Mutex<OrdMap<StateKey, bool>>);

impl Backlogs {
    pub(super) fn is_full(&self, receiver: &StateKey) -> bool {
        self.0.lock().get(receiver) == Some(&true)
    }

    pub(super) fn on_sent(self: &Arc<Self>, tables: &Tables, receiver: StateKey, bytes: usize) {
        if tables.node().platform().random() % SAMPLE_BYTES >= bytes as u64 {
            return;
        }

        let mut measured = self.0.lock();
        if !measured.contains_key(&receiver) {
            measured.insert(receiver.clone(), false);
            drop(measured);
            tables.node().run(Arc::clone(self).drive(tables.clone(), receiver));
        }
    }

    async fn drive(self: Arc<Self>, tables: Tables, receiver: StateKey) {
        while tables
            .measure_rows(MESSAGES, inbox_of(&receiver))
            .await
            .is_ok_and(|size| size.bytes >= INBOX_BYTES_MAX)
        {
            self.0.lock().insert(receiver.clone(), true);
            sleep(SWEEP_INTERVAL).await;
        }
        self.0.lock().remove(&receiver);
    }
}
