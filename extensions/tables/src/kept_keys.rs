//! The record of the keys that `Kind::keep` keeps running, from which they are started after a restart of all nodes.

#![expect(clippy::disallowed_types, reason = "`KeptStore` has std's maps")]

pub(crate) mod in_database;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::durable::{
    KeptChange, KeptMark, KeptRecords, KeptStore, OnKeptChanged,
};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{Form, NodeForServices};
use starlings_runtime::{AnyPid, BoxFuture, Node};

use crate::error::TableError;
use crate::proto::keys::{Span, after, bytes_of, key_of};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;
use crate::proto::{NoQuorumCause, State, View};
use crate::replica::effects::ViewListener;
use crate::replica::log_position::LogPosition;
use crate::service::Tables;
use crate::table::catalog::KEPT;
use crate::table::fetch::{Direction, Wanted};
use crate::transaction::Encoded;

/// The page size of a fetch. With the longest keys, a page is half the maximum response size.
const PAGE_MAX: usize = 4096;

/// The hosts of keyed actors on this node, by kind.
#[derive(Default)]
pub(crate) struct KeptSubscribers(Mutex<OrdMap<String, OnKeptChanged>>);

/// Implements the interface, so that it is no part of the API of [`Tables`].
pub(crate) struct KeptKeys(pub(crate) Tables);

impl KeptKeys {
    pub(crate) fn has_rows(&self) -> bool {
        self.replica_position().is_some()
    }

    /// Reads all records of a kind. With a replica, this needs no quorum, and may miss the latest changes.
    pub(crate) async fn read_all(&self, kind: &str) -> Option<KeptRecords> {
        let mut span = Span::beginning_with(bytes_of(kind));
        let mut oldest = None;
        let mut by_key = BTreeMap::new();
        loop {
            let mut wanted = Wanted::default();
            wanted.add_range(KEPT, span.clone(), Direction::Ascending, PAGE_MAX);
            let view = self.0.source(&wanted).await.ok()?.view;
            let oldest = *oldest.get_or_insert_with(|| LogPosition::of(&view));
            let page = Direction::Ascending.read(&view.rows, KEPT, &mut span.clone(), PAGE_MAX);
            for row in &page {
                let (_, key) = key_of::<(String, String)>(row.key())?;
                by_key.insert(key, decode(row.value()));
            }
            match page.get(PAGE_MAX - 1) {
                Some(last) => span.from = after(last.key().to_vec()),
                None => return Some(KeptRecords { mark: oldest.encode()?, by_key }),
            }
        }
    }

    fn replica_position(&self) -> Option<LogPosition> {
        self.0.shared().view.load().as_deref().map(LogPosition::of)
    }

    /// The position of the replica, or else the latest one that this node has heard of.
    fn position(&self) -> Option<LogPosition> {
        self.replica_position().or_else(|| {
            let guest = self.0.driver().read(State::guest_status)?;
            Some(LogPosition { group: guest.group, index: guest.index })
        })
    }
}

impl ViewListener for KeptSubscribers {
    /// Reports how the replica's new rows differ from those before.
    fn on_view(&self, node: &Node, before: Option<&View>, view: &View) {
        match before {
            Some(before) if before.group == view.group => {
                self.report(node, &before.rows, &view.rows);
            }
            // The versions of two groups do not compare.
            _ => {
                let none = Rows::default();
                if let Some(before) = before {
                    self.report(node, &before.rows, &none);
                }
                self.report(node, &none, &view.rows);
            }
        }
    }
}

impl KeptSubscribers {
    fn report(&self, node: &Node, before: &Rows, after: &Rows) {
        if self.0.lock().is_empty() {
            return;
        }
        let mut by_kind = OrdMap::<String, Vec<String>>::new();
        after.changes_in(KEPT, before, |row: &Row, _| {
            if let Some((kind, key)) = key_of::<(String, String)>(row.key()) {
                by_kind.entry(kind).or_default().push(key);
            }
        });
        for (kind, keys) in by_kind {
            if let Some(on_changed) = self.0.lock().get(&kind) {
                on_changed(node, keys);
            }
        }
    }
}

impl KeptStore for KeptKeys {
    fn subscribe(&self, kind: &str, on_changed: OnKeptChanged) {
        let node = self.0.node();
        let Some(subscribers) = node.find_extension::<KeptSubscribers>() else { return };
        subscribers.0.lock().insert(kind.to_owned(), on_changed);
        if let Some(view) = self.0.shared().view.load_full() {
            subscribers.on_view(node, None, &view);
        }
    }

    fn record(&self, kind: &str, key: &str) -> Option<KeptChange> {
        let view = self.0.shared().view.load();
        view.as_ref()?.rows.get(KEPT, &bytes_of(&(kind, key))).map(|row| decode(row.value()))
    }

    fn mark(&self) -> Option<Vec<u8>> {
        self.position()?.encode()
    }

    fn compare(&self, mark: &[u8], fetched: Option<&[u8]>) -> KeptMark {
        let group = self.position().map(|it| it.group);
        let Some(mark) = LogPosition::decode(mark).filter(|it| Some(it.group) == group) else {
            return KeptMark::Unrelated;
        };
        let known = self.replica_position().or_else(|| LogPosition::decode(fetched?));
        if known.is_some_and(|known| known.group == mark.group && mark.index <= known.index) {
            KeptMark::Reached
        } else {
            KeptMark::Ahead
        }
    }

    fn awaits_rows(&self) -> bool {
        matches!(self.0.view(), Err(TableError::NoQuorum(cause)) if cause != NoQuorumCause::NoCopy)
    }

    fn lacks_replica(&self) -> bool {
        self.0.is_guest()
    }

    fn fetch(&self, kind: &str) -> BoxFuture<'static, Option<KeptRecords>> {
        let tables = self.0.clone();
        let kind = kind.to_owned();
        Box::pin(async move {
            tables.catch_up().await.ok()?;
            Self(tables).read_all(&kind).await
        })
    }

    fn is_shared_with(&self, hosts: &[AnyPid]) -> bool {
        self.0.driver().read(|state| hosts.iter().all(|it| state.shares_tables_with(it.instance())))
    }

    fn is_writable(&self) -> bool {
        self.0.voters().leader.is_some()
    }

    fn write(
        &self,
        kind: &str,
        changes: BTreeMap<Arc<str>, KeptChange>,
    ) -> BoxFuture<'static, bool> {
        let tables = self.0.clone();
        let kind = kind.to_owned();
        Box::pin(async move {
            let table = KEPT.into();
            let written = tables.transaction(|tx| {
                for (key, &change) in &changes {
                    let key = bytes_of(&(kind.as_str(), &**key));
                    let recorded = tx.row(&table, key.clone()).map(|row| decode(row.value()));
                    let record = change.apply_to(recorded, tables.node());
                    tx.write(&table, key, record.map(encode));
                }
                Ok(())
            });
            written.await.is_ok()
        })
    }
}

/// The value of a row is the time of the change as 8 bytes. A release has one more byte.
pub(crate) fn encode(change: KeptChange) -> Encoded {
    let mut value = change.at.to_le_bytes().to_vec();
    if !change.is_kept {
        value.push(0);
    }
    (value, Form::default())
}

pub(crate) fn decode(value: &[u8]) -> KeptChange {
    let (time, rest) = value.split_first_chunk().unwrap_or((&[0; 8], &[]));
    KeptChange { is_kept: rest.is_empty(), at: u64::from_le_bytes(*time) }
}

impl fmt::Debug for KeptSubscribers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.lock().keys()).finish()
    }
}
