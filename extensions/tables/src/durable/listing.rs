//! Lists, retries and discards the messages that wait. None of this needs their senders to run.

use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Node, REF_TIMEOUT_DEFAULT};
use xxhash_rust::xxh3::xxh3_64;

use super::inbox::Delivery;
use super::receiver::Receiver;
use super::row_store::PAGE_LEN;
use super::stored::{
    Channel, MESSAGES, MessageRow, actor_text, beginning_with, by_channel, decode, millis, take,
};
use super::waking::Recipient;
use super::{Durable, DurableError};
use crate::service::Tables;
use crate::store::StoredRow;

/// The first durable send that waits between one sender and one receiver. If it keeps failing (a poison message), it delays the
/// later messages between those two, and no others.
#[derive(Debug, Clone)]
#[non_exhaustive]
#[doc(alias("poison message", "dead letter"))]
pub struct Undelivered {
    /// Identifies the message in later listings, with 16 hexadecimal digits.
    pub id: String,
    /// The sender, as `kind/key` or a cluster name.
    pub from: String,
    /// The receiver, in the same form.
    pub to: String,
    /// The method.
    pub method: String,
    /// Why the latest attempt has failed, or that there was none within 10 s. Otherwise it is empty.
    pub error: String,
    /// How many messages of this sender wait for this receiver, including this one.
    pub waiting: usize,
    /// How long ago it was sent, by the wall clocks of two nodes.
    pub age: Duration,
    /// How many attempts have failed.
    pub attempts: u32,
    node: Node,
    key: Vec<u8>,
    receivers: &'static [Receiver],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Repair {
    Retry,
    Discard,
    ForceDiscard,
}

impl Undelivered {
    /// Ends the pause before the next attempt, which follows within 5 s if a node hosts the receiver. Returns `false` if the message
    /// has been handled or discarded.
    ///
    /// # Errors
    /// `Store`.
    pub async fn retry(&self) -> Result<bool, DurableError> {
        self.repair(Repair::Retry).await
    }

    /// Deletes the message, without undoing the sender's changes. Returns `false` if it has been handled or discarded.
    ///
    /// After `true`, the message never takes effect, so you can send a substitute. The receiver decides this between two messages.
    /// A node runs four discards at once, and further ones wait.
    ///
    /// If no connected node hosts the receiver, or it cannot start, the message is deleted directly. If an instance beyond a
    /// partition is slow to commit it, that instance exits as if it had been replaced: its uncommitted calls fail, and its
    /// uncommitted casts become [dead letters](Node::dead_letters) on its node. No other durable send is lost.
    ///
    /// # Errors
    /// `DiscardUnconfirmed` if the receiver does not answer, as in a crash loop. Also if it does not run, and either has another
    /// store, or the message was sent before the switch to rows. Otherwise those of [`retry`](Self::retry).
    /// After an error, or if the future is dropped, the message may have been discarded, or its next attempt delayed by 30 s.
    /// If a second discard then returns `false`, check the receiver to learn whether the message was handled.
    pub async fn discard(&self) -> Result<bool, DurableError> {
        self.repair(Repair::Discard).await
    }

    /// Deletes the message without asking its receiver. Use this if [`discard`](Self::discard) keeps failing, because the receiver
    /// hangs, keeps crashing or is gone for good. Returns `false` if the message is gone already.
    ///
    /// After `true`, the message never takes effect, provided that it was sent in the format `Rows` to a receiver with the same store.
    /// Any other message may have taken effect, or may still do so.
    ///
    /// A receiver that is just handling the message may exit, and lose its uncommitted casts and calls.
    ///
    /// # Errors
    /// Those of [`retry`](Self::retry). The message may then have been discarded.
    pub async fn force_discard(&self) -> Result<bool, DurableError> {
        self.repair(Repair::ForceDiscard).await
    }

    async fn repair(&self, repair: Repair) -> Result<bool, DurableError> {
        let Self { node, key, receivers, .. } = self;
        let tables = Tables::of(node);
        let Some(value) = tables.find_row(MESSAGES, key.clone()).await? else { return Ok(false) };
        let mut row = MessageRow::decode(&value).unwrap_or_default();

        let is_done = match (repair, &mut row.failure) {
            (Repair::Retry, None) => true,
            (Repair::Retry, Some(failure)) => {
                failure.retry_at = 0;
                tables.change_rows(&[row.update(key.clone())]).await?
            }
            (Repair::Discard, _) => {
                let message = Delivery { key: key.clone(), row: row.clone() };
                Box::pin(tables.discard_message(&message)).await?
            }
            (Repair::ForceDiscard, _) => tables.change_rows(&[take(MESSAGES, key.clone())]).await?,
        };

        let channel = Channel::of(key);
        let receiver = receivers.iter().find(|receiver| receiver.name == row.actor);
        let to = receiver.map(|receiver| Recipient::of(*receiver, &channel));
        tables.change_queue(|queue, _| queue.on_repaired(to.as_ref(), channel));
        Ok(is_done)
    }

    fn of(node: &Node, stored: &StoredRow, waiting: usize, receivers: &'static [Receiver]) -> Self {
        let channel = Channel::of(&stored.key);
        let row: MessageRow = decode(&stored.value).unwrap_or_default();
        let age = Duration::from_millis(millis(node.platform().wall_clock()).abs_diff(row.sent_at));
        let error = match &row.failure {
            Some(failure) => &failure.error,
            None if row.actor.is_empty() => "the stored message is damaged: discard it",
            None if age >= REF_TIMEOUT_DEFAULT => {
                "the receiver is unavailable or busy: check that a node hosts it, and that it can start"
            }
            None => "",
        };

        Self {
            id: format!("{:016x}", xxh3_64(&stored.key)),
            from: actor_text(&channel.sender()),
            to: actor_text(&channel.receiver()),
            method: row.message.method,
            error: error.to_owned(),
            waiting,
            age,
            attempts: row.failure.map_or(0, |failure| failure.attempts),
            node: node.clone(),
            key: stored.key.clone(),
            receivers,
        }
    }
}

/// Adds a method to `Node` that lists failing durable sends. It is in the prelude.
pub trait Outboxes {
    /// Returns up to `count` failing messages that the keyed actors of the kind `name` have sent, or else the singleton with that
    /// name. `A` is the type of the senders.
    ///
    /// A message is listed once an attempt has failed, or it has waited for 10 s. [`Tables::waiting_messages`] lists those of all
    /// senders, at the same cost.
    ///
    /// # Errors
    /// Those of [`Tables::waiting_messages`].
    fn undelivered<A: Durable>(
        &self,
        name: &str,
        count: usize,
    ) -> impl Future<Output = Result<Vec<Undelivered>, DurableError>> + Send;
}

impl Outboxes for Node {
    async fn undelivered<A: Durable>(
        &self,
        name: &str,
        count: usize,
    ) -> Result<Vec<Undelivered>, DurableError> {
        let is_wanted = |message: &Undelivered| {
            let rest = message.from.strip_prefix(name);
            !message.error.is_empty()
                && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        Tables::of(self).list_messages(count, &is_wanted, A::RECEIVERS).await
    }
}

impl Tables {
    /// Returns up to `count` durable sends that pass the filter, failing or not, in the order of their receivers.
    ///
    /// Only the first message between each sender and receiver is considered. This starts no actor, and reads the store once for
    /// at most 512 messages.
    ///
    /// # Errors
    /// `Store`, or `Failed` if the store has the [format](Self::durable_format) `Embedded`.
    #[doc(alias("inbox", "backlog"))]
    pub async fn waiting_messages(
        &self,
        count: usize,
        filter: impl Fn(&Undelivered) -> bool + Send + Sync,
    ) -> Result<Vec<Undelivered>, DurableError> {
        self.list_messages(count, &filter, &[]).await
    }

    async fn list_messages(
        &self,
        count: usize,
        filter: &(dyn Fn(&Undelivered) -> bool + Sync),
        receivers: &'static [Receiver],
    ) -> Result<Vec<Undelivered>, DurableError> {
        if !self.check_for_rows().await? {
            return Ok(Vec::new());
        }

        let mut found = Vec::new();
        let mut rest = beginning_with(Vec::new());
        while found.len() < count && rest.from < rest.to {
            let page = self.read_rows(MESSAGES, std::slice::from_ref(&rest), PAGE_LEN).await?;
            let first_of = |rows: &[StoredRow]| {
                Some(Undelivered::of(self.node(), rows.first()?, rows.len(), receivers))
            };
            let mut messages: Vec<_> = by_channel(&page.rows).filter_map(first_of).collect();

            if page.has_more
                && let Some((message, row)) = messages.last_mut().zip(page.rows.last())
            {
                let channel = Channel::of(&row.key).range();
                rest.from.clone_from(&channel.to);
                let size = self.measure_rows(MESSAGES, channel).await?;
                message.waiting =
                    message.waiting.max(usize::try_from(size.len).unwrap_or(usize::MAX));
            } else {
                rest.from.clone_from(&rest.to);
            }
            found.extend(messages.into_iter().filter(filter));
        }

        found.truncate(count);
        Ok(found)
    }
}
