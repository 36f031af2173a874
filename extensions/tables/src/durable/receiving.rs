//! The driver of an instance's [inbox](super::inbox).
//!
//! The handler of a wake-up reads and handles the messages itself if it need not wait for anything. It leaves the rest to a task,
//! which reads messages and lets the actor handle them. A wake-up is answered once a page is committed, so that it keeps its slot in
//! the [queue](super::queue) for as long as it causes work.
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
use starlings_runtime::internal::durable::CxForDurable;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Cx, Reply};

use super::Durable;
use super::failing::Extent;
use super::in_memory::Receipt;
use super::inbox::{Delivery, Paused};
use super::receiver::report_undelivered;
use super::row_store::{PAGE_LEN, page_of, table_name};
use super::serving::{apply, respond};
use super::stored::{Channel, MARKS, MESSAGES, MessageRow, Origin, change_bytes, decode, take};
use super::waking::{Recipient, Via};
use super::wire::Response;
use crate::error::TableError;
use crate::proto::keys::{after, bytes_of};
use crate::replica::log_position::LogPosition;
use crate::state::in_tables::row_key;
use crate::state::instance::Instance;
use crate::store::{RowPage, RowRange, StoredRow};

/// Most stored messages that an actor handles before the next message of its mailbox.
const HANDLED_LEN_MAX: usize = 64;

/// Most wake-ups that wait for their answers. A node has only a few under way, and further ones are answered at once.
const WAKE_UPS_MAX: usize = 64;

/// What one read asks for.
struct Plan {
    channels: Vec<Channel>,
    ranges: Vec<RowRange>,
}

impl Instance {
    /// How the node's queue wakes this actor.
    pub(super) fn recipient(self: &Arc<Self>) -> Recipient {
        let receiver = self.row_storage().receiver;
        let mut recipient = Recipient::at(receiver, receiver.address_of(&self.key));
        if self.key.kind.is_empty() {
            recipient.via = Via::Instance(Arc::downgrade(self));
        }
        recipient
    }

    /// The first messages of these channels were retried or discarded.
    pub(super) fn end_pauses(&self, channels: &[Channel]) {
        self.tables.change_queue(|queue, _| {
            for channel in channels {
                queue.failing.forget(channel);
            }
        });
    }

    /// Answers the oldest `len` wake-ups that wait.
    pub(super) fn answer_wake_ups(&self, len: usize) {
        let mut state = self.state.lock();
        let waiting = &mut state.book().wake_ups;
        let replies: Vec<_> = waiting.drain(..len.min(waiting.len())).collect();
        drop(state);

        for reply in replies {
            respond(reply, &Response::Done);
        }
    }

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
        // The wake-ups that came before the latest read.
        let mut served_len = 0;
        loop {
            let is_handled = self.resume_until(|book| book.inbox.is_all_handled()).await;

            // Until the commit has deleted the rows, another read would return the same messages.
            let number = self.state.lock().book().inbox.prepare_read();
            if !self.is_stored(number).await {
                return self.answer_wake_ups(WAKE_UPS_MAX);
            }
            if !is_handled || self.state.lock().has_exited {
                self.answer_wake_ups(WAKE_UPS_MAX);
                return self.wake_successor().await;
            }
            self.answer_wake_ups(served_len);

            let is_idle = {
                let mut state = self.state.lock();
                served_len = state.book().wake_ups.len();
                state.book().inbox.stop_if_idle()
            };
            if is_idle {
                return self.answer_wake_ups(served_len);
            }

            // After an error, a sweep wakes these channels again.
            let _ = self.read_inbox(self.plan_read()).await;
        }
    }

    /// Takes the channels of the next read, except those that are paused.
    ///
    /// A retry reads only the message that has failed. Its channel stays woken, so the rest follows unless it fails again.
    fn plan_read(&self) -> Plan {
        let woken = self.state.lock().book().inbox.begin_read();
        let (mut channels, mut ranges, mut retried) = (Vec::new(), Vec::new(), Vec::new());
        self.tables.change_queue(|queue, _| {
            for channel in woken {
                match queue.failing.begin_read(&channel) {
                    Extent::Nothing => continue,
                    Extent::Through(key) => {
                        ranges.push(RowRange { from: channel.0.clone(), to: after(key) });
                        retried.push(channel.clone());
                    }
                    Extent::All => ranges.push(channel.range()),
                }
                channels.push(channel);
            }
        });

        if !retried.is_empty() {
            self.add_channels(retried);
        }
        Plan { channels, ranges }
    }

    fn on_read(self: &Arc<Self>, channels: Vec<Channel>, page: &RowPage) {
        let now = self.wall_clock_ms();
        let paused = self.state.lock().book().inbox.on_read(channels, page, now);
        for message in paused {
            self.pause_channel(message);
        }
    }

    fn pause_channel(self: &Arc<Self>, Paused { key, pause }: Paused) {
        self.tables.pause_channel(&self.recipient(), key, pause);
    }

    /// Reads a page without a quorum. Does nothing if the local replica is behind `position`, if the commit of the last message
    /// is not stored yet, or if idempotent calls are queued.
    fn read_replica(self: &Arc<Self>, position: LogPosition) {
        let mut state = self.state.lock();
        let last_commit = state.book().inbox.last_commit;
        if !state.output.is_stored(last_commit) || state.book().requests.has_queued_calls() {
            return;
        }
        let Some(view) = self.tables.replica_at(position) else { return };
        drop(state);

        let Plan { channels, ranges } = self.plan_read();
        let page = page_of(&view, table_name(MESSAGES), &ranges, PAGE_LEN);
        if page.rows.iter().any(|row| origin_of(row).is_some()) {
            // Converted messages must pass `drop_applied`, which may write.
            self.add_channels(channels);
            return;
        }

        self.on_read(channels, &page);
    }

    /// Once this instance has exited, tells the next one of the channels that are left. A singleton sweeps its inbox when it starts.
    async fn wake_successor(self: &Arc<Self>) {
        self.until(|state| state.has_exited).await;
        let channels = self.state.lock().book().inbox.take_unfinished();

        let is_singleton = self.key.kind.is_empty();
        if !is_singleton {
            let to = self.recipient();
            self.tables.change_queue(|queue, _| {
                for channel in channels {
                    queue.on_announced(&to, channel);
                }
            });
        }
    }

    async fn read_inbox(
        self: &Arc<Self>,
        Plan { channels, ranges }: Plan,
    ) -> Result<(), TableError> {
        if ranges.is_empty() {
            return Ok(());
        }

        loop {
            let page = self.tables.read_rows(MESSAGES, &ranges, PAGE_LEN).await?;
            if !self.drop_applied(&page).await? {
                self.on_read(channels, &page);
                return Ok(());
            }
        }
    }

    /// Deletes the messages from outboxes that this actor had applied before they became rows. Returns whether there were any.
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

    /// Stores the error with the message, and pauses its channel.
    fn on_delivery_failed(self: &Arc<Self>, Delivery { key, mut row }: Delivery, error: &str) {
        let node = self.tables.node();
        let is_first_failure = row.failure.is_none();
        report_undelivered(node, &row.actor, &self.key, error, is_first_failure);

        let pause = row.on_failed(error, self.wall_clock_ms());
        self.state.lock().book().inbox.on_failed(&Channel::of(&key));
        self.pause_channel(Paused { key: key.clone(), pause });

        // After an error the instance exits, and the message stays as it is.
        let _ = self.add_to_commit(|state| {
            let change = row.update(key);
            state.request_commit(Vec::new(), change_bytes(&change));
            state.add_rows(vec![change]);
            Ok(())
        });
    }
}

/// Handles a wake-up. A replica at `position` has the messages that it announces.
pub(super) fn on_wake_up<A: Durable>(
    instance: &Arc<Instance>,
    actor: &mut A,
    cx: &mut Cx<A>,
    channels: Vec<Channel>,
    position: Option<LogPosition>,
    reply: Reply<Bytes>,
) {
    if instance.add_channels(channels) {
        if let Some(position) = position {
            instance.read_replica(position);
            handle_ready(instance, actor, cx);
        }
        instance.continue_in_task();
    }

    let mut state = instance.state.lock();
    let book = state.book();
    if book.inbox.is_running() && book.wake_ups.len() < WAKE_UPS_MAX {
        book.wake_ups.push(reply);
    } else {
        drop(state);
        respond(reply, &Response::Done);
    }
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
