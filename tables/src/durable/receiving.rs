//! The driver of an instance's [inbox](super::inbox): a task reads messages, and the actor handles them.

use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::Cx;
use starlings_runtime::ordered::OrdMap;
use tokio::time::sleep;

use super::Durable;
use super::in_memory::Receipt;
use super::inbox::Delivery;
use super::row_store::PAGE_LEN;
use super::serving::apply;
use super::stored::{
    Channel, MARKS, MESSAGES, MessageRow, Origin, change_bytes, decode, inbox_of, take,
};
use super::sweep::SWEEP_INTERVAL;
use super::waking::{report_undelivered, wake};
use super::wire::Response;
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::state::instance::Instance;
use crate::store::RowPage;

impl Instance {
    /// Notes that these channels may have messages. A channel holds the messages of one sender to one receiver.
    pub(super) fn on_woken(self: &Arc<Self>, mut channels: Vec<Channel>) {
        let own_prefix = inbox_of(&self.key).from;
        channels.retain(|Channel(key)| key.starts_with(&own_prefix));

        let must_start_task = self.state.lock().book().inbox.on_woken(channels);
        if must_start_task {
            self.tables.node().run(Arc::clone(self).drive_inbox());
        }
    }

    /// Reads a page of messages, lets the actor handle it, and waits for the commit, until no channel is left.
    async fn drive_inbox(self: Arc<Self>) {
        while !self.state.lock().has_exited {
            let channels = self.state.lock().book().inbox.begin_read();
            if channels.is_empty() {
                return;
            }

            // After an error, a sweep wakes these channels again.
            if self.read_inbox(channels).await.is_err() {
                continue;
            }
            let is_handled = self.resume_until(|book| book.inbox.ready.is_empty()).await;

            // Until the commit has deleted the rows, another read would return the same messages.
            let number = self.state.lock().output.persisted();
            if !self.is_stored(number).await {
                return;
            }
            if !is_handled {
                break;
            }
        }

        self.wake_successor().await;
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
            if let Some(MessageRow { origin: Some(origin), .. }) = decode(&row.value) {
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

/// Handles the next message that was read. Returns `false` if there is none.
pub(super) fn handle_next<A: Durable>(
    instance: &Arc<Instance>,
    actor: &mut A,
    cx: &mut Cx<A>,
) -> bool {
    let Some(delivery) = instance.state.lock().book().inbox.ready.pop_front() else { return false };
    let Delivery { key, row } = &delivery;

    let error = if row.actor == A::NAME {
        match apply(actor, cx, &row.message, &mut |_, _| Receipt::Row(key.clone())) {
            Ok(_) => return true,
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
    true
}

fn is_applied(Origin { line, number }: Origin, marks: &OrdMap<Vec<u8>, Bytes>) -> bool {
    let Some(mark) = marks.get(&bytes_of(&line)) else { return false };
    decode::<u64>(mark).is_some_and(|last_applied| number <= last_applied)
}
