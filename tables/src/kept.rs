//! The record of the keys that `Kind::keep` keeps running, from which they are started after a restart of all nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::service::{Form, KeptChange, KeptMark, KeptStore, OnKeptChanged};
use starlings_runtime::{AnyPid, BoxFuture, Node};

use crate::catalog::KEPT;
use crate::error::TableError;
use crate::proto::keys::{bytes_of, key_of};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;
use crate::proto::wire::Group;
use crate::proto::{NoQuorumCause, View};
use crate::service::Tables;

/// The hosts of keyed actors on this node, by kind.
#[derive(Default)]
pub(crate) struct KeptSubscribers(Mutex<BTreeMap<String, OnKeptChanged>>);

/// Implements the interface, so that it is no part of the API of [`Tables`].
pub(crate) struct KeptKeys(pub(crate) Tables);

impl KeptSubscribers {
    /// Reports how the replica's new rows differ from those before.
    pub(crate) fn on_view(&self, node: &Node, before: Option<&View>, view: &View) {
        let none = Rows::default();
        match before {
            Some(before) if before.group == view.group => {
                self.report(node, &before.rows, &view.rows);
            }
            // The versions of two groups do not compare.
            _ => {
                if let Some(before) = before {
                    self.report(node, &before.rows, &none);
                }
                self.report(node, &none, &view.rows);
            }
        }
    }

    fn report(&self, node: &Node, before: &Rows, after: &Rows) {
        let mut by_kind = BTreeMap::<String, Vec<String>>::new();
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
        let shared = self.0.shared();
        shared.kept.0.lock().insert(kind.to_owned(), on_changed);
        if let Some(view) = shared.view.load_full() {
            shared.kept.on_view(self.0.node(), None, &view);
        }
    }

    fn kept_at(&self, kind: &str, key: &str) -> Option<u64> {
        let view = self.0.shared().view.load();
        Some(time_of(view.as_ref()?.rows.get(KEPT, &bytes_of(&(kind, key)))?.value()))
    }

    fn mark(&self) -> Option<Vec<u8>> {
        let view = self.0.shared().view.load_full()?;
        postcard::to_allocvec(&(view.group, view.index)).ok()
    }

    fn compare(&self, mark: &[u8]) -> KeptMark {
        match (postcard::from_bytes::<(Group, u64)>(mark), self.0.shared().view.load_full()) {
            (Ok((group, version)), Some(view)) if group == view.group => {
                if version <= view.index {
                    KeptMark::Reached
                } else {
                    KeptMark::Ahead
                }
            }
            _ => KeptMark::Unrelated,
        }
    }

    fn awaits_rows(&self) -> bool {
        matches!(self.0.view(), Err(TableError::NoQuorum(cause)) if cause != NoQuorumCause::NoCopy)
    }

    fn is_replicated_on(&self, nodes: &[AnyPid]) -> bool {
        let members = self.0.voters().members;
        let is_member =
            |pid: &AnyPid| members.iter().any(|it| it.node.as_ref() == Some(pid.node()));
        !self.0.is_guest()
            && nodes.iter().all(|pid| pid.node() == self.0.node().name() || is_member(pid))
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
                for (key, change) in &changes {
                    let key = bytes_of(&(kind.as_str(), &**key));
                    if tx
                        .row(&table, key.clone())
                        .is_none_or(|row| time_of(row.value()) <= change.at)
                    {
                        let value = (change.at.to_le_bytes().to_vec(), Form::default());
                        tx.write(&table, key, change.is_kept.then_some(value));
                    }
                }
                Ok(())
            });
            written.await.is_ok()
        })
    }
}

/// The time of the `keep` in the value of a row.
fn time_of(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl fmt::Debug for KeptSubscribers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.lock().keys()).finish()
    }
}
