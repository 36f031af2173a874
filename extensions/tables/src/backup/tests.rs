use std::fs;

use super::format::{CHUNK_BYTES, Contents, Decoder};
use super::*;
use crate::TablesConfig;
use crate::proto::row::{Owner, Row};
use crate::proto::rows::Rows;
use crate::proto::wire::Group;
use crate::table::catalog::LOCKS;
use crate::testing::{fill, start};

const GROUP: Group = Group { family: 1, began: 2, salt: 3 };

fn encode(rows: Rows) -> Vec<u8> {
    let chunks = Encoder::new(&View { rows, index: 5, group: GROUP }, vec!["a@h".to_owned()]);
    chunks.inspect(|chunk| assert!(chunk.len() <= CHUNK_BYTES)).collect::<Vec<_>>().concat()
}

fn decode(bytes: &[u8]) -> Result<Contents, Fault> {
    Decoder::new(bytes)?.finish()
}

fn small() -> Vec<u8> {
    let mut rows = Rows::default();
    fill(&mut rows, "t", 0..2, 3);
    encode(rows)
}

fn names_in(folder: &Path) -> Vec<String> {
    let names = folder.read_dir().unwrap().map(|it| it.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

#[track_caller]
fn assert_refused(result: Result<BackupSummary, TableError>, kind: &str, cause: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == kind && error.to_string().contains(cause), "{error:?}");
}

#[test]
fn decoding_returns_all_rows_that_have_no_owner() {
    let mut rows = Rows::default();
    fill(&mut rows, "large", 0..2, 3 * CHUNK_BYTES);
    fill(&mut rows, "small", 0..1000, 300);
    let expected = rows.clone();
    let owner = Some(Owner { session: 1, holder: 1 });
    rows.set(1, LOCKS, b"door", Row::new(1, b"door", (0, b"pid"), owner));
    let bytes = encode(rows);
    let mut decoder = Decoder::new(&bytes[..]).unwrap();
    for table in expected.tables() {
        for row in table.rows.from(&[]) {
            assert_eq!(decoder.next_row().unwrap(), Some((&*table.name, row)));
        }
    }
    assert_eq!(decoder.next_row().unwrap(), None);
    let bytes = bytes.len() as u64;
    let summary = BackupSummary { version: 5, tables: 2, rows: 1002, saved_states: 0, bytes };
    assert_eq!(decoder.finish().unwrap().summary, summary);
}

#[test]
fn the_checksum_may_fall_anywhere_around_the_end_of_a_chunk() {
    for value_bytes in CHUNK_BYTES - 100..CHUNK_BYTES - 60 {
        let mut rows = Rows::default();
        fill(&mut rows, "t", 0..1, value_bytes);
        assert_eq!(decode(&encode(rows)).unwrap().summary.rows, 1);
    }
    assert_eq!(decode(&encode(Rows::default())).unwrap().summary.rows, 0);
}

// promise: table.restore: A restore creates a complete tables file with the rows of the backup, or no file. It refuses
// a truncated or damaged backup, and never replaces a tables file. The restored Raft group has no locks, and its
// fencing tokens are higher than those from before the backup.
#[test]
#[ignore = "slow"]
fn every_truncation_and_every_flipped_bit_is_noticed() {
    let bytes = small();
    assert!(matches!(decode(&[]), Err(Fault::Empty)));
    for len in 1..bytes.len() {
        assert!(matches!(decode(&bytes[..len]), Err(Fault::Truncated)), "{len}");
    }
    for bit in 0..8 * bytes.len() {
        let mut altered = bytes.clone();
        altered[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(&altered).is_err(), "{bit}");
    }
    assert!(matches!(decode(&[&bytes[..], &[0]].concat()), Err(Fault::Damaged(_))));
}

#[tokio::test]
async fn verification_names_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let changed = |at: usize, byte| {
        let mut bytes = small();
        bytes[at] = byte;
        bytes
    };
    for (bytes, cause) in [
        (Vec::new(), "is empty"),
        (b"notes".to_vec(), "not a Starlings backup"),
        (small()[..40].to_vec(), "truncated"),
        (changed(16, 3), "has format 3"),
        (changed(23, 255), "too long"),
        (changed(small().len() - 21, 8), "checksum"),
    ] {
        fs::write(&path, bytes).unwrap();
        assert_refused(verify_backup(&path).await, "Backup", cause);
    }
    assert_refused(verify_backup(folder.path()).await, "Backup", "not a regular file");
    assert_refused(verify_backup(folder.path().join("missing")).await, "Backup", "missing");
}

// promise: table.backup: A backup is one snapshot of all tables, with every write that was acknowledged before it
// began. A backup that fails leaves no partial file, and keeps an earlier backup. It never replaces a file that is not
// a backup, or a backup of an unrelated Raft group.
#[tokio::test]
async fn a_backup_replaces_only_a_backup() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let table = tables.open::<u64, u64>("t").await.unwrap();
    for count in 1..=2 {
        table.put(&count, &0).await.unwrap();
        let summary = tables.backup(&path).await.unwrap();
        assert_eq!((summary.tables, summary.rows), (1, count));
        assert_eq!(verify_backup(&path).await.unwrap(), summary);
    }
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o777, 0o600);
    for other in ["", "notes"] {
        fs::write(&path, other).unwrap();
        assert_refused(tables.backup(&path).await, "Backup", "not replaced");
        assert_eq!(fs::read_to_string(&path).unwrap(), other);
    }
    assert_refused(tables.backup(folder.path()).await, "Backup", "not replaced");
    assert_refused(tables.backup(folder.path().join("no/such")).await, "Backup", "such");
    assert_eq!(names_in(folder.path()), ["backup"]);
}

// promise: table.backup
#[tokio::test]
async fn a_failed_backup_leaves_nothing_and_keeps_the_earlier_one() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    fs::write(&path, small()).unwrap();
    let create = async || BackupWriter::create(&Platform::current(), &path).await.unwrap();

    let (mut unwritable, _guard) = create().await;
    unwritable.file = fs::File::open(&path).unwrap();
    assert!(matches!(unwritable.append(&small()), Err(Fault::Io(_))));
    drop(unwritable);
    let (mut incomplete, _guard) = create().await;
    incomplete.append(&small()[..50]).unwrap();
    assert!(matches!(incomplete.finish(), Err(Fault::Truncated)));
    assert_eq!(fs::read(&path).unwrap(), small());

    let (mut overtaken, _guard) = create().await;
    overtaken.append(&small()).unwrap();
    fs::write(&path, "notes").unwrap();
    assert!(matches!(overtaken.finish(), Err(Fault::Occupied)));
    assert_eq!(names_in(folder.path()), ["backup"]);
}

/// Sequence: the future is dropped while a blocking thread has the writer, and the process exits before that thread ends.
#[tokio::test]
async fn a_cancelled_backup_leaves_nothing_even_before_its_thread_ends() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let (mut writer, guard) = BackupWriter::create(&Platform::current(), &path).await.unwrap();
    writer.append(&small()).unwrap();
    drop(guard);
    assert!(names_in(folder.path()).is_empty());
    assert!(writer.finish().is_err() && !path.exists());
}

/// Sequence: a node loses its rows, starts an empty Raft group, and is backed up to the usual path.
// promise: table.backup
#[tokio::test]
async fn a_backup_of_another_family_is_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let tables = start("a@h", TablesConfig::voters(["a@h"]).in_memory()).await;
    let mut later_format = small();
    later_format[16] = 3;
    for (earlier, cause) in [(small(), "use a new path"), (later_format, "has format 3")] {
        fs::write(&path, &earlier).unwrap();
        assert_refused(tables.backup(&path).await, "Backup", cause);
        let fetched = tables.backup_from(tables.node().name(), &path).await;
        assert!(fetched.unwrap_err().message.contains(cause));
        assert_eq!(fs::read(&path).unwrap(), earlier);
        assert_eq!(names_in(folder.path()), ["backup"]);
    }
    fs::write(&path, &small()[..25]).unwrap();
    tables.backup(&path).await.unwrap();
    tables.reform().await.unwrap();
    tables.backup(&path).await.unwrap();
}

/// Sequence: a voter has started from an old copy of its file, and is backed up to the usual path.
// promise: table.backup
#[tokio::test]
async fn a_backup_of_a_later_version_is_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let tables = start("a@h", TablesConfig::voters(["a@h"]).in_memory()).await;
    let own = tables.view().unwrap().group;
    for (began, index) in [(own.began, 1000), (own.began - 1, 1000), (own.began + 1, 1)] {
        let view = View { rows: Rows::default(), index, group: Group { began, ..own } };
        let later: Vec<u8> = Encoder::new(&view, vec!["a@h".to_owned()]).flatten().collect();
        fs::write(&path, &later).unwrap();
        assert_refused(tables.backup(&path).await, "Backup", "a later version");
        assert_eq!(fs::read(&path).unwrap(), later);
    }
}

#[cfg(feature = "durable")]
mod restore;
