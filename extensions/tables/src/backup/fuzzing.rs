//! Reads and writes backups in memory, for the fuzz targets.

use xxhash_rust::xxh3::xxh3_128;

use super::format::{Decoder, Encoder};
use crate::proto::View;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;

/// Returns the rows of a backup, or `None` if the backup is refused.
///
/// # Panics
/// If the summary has a wrong size or version.
#[must_use]
pub fn read_backup(bytes: &[u8]) -> Option<View> {
    let mut decoder = Decoder::new(bytes).ok()?;
    let (group, index) = (decoder.header().group, decoder.header().index);
    let mut rows = Rows::default();
    while let Some((table, row)) = decoder.next_row().ok()? {
        rows.set(index, table, row.key(), Some(row.clone()));
    }
    let summary = decoder.finish().ok()?.summary;
    assert_eq!((summary.bytes, summary.version), (bytes.len() as u64, index));
    Some(View { rows, index, group })
}

/// Returns a backup of these rows.
#[must_use]
pub fn write_backup(view: &View) -> Vec<u8> {
    Encoder::new(view, vec!["a@h".to_owned()]).collect::<Vec<_>>().concat()
}

/// Appends the checksum with which a backup ends.
#[must_use]
pub fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes, &xxh3_128(bytes).to_le_bytes()].concat()
}
