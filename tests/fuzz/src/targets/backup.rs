//! The bytes of a backup of the tables.

use starlings_tables::fuzzing::{Row, View, read_backup, with_checksum, write_backup};

/// The input gets a correct checksum, because nearly every mutation would otherwise be refused.
pub fn run(bytes: &[u8]) {
    let _ = read_backup(bytes);
    let backup = with_checksum(bytes);
    let Some(view) = read_backup(&backup) else { return };
    let again = read_backup(&write_backup(&view)).expect("a written backup is accepted");
    assert_eq!((again.group, again.index, rows(&again)), (view.group, view.index, rows(&view)));

    let checksum = u64::from_le_bytes(*backup.last_chunk().expect("a checksum"));
    let at = (checksum % backup.len() as u64) as usize;
    assert!(read_backup(&backup[..at]).is_none(), "accepted although truncated to {at} bytes");
    assert!(read_backup(&[&backup[..], &[0]].concat()).is_none(), "accepted although extended");
    let mut changed = backup;
    changed[at] ^= 1 << (checksum >> 61);
    assert!(read_backup(&changed).is_none(), "accepted although byte {at} has changed");
}

fn rows(view: &View) -> Vec<(String, Vec<Row>)> {
    view.rows
        .tables()
        .map(|table| (table.name.to_string(), table.rows.from(&[]).collect()))
        .collect()
}
