//! Syncs that fail and lose their pages, and pages that change while the node runs.

use std::io;
use std::ops::Range;

use redb::{BackendError, StorageBackend};

use super::*;
use crate::proto::wire::Entry;

/// Where the header of the database lies.
fn database_offset() -> usize {
    layout::prefix().len()
}

/// A file behind a page cache like that of Linux: after a failed sync, reads return writes that the disk never gets.
#[derive(Debug, Clone)]
struct Disk(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    cached: Vec<u8>,
    durable: Vec<u8>,
    dirty: Vec<Range<usize>>,
    sync_count: usize,
    failing_syncs: Range<usize>,
    /// A failed sync loses the writes from this offset on.
    lost_from: usize,
}

impl Disk {
    fn with(image: &[u8]) -> Self {
        let (cached, durable) = (image.to_vec(), image.to_vec());
        Self(Arc::new(Mutex::new(Contents { cached, durable, ..Contents::default() })))
    }

    /// Returns a disk whose file has these rows, and then these entries.
    fn with_saved(rows: &Rows, entries: Vec<Entry>) -> Self {
        let disk = Self::with(&layout::prefix());
        disk::close(
            disk::open(&Kept::with_backend(disk.clone()).skip(database_offset() as u64)).unwrap(),
        );
        let mut due = save_of(Some(rows));
        due.save.entries = entries;
        disk.start().unwrap().0.save(&due).unwrap();
        disk.after_power_loss()
    }

    fn after_power_loss(&self) -> Self {
        Self::with(&self.0.lock().durable)
    }

    fn start(&self) -> Result<(File, Option<Saved>), Failure> {
        let node = "a@h".parse()?;
        let Loaded { open, backlog, saved } =
            Loaded::read(Kept::with_backend(self.clone()), &node, true)?;
        let (due, failure) = Default::default();
        let (open, backlog) = (Mutex::new(Some(open)), Mutex::new(backlog));
        Ok((File { path: PathBuf::new(), node, due, failure, open, backlog }, saved))
    }
}

fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.extend_from_slice(&vec![0; len - bytes.len()]);
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().cached.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let (file, at) = (self.0.lock(), offset as usize);
        out.copy_from_slice(
            file.cached
                .get(at..at + out.len())
                .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?,
        );
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut file = self.0.lock();
        resize(&mut file.cached, len as usize);
        file.dirty.retain(|range| range.end <= len as usize);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let Contents { cached, durable, dirty, sync_count, failing_syncs, lost_from } =
            &mut *self.0.lock();
        let fails = failing_syncs.contains(sync_count);
        *sync_count += 1;
        resize(durable, cached.len());
        for range in dirty.drain(..).filter(|range| !fails || range.start < *lost_from) {
            durable[range.clone()].copy_from_slice(&cached[range]);
        }
        if fails { Err(io::Error::from_raw_os_error(5).into()) } else { Ok(()) }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let (mut file, range) = (self.0.lock(), offset as usize..offset as usize + data.len());
        file.cached[range.clone()].copy_from_slice(data);
        file.dirty.push(range);
        Ok(())
    }
}

fn save_until_done(file: &File, due: &DueSave) {
    assert!((0..5).any(|_| file.save(due).is_ok()));
}

/// Sequence: a compaction commits in one phase, and that sync fails. The database is opened again, finds the commit intact in
/// the page cache, and builds on it. After a loss of power, the pages of the commit are missing.
///
/// Method: each sync of a first checkpoint, a record, a background checkpoint and a compaction fails in turn.
// promise: table.stored
#[test]
#[ignore = "slow"]
fn no_failed_sync_loses_an_acknowledged_save() {
    let (few, many) = few_and_many(2, 6);
    let before = Disk::with_saved(&many, Vec::new());
    for (lost_from, is_killed) in [(0, true), (database_offset() + 1, false)] {
        for failing in 0.. {
            let disk = before.after_power_loss();
            let (mut file, _) = disk.start().unwrap();
            let first = disk.0.lock().sync_count + failing;
            disk.0.lock().failing_syncs = first..first + 1;
            disk.0.lock().lost_from = lost_from;

            save_until_done(&file, &save_of(None));
            save_until_done(&file, &DueSave { may_defer_snapshot: true, ..save_of(Some(&few)) });
            file.checkpoint_if_due();
            if let Some(open) = file.open.lock().as_mut() {
                // As on a full disk, where even a small file is compacted.
                open.reserve.missing_bytes = 1;
                open.compactions = space::Schedule::default();
                open.compact_if_due(&file.node);
                file.require_checkpoint_if_closed(open);
            }
            let has_failed = disk.0.lock().sync_count > first;
            if !has_failed {
                assert!(
                    disk.0.lock().durable.len() < database_offset() + (400 << 10),
                    "no compaction"
                );
                break;
            }
            let mut last = save_of(None);
            if is_killed {
                drop(file);
                file = disk.start().unwrap().0;
                last = save_of(Some(&few));
            }
            last.save.identity.saves = 2;
            save_until_done(&file, &last);

            let started = disk.after_power_loss().start();
            let saved = started.unwrap_or_else(|why| panic!("sync {failing}: {why}")).1.unwrap();
            assert_eq!(saved.identity.saves, 2, "sync {failing}");
            saved
                .snapshot
                .rows
                .changes_since(&few, |_, _, _| panic!("sync {failing}: rows differ"));
        }
    }
}

/// Sequence: a bit flips in a row or a log entry, and a checkpoint then copies its page to write a neighbour.
// promise: table.damage: A page that changes on the disk is never copied, so the next start refuses the file.
#[test]
fn damage_while_the_node_runs_never_gets_a_new_checksum() {
    let mut rows = Rows::default();
    rows.set(1, "t", b"a", Row::new(1, b"a", (0, b"in a row"), None));
    let entry = |text: &'static str| Entry::Ops(vec![text.into()]);
    for text in [b"in a row", b"in a log"] {
        let disk = Disk::with_saved(&rows, vec![entry("in a log")]);
        let (file, _) = disk.start().unwrap();
        {
            let Contents { cached, durable, .. } = &mut *disk.0.lock();
            let at = (database_offset()..).find(|at| cached[*at..].starts_with(text)).unwrap();
            cached[at] ^= 1;
            durable[at] ^= 1;
        }
        let mut more = rows.clone();
        fill(&mut more, "t", 0..1, 1);
        let mut due = save_of(Some(&more));
        (due.save.kept, due.save.entries) = (1, vec![entry("next")]);
        for _ in 0..2 {
            let why = file.save(&due).unwrap_err().to_string();
            assert!(why.contains("a page has changed on the disk"), "{why}");
        }
        file.close();
        assert!(disk.after_power_loss().start().unwrap_err().to_string().contains("damaged"));
    }
}
