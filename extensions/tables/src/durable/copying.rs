//! Copies the format and the rows of durable actors from the tables into a database that no actor uses yet.

use bytes::Bytes;

use super::format::format_in;
use super::row_store::table_name;
use super::stored::{Channel, EXPIRIES, MARKS, MESSAGES, META, MessageRow, REQUESTS, change_bytes};
use super::wire::encode;
use crate::error::TableError;
use crate::proto::View;
use crate::proto::keys::{Span, bytes_of};
use crate::proto::rows::Within;
use crate::proto::tree::Item as _;
use crate::store::{DurableFormat, RowAction, RowChange, RowTable, Store};

/// A request takes no further rows once it has this many bytes.
const BATCH_BYTES: usize = 256 << 10;

pub(crate) fn messages_in(view: &View) -> Within {
    rows_in(view, MESSAGES)
}

/// Whether the tables have messages or request IDs.
pub(crate) fn has_work(view: &View) -> bool {
    messages_in(view).chain(rows_in(view, REQUESTS)).next().is_some()
}

/// Gives the database the format of the tables. Returns whether the rows must be copied.
pub(crate) async fn copy_format(view: &View, store: &dyn Store) -> Result<bool, TableError> {
    let format = format_in(view);
    if store.durable_format().await? < format {
        store.raise_durable_format(format).await?;
    }
    Ok(format == DurableFormat::Rows)
}

/// Messages get the position 0, so that they precede all that the database appends. A repeated copy writes the same keys.
pub(crate) async fn copy_rows(view: &View, store: &dyn Store) -> Result<(), TableError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for table in [META, MARKS, MESSAGES, REQUESTS, EXPIRIES] {
        for (index, row) in (0_u32..).zip(rows_in(view, table)) {
            let mut value = Bytes::copy_from_slice(row.value());
            let key = if table == MESSAGES {
                // Another store may know the message by its old key.
                if let Some(mut message) = MessageRow::decode(&value) {
                    message.origin = Some(message.place(row.key()));
                    value = [encode(&message), message.later].concat().into();
                }
                [Channel::of(row.key()).0, bytes_of(&(0_u64, index))].concat()
            } else {
                row.key().to_vec()
            };
            let change = RowChange { table, key, action: RowAction::Put(value) };

            if bytes >= BATCH_BYTES {
                store.change_rows(&std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            bytes += change_bytes(&change);
            batch.push(change);
        }
    }
    Ok(store.change_rows(&batch).await?)
}

fn rows_in(view: &View, table: RowTable) -> Within {
    view.rows.within(table_name(table), Span::default())
}
