//! The driver of an instance's [inbox](super::inbox).
//!
//! The handler of a wake-up reads and handles the messages itself if it need not wait for anything. It leaves the rest to a task,
//! which reads messages and lets the actor handle them.
//!
//! The task reads with a quorum. The handler reads the local replica, which may lag, but that is safe:
//!
//! - No message is read again after it was handled. A read waits for the commit of the last message, and a replica shows a
//!   commit before its writer is answered. The takeover is a commit too, so the replica also has those of earlier instances.
//! - No message overtakes another, because a replica has a prefix of the log, and a channel is read from its start.
//! - No announced message is missed, because the replica must have reached the log position in the wake-up, in the same Raft group.
//! - The replica may lack a direct discard or a later takeover. Then the commit fails, because it requires the row and checks the owner.

use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::Cx;
use starlings_runtime::ordered::OrdMap;
use tokio::time::sleep;

use super::Durable;
use super::in_memory::Receipt;
use super::inbox::Delivery;
use super::row_store::{PAGE_LEN, page_of, table_name};
use super::serving::apply;
use super::stored::{Channel, MARKS, MESSAGES, MessageRow, Origin, change_bytes, decode, take};
use super::sweep::SWEEP_INTERVAL;
use super::waking::{report_undelivered, wake};
use super::wire::Response;
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::replica::log_position::LogPosition;
use crate::state::in_tables::row_key;
use crate::state::instance::Instance;
use crate::store::{RowPage, StoredRow};

/// Most stored messages that an actor handles before the next message of its mailbox.
const HANDLED_LEN_MAX: usize = 64;

impl Instance {
    /// Notes that these channels may have messages. A channel holds the messages of one sender to one receiver.
    pub(super) fn on_woken(self: &Arc<Self>, channels: Vec<Channel>) {
        if self.add_channels(channels) {
            self.continue_in_task();
        }
    }

    /// Returns whether the caller has become the driver of the inbox.
    fn add_channels(&self, mut channels: Vec<Channel>) -> bool {
        let own_prefix = row_key(&self.key.kind, &self.key.key);
        channels.retain(|Channel(key)| key.starts_with(&own_prefix));
        self.state.lock().book().inbox.on_woken(channels)
    }

    fn continue_in_task(self: &Arc<Self>) {
        let is_idle = self.state.lock().book().inbox.stop_if_idle();
        if !is_idle {
            self.tables.node().run(Arc::clone(self).drive_inbox());
        }
    }

    /// Lets the actor handle what was read, waits for the commit, and reads the next page, until no channel is left.
    async fn drive_inbox(self: Arc<Self>) {
        loop {
            let is_handled = self.resume_until(|book| book.inbox.is_all_handled()).await;

            // Until the commit has deleted the rows, another read would return the same messages.
            let number = self.state.lock().book().inbox.prepare_read();
            if !self.is_stored(number).await {
                return;
            }
            if !is_handled || self.state.lock().has_exited {
                return self.wake_successor().await;
            }
            if self.state.lock().book().inbox.stop_if_idle() {
                return;
            }

            // After an error, a sweep wakes these channels again.
            let channels = self.state.lock().book().inbox.begin_read();
            let _ = self.read_inbox(channels).await;
        }
    }

    /// Reads a page without a quorum. Does nothing if the local replica is behind `position`, if the commit of the last message
    /// is not stored yet, or if idempotent calls are queued.
    fn read_replica(&self, position: LogPosition) {
        let mut state = self.state.lock();
        let last_commit = state.book().inbox.last_commit;
        if !state.output.is_stored(last_commit) || state.book().requests.has_queued_calls() {
            return;
        }
        let Some(view) = self.tables.replica_at(position) else { return };
        let channels = state.book().inbox.begin_read();
        drop(state);

        let ranges: Vec<_> = channels.iter().map(Channel::range).collect();
        let page = page_of(&view, table_name(MESSAGES), &ranges, PAGE_LEN);
        if page.rows.iter().any(|row| origin_of(row).is_some()) {
            // Converted messages must pass `drop_applied`, which may write.
            self.add_channels(channels);
            return;
        }

        let now = self.wall_clock_ms();
        self.state.lock().book().inbox.on_read(channels, &page, now);
    }

    /// Once this instance has exited, tells the next one of the channels that are left. A singleton sweeps its inbox when it starts.
    async fn wake_successor(&self) {
        self.until(|state| state.has_exited).await;
        let channels = self.state.lock().book().inbox.take_unfinished();

        let is_singleton = self.key.kind.is_empty();
        if !is_singleton && let Some(row_storage) = self.row_storage() {
            let address = row_storage.receiver.address_of(&self.key);
            wake(self.tables.node(), row_storage.receiver, address, channels);
        }
    }

    async fn read_inbox(&self, channels: Vec<Channel>) -> Result<(), TableError> {
        let ranges: Vec<_> = channels.iter().map(Channel::range).collect();
        loop {
            let page = self.tables.read_rows(MESSAGES, &ranges, PAGE_LEN).await?;
            if !self.drop_applied(&page).await? {
                let now = self.wall_clock_ms();
                self.state.lock().book().inbox.on_read(channels, &page, now);
                return Ok(());
            }
        }
    }

    /// Deletes the messages from outboxes of 0.1.4 that this actor had applied before they became rows. Returns whether there were any.
    async fn drop_applied(&self, page: &RowPage) -> Result<bool, TableError> {
        let mut converted = Vec::new();
        for row in &page.rows {
            if let Some(origin) = origin_of(row) {
                converted.push((origin, &row.key));
            }
        }
        let lines = converted.iter().map(|(origin, _)| bytes_of(&origin.line)).collect();
        let marks = self.tables.find_rows(MARKS, lines).await?;

        let mut deletions = Vec::new();
        for (origin, key) in converted {
            if is_applied(origin, &marks) {
                deletions.push(take(MESSAGES, key.clone()));
            }
        }
        if deletions.is_empty() {
            return Ok(false);
        }

        self.tables.change_rows(&deletions).await?;
        Ok(true)
    }

    /// Stores the error with the message. Only a pause that is shorter than that between two sweeps needs a timer.
    fn on_delivery_failed(self: &Arc<Self>, Delivery { key, mut row }: Delivery, error: &str) {
        let node = self.tables.node();
        let is_first_failure = row.failure.is_none();
        report_undelivered(node, &row.actor, &self.key, error, is_first_failure);

        let channel = Channel::of(&key);
        let pause = row.on_failed(error, self.wall_clock_ms());
        self.state.lock().book().inbox.on_failed(&channel);

        // After an error the instance exits, and the message stays as it is.
        let _ = self.add_to_commit(|state| {
            let change = row.update(key);
            state.request_commit(Vec::new(), change_bytes(&change));
            state.add_rows(vec![change]);
            Ok(())
        });

        if pause < SWEEP_INTERVAL {
            let this = Arc::clone(self);
            node.run(async move {
                sleep(pause).await;
                this.on_woken(vec![channel]);
            });
        }
    }
}

/// Handles a wake-up. A replica at `position` has the messages that it announces.
pub(super) fn on_wake_up<A: Durable>(
    instance: &Arc<Instance>,
    actor: &mut A,
    cx: &mut Cx<A>,
    channels: Vec<Channel>,
    position: Option<LogPosition>,
) {
    if !instance.add_channels(channels) {
        return;
    }

    if let Some(position) = position {
        instance.read_replica(position);
        handle_ready(instance, actor, cx);
    }
    instance.continue_in_task();
}

/// Handles the messages that were read, until the actor must do something else.
pub(super) fn handle_ready<A: Durable>(instance: &Arc<Instance>, actor: &mut A, cx: &mut Cx<A>) {
    for _ in 0..HANDLED_LEN_MAX {
        // An event from `continue_with` must run before the next message.
        if cx.has_next_event() || instance.state.lock().is_full() {
            return;
        }
        let Some(delivery) = instance.state.lock().book().inbox.take_next() else { return };
        handle_message(instance, actor, cx, delivery);

        let mut state = instance.state.lock();
        let commit = state.output.persisted();
        state.book().inbox.on_handled(commit);
    }
}

fn handle_message<A: Durable>(
    instance: &Arc<Instance>,
    actor: &mut A,
    cx: &mut Cx<A>,
    delivery: Delivery,
) {
    let Delivery { key, row } = &delivery;

    let error = if row.actor == A::NAME {
        match apply(actor, cx, &row.message, &mut |_, _| Receipt::Row(key.clone())) {
            Ok(_) => return,
            Err(Response::Refused(why)) => why,
            Err(refusal) => format!("{refusal:?}"),
        }
    } else {
        format!(
            "the message is for the actor type {}, but the receiver is a {}",
            row.actor,
            A::NAME
        )
    };
    instance.on_delivery_failed(delivery, &error);
}

fn origin_of(row: &StoredRow) -> Option<Origin> {
    decode::<MessageRow>(&row.value)?.origin
}

fn is_applied(Origin { line, number }: Origin, marks: &OrdMap<Vec<u8>, Bytes>) -> bool {
    let Some(mark) = marks.get(&bytes_of(&line)) else { return false };
    decode::<u64>(mark).is_some_and(|last_applied| number <= last_applied)
}
