//! The rows of durable actors, and the stored format. `lua/rows.lua` has the functions.

use redis::{RedisWrite, ToRedisArgs};
use starlings_tables::store::{
    DatabaseError, DurableFormat, RowAction, RowChange, RowPage, RowRange, RowTable, RowsSize,
    StoredRow,
};

use crate::Redis;

/// Changes of rows as arguments of a script: an action, a key and a value for each.
pub(super) struct Changes<'a>(pub(super) &'a [RowChange]);

/// A key without its table, and a value.
type RowReply = (Vec<u8>, Vec<u8>);

impl ToRedisArgs for Changes<'_> {
    fn write_redis_args<W: ?Sized + RedisWrite>(&self, out: &mut W) {
        for change in self.0 {
            let (action, value): (_, &[u8]) = match &change.action {
                RowAction::Put(value) => ("put", value),
                RowAction::Append(value) => ("append", value),
                RowAction::Update(value) => ("update", value),
                RowAction::Delete => ("delete", &[]),
                RowAction::Take => ("take", &[]),
            };
            out.write_arg(action.as_bytes());
            out.write_arg(&stored_key(change.table, &change.key));
            out.write_arg(value);
        }
    }
}

pub(super) async fn format(redis: &Redis) -> Result<DurableFormat, DatabaseError> {
    let name: String = redis.on_states("format", None::<u8>).await?;
    Ok(match &*name {
        "undecided" => DurableFormat::Undecided,
        "rows" => DurableFormat::Rows,
        _ => DurableFormat::Embedded,
    })
}

pub(super) async fn raise_format(
    redis: &Redis,
    format: DurableFormat,
) -> Result<(), DatabaseError> {
    let name = match format {
        DurableFormat::Undecided => return Ok(()),
        DurableFormat::Embedded => "embedded",
        DurableFormat::Rows => "rows",
        later => {
            let why = format!("the format {later:?} needs a later `starlings-redis`");
            return Err(DatabaseError::Misconfigured(why));
        }
    };
    redis.on_states("raise format", name).await
}

pub(super) async fn read(
    redis: &Redis,
    table: RowTable,
    ranges: &[RowRange],
    count: usize,
) -> Result<RowPage, DatabaseError> {
    let bounds = ranges.iter().flat_map(|range| [&range.from, &range.to]);
    let bounds: Vec<_> = bounds.map(|key| stored_key(table, key)).collect();
    let (rows, has_more): (Vec<RowReply>, bool) =
        redis.on_states("read rows", (count, bounds)).await?;
    let rows = rows.into_iter().map(|(key, value)| StoredRow { key, value: value.into() });
    Ok(RowPage { rows: rows.collect(), has_more })
}

pub(super) async fn measure(
    redis: &Redis,
    table: RowTable,
    range: &RowRange,
) -> Result<RowsSize, DatabaseError> {
    let to = stored_key(table, &range.to);
    let mut next = Some(stored_key(table, &range.from));
    let mut size = RowsSize::default();
    while let Some(from) = next {
        let (len, bytes, rest): (u64, u64, _) =
            redis.on_states("measure rows", (from, &to)).await?;
        size.len += len;
        size.bytes += bytes;
        next = rest;
    }
    Ok(size)
}

fn stored_key(table: RowTable, key: &[u8]) -> Vec<u8> {
    [&[table.0], key].concat()
}
