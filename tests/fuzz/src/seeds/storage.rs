//! Seeds for the files of the tables: the write-ahead logs, and backups.

use starlings_tables::fuzzing::{
    Config, Entry, Group, Identity, Row, Rows, View, read_backup, with_checksum, write_backup,
};

use super::encoded;
use crate::joined;
use crate::targets::wal::{CHECKPOINT, DAMAGE, PAYLOAD, RESTART, SAVE, outcome};

const GROUP: Group = Group { family: 1, began: 2, salt: 3 };

/// The size of the checksum that the target appends to a backup.
const CHECKSUM_BYTES: usize = 16;

/// Scripts that use both logs, restart, damage a record and a mark, and append a record with every kind of entry.
pub fn wal() -> Vec<Vec<u8>> {
    let save = |replaced, crash, bytes| [vec![SAVE, replaced, crash], vec![7; bytes]].concat();
    let (first, long) = (save(0, 0, 1), save(0, 100, 256));
    let damage = |offset: u16| [&[DAMAGE][..], &offset.to_le_bytes(), &[1]].concat();
    let identity = Identity { id: 1, group: GROUP, term: 2, vote: Some(1), saves: 9 };
    let config = Config { voters: vec![1, 2], new_voters: vec![1], learners: vec![3] };
    let entries = vec![Entry::Term(2), Entry::Config(config), Entry::Ops(vec!["op".into()])];
    let record = [vec![PAYLOAD], encoded(&(identity, 1_u64, entries))].concat();
    let both_logs = [first.clone(), long.clone(), long.clone()];
    let after_both_logs = |steps: &[Vec<u8>]| joined(&[&both_logs, steps].concat());
    vec![
        after_both_logs(&[vec![CHECKPOINT], long.clone(), long, save(3, 255, 1)]),
        after_both_logs(&[vec![RESTART], save(2, 20, 10), save(1, 20, 0)]),
        after_both_logs(&[damage(4096 + 20)]),
        after_both_logs(&[damage(1024)]),
        joined(&[first, record]),
    ]
}

/// An empty backup, one with rows and saved states, and the one that pins format 1.
pub fn backups() -> Vec<Vec<u8>> {
    let mut rows = Rows::default();
    for (version, table, key) in
        [(1, "stock", "rice"), (2, "stock", "tea"), (3, "starlings.states", "")]
    {
        let row = Row::new(version, key.as_bytes(), (1, b"\x07"), None);
        rows.set(version, table, key.as_bytes(), row);
    }
    let backup = |rows| write_backup(&View { rows, index: 3, group: GROUP });
    let pinned = include_bytes!("../../../../extensions/tables/src/backup/tests/format-1.backup");
    let backups = [backup(Rows::default()), backup(rows), pinned.to_vec()];
    backups.map(|bytes| bytes[..bytes.len() - CHECKSUM_BYTES].to_vec()).into()
}

/// Checks that each script has its intended outcome, and that the backups are accepted.
pub(super) fn check() {
    let lengths: Vec<_> = wal().iter().map(|script| Some(outcome(script)?.entries.len())).collect();
    assert_eq!(lengths, [Some(7), Some(3), None, None, Some(4)]);
    for backup in backups() {
        assert!(read_backup(&with_checksum(&backup)).is_some(), "{backup:?}");
    }
}
