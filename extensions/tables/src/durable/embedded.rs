//! The protocol of release 0.1.4, for stores in the format `Embedded`. A release that drops that format deletes this module,
//! except for its markers.
//!
//! A message waits in a *line* of its sender's [ledger](super::ledger), and its receiver stores a *mark* for each line.
//!
//! ```text
//! commit state and message
//!   ── Deliver(line, stamp, first, messages) ──▶  run each handler above the mark, commit state and mark
//!   ◀── Applied(through) ───────────────────────
//! commit the empty line (lazily)
//!   ── Release(line, stamp) ───────────────────▶  remove the mark, raise the floor, commit (lazily)
//!   ◀── Done ───────────────────────────────────
//! remove the line (lazily)
//! ```
//!
//! A receiver without a mark answers `Stale` if the stamp is not above its floor, and the sender then commits a higher stamp.
//! A second line to a receiver opens only when the first is empty, so order holds across lines.

mod courier;
mod listing;
mod markers;
mod rules;
mod serving;

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::CallError;
use tokio::time::timeout;

use super::in_memory::{Book, Receipt};
use super::ledger::{Address, Ledger};
use super::stored::millis;
use super::submit::Update;
use super::submit::call_error;
use super::wire::{Message, encode};
use crate::state::instance::Instance;
pub(super) use listing::{InOutbox, undelivered};
pub(super) use markers::{Marker, wake_senders};
pub(super) use serving::{admit_line, call, deliver, release, repair, wake};

/// How long a change of the ledger that may be lost waits for a handler's commit to include it. A longer time saves writes, but
/// keeps more lines and marks in each of them.
const LAZY_WAIT: Duration = Duration::from_millis(200);

impl Book {
    pub(super) fn encode_ledger(&mut self) -> Vec<u8> {
        self.marker.is_needed |= !self.ledger.lines.is_empty();
        self.ledger.measure();
        if self.ledger.is_empty() { Vec::new() } else { encode(&self.ledger) }
    }
}

impl Instance {
    pub(super) fn start_embedded(self: &Arc<Self>, mut ledger: Ledger, retention: Duration) {
        let lines = ledger.lines.keys().copied().collect();
        ledger.retention = millis(retention);
        ledger.measure();

        self.state.lock().book().ledger = ledger;
        self.start_lines(lines);
    }

    /// Whether the store was switched, so that the instance must make way for one that uses rows.
    pub(crate) fn is_outdated(&self) -> bool {
        self.traits.is_durable
            && self.traits.will_be_restarted
            && self.row_storage().is_none()
            && self.tables.has_rows()
    }

    pub(super) fn commit_embedded(
        self: &Arc<Self>,
        update: Update,
        sends: Vec<(Address, Message)>,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let (mut opened, now) = (Ok(Vec::new()), self.wall_clock_ms());
        let open = &mut || (self.tables.node().platform().random(), now);
        let added = self.add_to_commit(|state| {
            let book = state.book();
            let bytes = if update.clears_state {
                0
            } else {
                update.encoded.as_ref().unwrap_or_else(|| book.current()).0.len()
            };
            book.ledger.age(now, false);
            opened = book.ledger.record(bytes, (sends, receipt), open);
            if opened.is_ok() {
                book.is_dirty = false;
                state.add_turn(update);
            }
            Ok(())
        });

        added.map_err(call_error)?;
        opened.map(|lines| self.start_lines(lines))
    }

    /// Changes the ledger in memory. The next commit includes the change.
    fn change_ledger<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut state = self.state.lock();
        let book = state.book();
        book.is_dirty = true;
        change(&mut book.ledger)
    }

    /// Commits the changes of the ledger, if there are any and the instance can still write.
    pub(super) fn commit_ledger(self: &Arc<Self>) {
        // After a failure the instance exits, and its output gate fails all replies.
        let _ = self.add_to_commit(|state| {
            if !state.has_exited && std::mem::take(&mut state.book().is_dirty) {
                state.add_persisted(None, Vec::new());
            }
            Ok(())
        });
    }

    /// Waits until the ledger is stored, preferably by a handler's commit. Returns `false` if it never will be.
    async fn store_lazily(self: &Arc<Self>) -> bool {
        let number = {
            let mut state = self.state.lock();
            state.output.persisted() + u64::from(state.book().is_dirty)
        };
        if let Ok(is_stored) = timeout(LAZY_WAIT, self.is_stored(number)).await {
            return is_stored;
        }
        if self.state.lock().output.persisted() < number {
            self.commit_ledger();
        }
        self.is_stored(number).await
    }
}
