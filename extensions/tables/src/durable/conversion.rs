//! Turns the [ledgers](super::ledger) of the format `Embedded` into rows, without decoding any state.
//!
//! Invariant: each commit of the record's owner removes from the ledger exactly what it adds as rows. An instance converts its whole
//! ledger before its first message, so its marks precede its reads, and its old messages precede its new ones.
//!
//! Each host converts the idle records of its keys, and each node with durable actors the outboxes of all other records. Both repeat
//! that until a pass finds nothing, which a row then records. So another node, or the next start, finishes after a kill.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::hosting::HoldsKey;
use starlings_runtime::internal::services::{NodeForServices, Problem};
use starlings_runtime::report_error;
use tokio::time::sleep;

use super::expiry::StoreClock;
use super::ledger::Ledger;
use super::record::{join, split};
use super::stored::{
    Channel, MARKS, META, MessageRow, Origin, RequestRow, beginning_with, change_bytes, millis,
    put, take_actor,
};
use super::sweep::SWEEP_INTERVAL;
use super::wire::encode;
use crate::database::{PAGE_MAX, Purpose};
use crate::error::TableError;
use crate::proto::keys::{Span, bytes_of};
use crate::proto::row::Row;
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::state::in_database::InDatabase;
use crate::state::in_tables::{InTables, row_key};
use crate::state::record::Record;
use crate::store::{DatabaseError, DurableFormat, RowChange, StateKey, StateRange, StoredState};
use crate::table::catalog::STATES;
use crate::transaction::{Encoded, Tx};

/// A commit takes no further rows once it has this many bytes of them.
const STEP_BYTES: usize = 1 << 20;

/// With a kind, the key of the row which says that none of its records has a ledger.
const CONVERTED: &str = "converted";

/// Takes the place of the kind in the row which says that no record has an outbox. No kind contains a slash.
const OUTBOXES: &str = "/outboxes";

/// A record that has a ledger.
pub(super) struct OldRecord {
    pub(super) state: Option<Encoded>,
    pub(super) ledger: Ledger,
}

impl OldRecord {
    /// Returns `None` if there is nothing to convert.
    pub(super) fn decode(bytes: &[u8], form: u64) -> Result<Option<Self>, String> {
        let parts = split(bytes, form);
        let ledger = Ledger::decode(parts.ledger)?;
        let state = || parts.state.map(|(bytes, form)| (bytes.to_vec(), form));
        Ok((!ledger.is_empty()).then(|| Self { state: state(), ledger }))
    }

    /// Converts a record that the caller owns. Without the `retention` of the actor's type, the request IDs stay in the ledger.
    pub(super) async fn convert(
        mut self,
        tables: &Tables,
        actor: &StateKey,
        record: &dyn Record,
        retention: Option<Duration>,
    ) -> Result<(), TableError> {
        let expires_at = match retention {
            Some(retention) => {
                Some(StoreClock::of(tables, actor).await?.deadline(tables, retention))
            }
            None => None,
        };
        self.ledger.floor = 0;

        loop {
            let mut rows = Vec::new();
            let mut bytes = 0;
            let now = millis(tables.node().platform().wall_clock());
            while bytes < STEP_BYTES
                && let Some(next) = self.ledger.take_entry(actor, now, expires_at)
            {
                bytes += next.iter().map(change_bytes).sum::<usize>();
                rows.extend(next);
            }

            let rest = if self.ledger.is_empty() { Vec::new() } else { encode(&self.ledger) };
            let value = join(self.state.as_ref(), &rest);
            let mut body = |tx: &mut Tx<'_>| {
                match &value {
                    Some(value) => record.set_state(tx, Some(value)),
                    None => record.clear_state(tx),
                }
                tx.change_rows(&rows)
            };
            record.commit(&mut body).await?;
            if bytes < STEP_BYTES {
                return Ok(());
            }
        }
    }
}

impl Ledger {
    /// Removes one message, mark or answer, and returns its rows.
    fn take_entry(
        &mut self,
        actor: &StateKey,
        now: u64,
        expires_at: Option<u64>,
    ) -> Option<Vec<RowChange>> {
        while let Some((id, mut line)) = self.lines.pop_first() {
            let Some(message) = line.messages.pop_front() else { continue };
            let origin = Some(Origin { line: id, number: line.first });
            let row = MessageRow {
                actor: line.to.actor.clone(),
                message,
                sent_at: line.stamp.min(now),
                origin,
                ..MessageRow::default()
            };
            let change = row.append_to(Channel::new(actor, &line.to.state_key()));
            line.first += 1;
            self.lines.insert(id, line);
            return Some(vec![change]);
        }
        if let Some((line, number)) = self.marks.pop_first() {
            return Some(vec![put(MARKS, bytes_of(&line), &number)]);
        }

        let expires_at = expires_at?;
        let answer = self.answers.pop_front()?;
        let row = RequestRow { digest: answer.digest, reply: answer.reply };
        Some(row.insert(actor, &answer.request_id, expires_at).into())
    }
}

impl Tables {
    /// Switches a store of the format `Embedded`, and converts its outboxes, even those whose senders no node can start.
    pub(super) async fn drive_switch(&self) {
        let mut was_logged = false;
        let mut report = |error: TableError| {
            // An outage is reported elsewhere, and ends by itself.
            if matches!(error, TableError::Database(_)) {
                let problem = Problem::error("StoreUnusable", "durable actors", &error);
                report_error!(self.node(), problem, is_logged: !was_logged,
                    "the store of durable actors cannot be converted to rows; this is retried",
                    node = %self.node().name(), %error);
                was_logged = true;
            }
        };

        while !self.has_rows() {
            // A new store stays as it is until an actor starts.
            if matches!(self.durable_format().await, Ok(DurableFormat::Embedded))
                && let Err(error) = self.switch_to_rows().await
            {
                report(error);
            }
            if !self.has_rows() {
                sleep(SWEEP_INTERVAL).await;
            }
        }

        loop {
            // A conversion replaces a running instance, so the hosts get the time to notice the switch and to finish their commits.
            sleep(2 * SWEEP_INTERVAL).await;
            match self.convert_outboxes().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => report(error),
            }
        }
    }

    /// Converts the records of a host's keys once the store is switched, until the whole kind has no ledger.
    pub(super) async fn drive_conversion(&self, kind: &str, holds: &HoldsKey, retention: Duration) {
        while !self.has_rows() {
            sleep(SWEEP_INTERVAL).await;
        }

        loop {
            // Running instances finish their commits meanwhile.
            sleep(SWEEP_INTERVAL).await;
            if matches!(self.convert_kind(kind, holds, retention).await, Ok(true)) {
                return;
            }
        }
    }

    /// Returns whether nothing was left to convert.
    async fn convert_kind(
        &self,
        kind: &str,
        holds: &HoldsKey,
        retention: Duration,
    ) -> Result<bool, TableError> {
        let done = bytes_of(&(CONVERTED, kind));
        if self.find_row(META, done.clone()).await?.is_some() {
            return Ok(true);
        }

        let mut range = all_of(kind);
        let mut is_done = true;
        while let Some(keys) = self.next_old_records(&mut range, |_| true).await? {
            is_done &= keys.is_empty();
            for key in keys {
                if holds(&key.key) {
                    self.convert(&key, Some(retention)).await?;
                }
            }
        }
        Ok(is_done && self.change_rows(&[put(META, done, &())]).await?)
    }

    /// Returns whether no outbox was left to convert.
    async fn convert_outboxes(&self) -> Result<bool, TableError> {
        let done = bytes_of(&(CONVERTED, OUTBOXES));
        if self.find_row(META, done.clone()).await?.is_some() {
            return Ok(true);
        }

        // A database that forbids this cannot have been switched from `Embedded`. Without the row, the next start tries again.
        let Some(kinds) = self.stored_kinds().await? else { return Ok(true) };

        let mut is_done = true;
        for kind in kinds {
            let mut range = all_of(&kind);
            while let Some(keys) =
                self.next_old_records(&mut range, |ledger| !ledger.lines.is_empty()).await?
            {
                is_done &= keys.is_empty();
                for key in keys {
                    self.convert(&key, None).await?;
                }
            }
        }
        Ok(is_done && self.change_rows(&[put(META, done, &())]).await?)
    }

    /// Takes a record over and converts it. It is no error if another owner has converted it, or has taken it to do so.
    pub(super) async fn convert(
        &self,
        key: &StateKey,
        retention: Option<Duration>,
    ) -> Result<(), TableError> {
        let record: Box<dyn Record> = match self.database() {
            Some(database) => Box::new(InDatabase::new(self, database, key.clone())),
            None => {
                Box::new(InTables::without_instance(self.clone(), row_key(&key.kind, &key.key)))
            }
        };

        let conversion = async {
            let mut old = None;
            // The error leaves a record without a ledger with its owner.
            let mut decode = |bytes: &[u8], form| {
                old = OldRecord::decode(bytes, form).map_err(TableError::BadValue)?;
                old.as_ref().map(drop).ok_or(TableError::Replaced)
            };
            let has_value = record.take_over(&mut decode).await?;
            if let Some(old) = old.filter(|_| has_value) {
                old.convert(self, key, &*record, retention).await?;
            }
            record.remove_if_empty().await
        };
        match conversion.await {
            Err(TableError::Replaced) => Ok(()),
            outcome => outcome,
        }
    }

    /// Reads a page of records and advances the range. Returns those with a wanted ledger, or `None` at the end.
    async fn next_old_records(
        &self,
        range: &mut StateRange,
        is_wanted: fn(&Ledger) -> bool,
    ) -> Result<Option<Vec<StateKey>>, TableError> {
        let page = self.read_records(range).await?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        range.from = format!("{last}\0");

        let wanted = page.into_iter().filter(|(_, value)| {
            Ledger::decode(split(&value.bytes, value.form).ledger)
                .is_ok_and(|ledger| !ledger.is_empty() && is_wanted(&ledger))
        });
        Ok(Some(
            wanted
                .map(|(key, _)| StateKey { kind: Arc::clone(&range.kind), key: key.into() })
                .collect(),
        ))
    }

    async fn read_records(
        &self,
        range: &mut StateRange,
    ) -> Result<Vec<(String, StoredState)>, TableError> {
        if let Some(database) = self.database() {
            let range = &*range;
            return database.begin().insist(Purpose::Read, || database.store.states(range)).await;
        }

        let span = Span {
            from: row_key(&range.kind, &range.from),
            ..Span::beginning_with(bytes_of(&*range.kind))
        };
        let entry = |row: &Row| {
            (
                take_actor(&mut row.key()).key.to_string(),
                StoredState { bytes: row.value().to_vec(), form: row.form() },
            )
        };
        loop {
            match self.first_records(&span, range.count).await {
                Err(TableError::TooLarge { .. }) if range.count > 1 => range.count /= 2,
                rows => return Ok(rows?.iter().map(entry).collect()),
            }
        }
    }

    /// Returns `None` if the database forbids listing them.
    async fn stored_kinds(&self) -> Result<Option<Vec<String>>, TableError> {
        if let Some(database) = self.database() {
            return database.try_kinds().await.map_err(DatabaseError::into_read_error);
        }

        let mut kinds = Vec::new();
        let mut span = Span::default();
        while let Some(row) = self.first_records(&span, 1).await?.pop() {
            let kind = take_actor(&mut row.key()).kind.to_string();
            span.from = beginning_with(bytes_of(&kind)).to;
            kinds.push(kind);
        }
        Ok(Some(kinds))
    }

    async fn first_records(&self, span: &Span, count: usize) -> Result<Vec<Row>, TableError> {
        self.transaction(|tx| Ok(tx.rows(&STATES.into(), span.clone(), count))).await
    }
}

fn all_of(kind: &str) -> StateRange {
    StateRange { kind: kind.into(), from: String::new(), to: None, count: PAGE_MAX }
}
