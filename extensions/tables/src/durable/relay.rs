//! Carries messages to a receiver that has another store, and so cannot read their rows. Each is a line of its own, for which
//! the receiver keeps a [mark](super::marks) until the row is deleted. Any number of nodes may do this at once.
//!
//! Invariant: the stamp of a copy derives from a stored floor that was read before the row, and that of a release from one that was
//! read after the row's deletion. Floors only rise, so the release covers every copy.

use starlings_runtime::NodeInstance;
use starlings_runtime::internal::services::NodeForServices;

use super::DurableError;
use super::inbox::Delivery;
use super::ledger::Address;
use super::receiver::report_undelivered;
use super::route::Route;
use super::stored::{
    ALONE, Channel, MARKS, MESSAGES, Origin, by_channel, clock_name, delete, millis, put,
};
use super::waking::Recipient;
use super::wire::{Request, Response};
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::store::{RowPage, StateKey};

/// Most messages of one round, and so the most marks that a crash leaves behind.
const ROUND_LEN_MAX: usize = 64;

/// How far a stamp is above the floor, which senders with outboxes raise by their clocks meanwhile.
const MARGIN: u64 = 1 << 16;

#[derive(Clone)]
pub(super) struct Relay {
    pub(super) tables: Tables,
    pub(super) route: Route,
    pub(super) to: Address,
}

impl Relay {
    /// Delivers the due messages of sorted channels, and returns those that need another pass. A sweep finds what is left after an error.
    pub(super) async fn run(&self, mut channels: &[Channel]) -> Result<Vec<Channel>, DurableError> {
        let mut unfinished = Vec::new();
        while let Some(first) = self.read(channels, 1).await?.rows.pop() {
            let floor = self.stored_floor().await?;
            let found = self.ask(&Request::Find { key: first.key.clone() }).await;
            let Ok(Response::Missing { host }) = found else { break };

            // Only a row that still exists proves that the receiver has another store.
            if self.is_gone(&first.key).await? {
                break;
            }
            self.tables.note_relay_to(&self.to.state_key()).await?;
            let page = self.read(channels, ROUND_LEN_MAX).await?;
            let mut applied = Vec::new();
            for rows in by_channel(&page.rows) {
                for delivery in rows.iter().map_while(|row| Delivery::if_due(row, self.now()).ok())
                {
                    if !self.deliver(&delivery, host.clone(), floor.saturating_add(MARGIN)).await {
                        break;
                    }
                    applied.push(delivery);
                }
            }
            self.finish(&applied).await?;

            let Some(last) = page.rows.last() else { break };
            let channel = Channel::of(&last.key);
            channels = channels.split_at(channels.partition_point(|other| *other <= channel)).1;
            if page.has_more && applied.last().is_some_and(|delivery| delivery.key == last.key) {
                unfinished.push(channel);
            }
        }
        Ok(unfinished)
    }

    /// Lets a receiver whose store lacks the row mark the message without handling it. Returns `false` if it is too late.
    pub(super) async fn discard(
        &self,
        message: &Delivery,
        host: NodeInstance,
    ) -> Result<bool, DurableError> {
        let stamp = self.stored_floor().await?.saturating_add(MARGIN);
        if self.is_gone(&message.key).await? {
            return Ok(false);
        }

        let Origin { line, number } = message.row.place(&message.key);
        let response = self.ask(&Request::Skip { host, line, stamp, number }).await?;
        if matches!(response, Response::Done | Response::Applied { .. }) {
            // The mark has decided. After an error, the next round deletes the row.
            let _ = self.finish(std::slice::from_ref(message)).await;
            Ok(response == Response::Done)
        } else if self.is_gone(&message.key).await? {
            Ok(false)
        } else {
            Err(DurableError::Failed("the receiver is busy, or has moved".to_owned()))
        }
    }

    async fn is_gone(&self, key: &[u8]) -> Result<bool, TableError> {
        Ok(self.tables.find_row(MESSAGES, key.to_vec()).await?.is_none())
    }

    /// Returns whether the message is applied.
    async fn deliver(
        &self,
        Delivery { key, row }: &Delivery,
        host: NodeInstance,
        stamp: u64,
    ) -> bool {
        let Origin { line, number } = row.place(key);
        let message = row.message.clone();
        let request = Request::Relay { host, line, stamp, number, message };

        let outcome = self.ask(&request).await;
        if let Err(DurableError::Failed(why)) = &outcome {
            report_undelivered(
                self.tables.node(),
                &row.actor,
                &self.to.state_key(),
                why,
                row.failure.is_none(),
            );
            let mut row = row.clone();
            let pause = row.on_failed(why, self.now());
            let _ = self.tables.change_rows(&[row.update(key.clone())]).await;
            if let Route::Direct(receiver) = self.route {
                let to = Recipient::at(receiver, self.to.clone());
                self.tables.pause_channel(&to, key.clone(), pause);
            }
        }
        matches!(outcome, Ok(Response::Applied { through }) if through >= number)
    }

    /// Deletes the rows, and then the marks. That of a converted line stays, since the line may have further messages.
    async fn finish(&self, applied: &[Delivery]) -> Result<(), DurableError> {
        if applied.is_empty() {
            return Ok(());
        }
        let changes: Vec<_> =
            applied.iter().map(|delivery| delete(MESSAGES, delivery.key.clone())).collect();
        self.tables.change_rows(&changes).await?;

        let stamp = self.floor().await?.saturating_add(MARGIN);
        let mut releases = Vec::new();
        for Delivery { key, row } in applied {
            if let Origin { line, number: ALONE } = row.place(key) {
                let this = self.clone();
                releases.push(
                    self.tables
                        .node()
                        .run(async move { this.ask(&Request::Release { line, stamp }).await }),
                );
            }
        }
        for release in releases {
            let _ = release.await;
        }
        Ok(())
    }

    async fn stored_floor(&self) -> Result<u64, DurableError> {
        let floor = self.floor().await?;
        // A receiver with a ledger may not have stored its floor yet.
        self.ask(&Request::Release { line: 0, stamp: floor }).await?;
        Ok(floor)
    }

    async fn floor(&self) -> Result<u64, DurableError> {
        let empty = Request::Deliver { line: 0, stamp: 0, first: 1, messages: Vec::new() };
        if let Response::Stale { floor } = self.ask(&empty).await? {
            Ok(floor)
        } else {
            Err(DurableError::Full)
        }
    }

    async fn read(&self, channels: &[Channel], count: usize) -> Result<RowPage, DurableError> {
        if channels.is_empty() {
            return Ok(RowPage::default());
        }
        let ranges: Vec<_> = channels.iter().map(Channel::range).collect();
        Ok(self.tables.read_rows(MESSAGES, &ranges, count).await?)
    }

    async fn ask(&self, request: &Request) -> Result<Response, DurableError> {
        let response = self.route.ask(self.tables.node(), &self.to, request).await?;
        if let Response::Refused(why) = response {
            Err(DurableError::Failed(why))
        } else {
            Ok(response)
        }
    }

    fn now(&self) -> u64 {
        millis(self.tables.node().platform().wall_clock())
    }
}

impl Tables {
    /// Whether messages for this kind or singleton have gone to another store, so that one may be applied although its row exists.
    pub(super) async fn has_relayed_to(&self, receiver: &StateKey) -> Result<bool, TableError> {
        Ok(self.find_row(MARKS, relayed_key(receiver)).await?.is_some())
    }

    /// Must precede the read of the rows that are relayed.
    async fn note_relay_to(&self, receiver: &StateKey) -> Result<(), TableError> {
        if !self.has_relayed_to(receiver).await? {
            self.change_rows(&[put(MARKS, relayed_key(receiver), &())]).await?;
        }
        Ok(())
    }
}

/// Frozen: stores have it.
fn relayed_key(receiver: &StateKey) -> Vec<u8> {
    bytes_of(&("relayed", clock_name(receiver)))
}
