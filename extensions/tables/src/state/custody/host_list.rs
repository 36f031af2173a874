//! Reads and replaces the [`HostList`] of an actor type: a row of a reserved table, or a state of a reserved kind.

use starlings_replication::internal::proto::batch::encode;

use super::partitions::HostList;
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::proto::row::Row;
use crate::service::Tables;
use crate::store::{Loaded, StateChange, StateKey, StateWrite, StoredState};
use crate::table::catalog::HOSTS;

/// A list that cannot be read counts as empty, and is replaced.
fn decode(bytes: Option<&[u8]>) -> HostList {
    let list = bytes.and_then(|bytes| postcard::take_from_bytes(bytes).ok());
    list.map(|(list, _later)| list).unwrap_or_default()
}

fn list_in(loaded: &Loaded) -> HostList {
    decode(loaded.state.as_ref().map(|it| it.bytes.as_slice()))
}

fn key_of(id: &str) -> StateKey {
    StateKey { kind: HOSTS.into(), key: id.into() }
}

pub(super) async fn read(tables: &Tables, id: &str) -> Result<HostList, TableError> {
    if let Some(database) = tables.database() {
        let key = key_of(id);
        return Ok(list_in(&database.begin().load(&key).await?));
    }
    let key = bytes_of(id);
    tables.catch_up().await?;
    Ok(decode(tables.view_of_key(HOSTS, &key).await?.rows.get(HOSTS, &key).map(Row::value)))
}

/// Returns `false` if the list is no longer `before`.
pub(super) async fn replace(
    tables: &Tables,
    id: &str,
    before: &HostList,
    after: &HostList,
) -> Result<bool, TableError> {
    let Some(database) = tables.database() else {
        let replacement = tables.transaction(|tx| {
            let row = tx.row(&HOSTS.into(), bytes_of(id));
            let is_unchanged = decode(row.as_ref().map(Row::value)) == *before;
            if is_unchanged {
                tx.write(&HOSTS.into(), bytes_of(id), Some((encode(after), 0)));
            }
            Ok(is_unchanged)
        });
        return replacement.await;
    };
    let key = key_of(id);
    let mut operation = database.begin();
    let seen = operation.load(&key).await?;
    let (owner, loaded) = operation.try_take_over(tables.node(), &key, seen.owner).await?;
    if loaded.owner != Some(owner) || list_in(&loaded) != *before {
        return Ok(false);
    }
    let change = StateChange::Save(StoredState { bytes: encode(after), form: 0 });
    let write =
        StateWrite { key, owner, number: 1, change, attachments: Vec::new(), rows: Vec::new() };
    operation.write(&write).await.map(|()| true)
}
