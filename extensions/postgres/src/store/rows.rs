//! The rows of durable actors, and the stored format. `migrations/6.sql` has the functions.

use bytes::Bytes;
use starlings_tables::store::{
    DatabaseError, DurableFormat, RowAction, RowChange, RowPage, RowRange, RowTable, RowsSize,
    StoredRow,
};
use tokio_postgres::types::{ToSql, Type};

use super::unsigned;
use crate::connection::{DURABLY, get, unexpected};
use crate::parameters::Parameters;
use crate::{Postgres, schema};

/// Changes of rows as the three arrays that `starlings.change_rows` takes.
#[derive(Default)]
pub(super) struct Columns<'a> {
    actions: Vec<&'static str>,
    keys: Vec<Vec<u8>>,
    values: Vec<Option<&'a [u8]>>,
}

impl<'a> Columns<'a> {
    pub(super) fn new(changes: &'a [RowChange]) -> Self {
        let mut columns = Self::default();
        for change in changes {
            let (action, value) = match &change.action {
                RowAction::Put(value) => ("put", Some(&**value)),
                RowAction::Append(value) => ("append", Some(&**value)),
                RowAction::Update(value) => ("update", Some(&**value)),
                RowAction::Delete => ("delete", None),
                RowAction::Take => ("take", None),
            };
            columns.actions.push(action);
            columns.keys.push(stored_key(change.table, &change.key));
            columns.values.push(value);
        }
        columns
    }

    pub(super) fn parameters(&self) -> [(&(dyn ToSql + Sync), Type); 3] {
        [
            (&self.actions, Type::TEXT_ARRAY),
            (&self.keys, Type::BYTEA_ARRAY),
            (&self.values, Type::BYTEA_ARRAY),
        ]
    }
}

pub(super) async fn format(postgres: &Postgres) -> Result<DurableFormat, DatabaseError> {
    // The column is missing before schema 6.
    let text = "select (to_jsonb(meta)->>'durable_format')::smallint as format, starlings.require_primary()
        from starlings.meta";
    let meta = schema::meta_in(postgres.inner.pool.query(text, &[]).await?)?;
    match get::<Option<i16>>(&meta, "format")? {
        Some(0) => Ok(DurableFormat::Undecided),
        Some(1) | None => Ok(DurableFormat::Embedded),
        Some(2) => Ok(DurableFormat::Rows),
        Some(_) => Err(unexpected("`durable_format` must be 0, 1 or 2")),
    }
}

pub(super) async fn raise_format(
    postgres: &Postgres,
    format: DurableFormat,
) -> Result<(), DatabaseError> {
    let number: i16 = match format {
        DurableFormat::Undecided => 0,
        DurableFormat::Embedded => 1,
        DurableFormat::Rows => 2,
        later => {
            let why = format!("the format {later:?} needs a later `starlings-postgres`");
            return Err(DatabaseError::Misconfigured(why));
        }
    };
    let text = format!("select starlings.raise_durable_format($1), {DURABLY}");
    postgres.row(&text, &[(&number, Type::INT2)]).await.map(drop)
}

pub(super) async fn read(
    postgres: &Postgres,
    table: RowTable,
    ranges: &[RowRange],
    count: usize,
) -> Result<RowPage, DatabaseError> {
    let froms: Vec<_> = ranges.iter().map(|range| stored_key(table, &range.from)).collect();
    let tos: Vec<_> = ranges.iter().map(|range| stored_key(table, &range.to)).collect();
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    let text = "select substring(key from 2) as key, value from starlings.read_rows($1, $2, $3)";
    let parameters: &Parameters<'_> =
        &[(&froms, Type::BYTEA_ARRAY), (&tos, Type::BYTEA_ARRAY), (&count, Type::INT4)];

    let mut page = RowPage::default();
    for row in postgres.inner.pool.query(text, parameters).await? {
        if let Some(key) = get(&row, "key")? {
            page.rows.push(StoredRow { key, value: Bytes::copy_from_slice(get(&row, "value")?) });
        } else {
            page.has_more = true;
        }
    }
    Ok(page)
}

pub(super) async fn measure(
    postgres: &Postgres,
    table: RowTable,
    range: &RowRange,
) -> Result<RowsSize, DatabaseError> {
    let (from, to) = (stored_key(table, &range.from), stored_key(table, &range.to));
    let text = "select len, bytes from starlings.measure_rows($1, $2)";
    let row = postgres.row(text, &[(&from, Type::BYTEA), (&to, Type::BYTEA)]).await?;
    Ok(RowsSize { len: unsigned(&row, "len")?, bytes: unsigned(&row, "bytes")? })
}

pub(super) async fn change(
    postgres: &Postgres,
    changes: &[RowChange],
) -> Result<(), DatabaseError> {
    let text = format!("select starlings.change_rows($1, $2, $3), {DURABLY}");
    postgres.row(&text, &Columns::new(changes).parameters()).await.map(drop)
}

fn stored_key(table: RowTable, key: &[u8]) -> Vec<u8> {
    [&[table.0], key].concat()
}
