//! Conversions that fail, or are killed, at each step. The stored files of earlier releases are opened by the tests of whole nodes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io};

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

use super::super::conversion::convert;
use super::*;
use crate::proto::wire::{Entry, Position};

/// The size of the header, which holds the marks.
const LOG_OFFSET: usize = 4096;

fn rows() -> Rows {
    let mut rows = Rows::default();
    fill(&mut rows, "a", 0..20, 10);
    rows.set(1, "b", b"key", Row::new(1, b"key", (0, b"a stored value"), None));
    rows
}

/// Returns a file of format 4 in layout 1 or 2, as a kill leaves it. It has a snapshot of [`rows`] at index 5, and two
/// entries. In layout 2, the second entry and its identity are only in the write-ahead log.
async fn old_file(layout: u8) -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let head = Head { last: Position { term: 1, index: 5 }, ..Head::default() };
    let snapshot = Some(Snapshot { head, rows: rows() });
    let first = Save { identity: IDENTITY, kept: 5, entries: vec![Entry::Term(2)], snapshot };
    file.save(&DueSave { save: first, may_defer_snapshot: false }).unwrap();

    if layout == 1 {
        file.backlog.lock().require_checkpoint();
    }
    let identity = Identity { saves: 2, ..IDENTITY };
    let second = Save { identity, kept: 6, entries: vec![Entry::Term(3)], snapshot: None };
    file.save(&DueSave { save: second, may_defer_snapshot: false }).unwrap();

    if layout == 1 {
        with_database(&file, |database| {
            let writing = space::begin(database).unwrap();
            writing.open_table(database::ABOUT).unwrap().remove("wal_seed").unwrap();
            writing.commit().unwrap();
        });
    }
    let image = fs::read(&file.path).unwrap();
    let (prefix, database) = image.split_at(layout::prefix().len());
    if layout == 1 {
        return database.to_vec();
    }

    let mut header = prefix[..LOG_OFFSET].to_vec();
    header[16] = 2;
    let (first_log, second_log) = prefix[LOG_OFFSET..].split_at(layout::WAL_BYTES);
    let uses_second_log = first_log[..16] == [0; 16];
    if uses_second_log {
        header.copy_within(1024..1536, 512);
    }
    header[1024..].fill(0);
    [&header[..], if uses_second_log { second_log } else { first_log }, database].concat()
}

fn folder_with(image: &[u8]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("tables"), image).unwrap();
    folder
}

fn read(path: &Path) -> Result<Loaded, Failure> {
    Ok(Loaded::read(Kept::open(path)?, &"a@h".parse()?, true)?)
}

fn convert_with(old: &Loaded, open: impl FnOnce(&Path) -> Kept) -> Result<(), Failure> {
    convert(&old.open.file, &"a@h".parse()?, old.saved.as_ref(), |path| Ok(open(path)))
}

#[track_caller]
fn assert_whole(saved: Option<Saved>) {
    let Saved { identity, snapshot, entries } = saved.unwrap();
    assert_eq!(identity, Identity { saves: 2, ..IDENTITY });
    assert_eq!(snapshot.head.last, Position { term: 1, index: 5 });
    assert_eq!(entries, [Entry::Term(2), Entry::Term(3)]);
    snapshot.rows.changes_since(&rows(), |table, _, _| panic!("{table} differs"));
}

/// Checks that a start reads everything, and leaves only a file of the current layout.
async fn assert_opens_whole(folder: &Path) {
    let (file, saved) = load(folder).await;
    assert_whole(saved);
    file.close();
    assert!(fs::read(&file.path).unwrap().starts_with(b"starlings tables\x03\0\0\0"));
    assert!(!folder.join("tables.partial").exists());
}

/// A real file that calls a function before each change. The zeros of the logs count as one change.
struct Watched<F> {
    file: FileBackend,
    before_change: F,
}

impl<F: Fn() -> io::Result<()> + Send + Sync + 'static> Watched<F> {
    fn open(path: &Path, before_change: F) -> Kept {
        let file = fs::File::options().read(true).write(true).open(path).unwrap();
        Kept::with_backend(Self { file: FileBackend::new(file), before_change })
    }
}

impl<F> std::fmt::Debug for Watched<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.file.fmt(f)
    }
}

impl<F: Fn() -> io::Result<()> + Send + Sync + 'static> StorageBackend for Watched<F> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        (self.before_change)()?;
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        (self.before_change)()?;
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if !(2 * LOG_OFFSET..LOG_OFFSET + 2 * layout::WAL_BYTES).contains(&(offset as usize)) {
            (self.before_change)()?;
        }
        self.file.write(offset, data)
    }
}

/// Method: a copy of the folder is what a kill would leave.
// promise: table.stored
#[tokio::test]
#[ignore = "slow"]
async fn a_kill_at_any_step_of_a_conversion_loses_nothing() {
    for layout in [1, 2] {
        let folder = folder_with(&old_file(layout).await);
        let copies = Arc::new(Mutex::new(Vec::new()));
        let (source, made) = (folder.path().to_owned(), Arc::clone(&copies));
        let copy_folder = move || {
            let copy = tempfile::tempdir()?;
            for entry in fs::read_dir(&source)? {
                let name = entry?.file_name();
                fs::copy(source.join(&name), copy.path().join(&name))?;
            }
            made.lock().push(copy);
            Ok(())
        };
        let old = read(&folder.path().join("tables")).unwrap();
        convert_with(&old, |path| Watched::open(path, copy_folder.clone())).unwrap();
        copy_folder().unwrap();

        let copies = std::mem::take(&mut *copies.lock());
        assert!(copies.len() > 10, "{}", copies.len());
        for copy in copies {
            assert_opens_whole(copy.path()).await;
        }
    }
}

/// The database ignores an error while it closes, so a conversion may succeed in spite of one.
// promise: table.stored
#[tokio::test]
#[ignore = "slow"]
async fn a_conversion_that_fails_at_any_step_leaves_the_file_as_it_was() {
    let image = old_file(2).await;
    for failing_count in [1, usize::MAX] {
        for first_failing in 0.. {
            let folder = folder_with(&image);
            let path = folder.path().join("tables");
            let count = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&count);
            let fill_disk = move || {
                let step = counted.fetch_add(1, Ordering::Relaxed);
                if step >= first_failing && step - first_failing < failing_count {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                Ok(())
            };
            let converted =
                convert_with(&read(&path).unwrap(), |new| Watched::open(new, fill_disk));

            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "step {first_failing}");
            match converted {
                Ok(()) => assert_whole(read(&path).unwrap().saved),
                Err(_) => assert!(fs::read(&path).unwrap() == image, "step {first_failing}"),
            }
            if count.load(Ordering::Relaxed) <= first_failing {
                assert!(converted.is_ok() && first_failing > 10);
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_start_that_cannot_convert_says_why_and_leaves_the_file() {
    let image = old_file(1).await;
    let folder = folder_with(&image);
    let (path, obstacle) = (folder.path().join("tables"), folder.path().join("tables.partial"));
    fs::create_dir(&obstacle).unwrap();
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let why = File::load(path.clone(), tables.node(), &[]).await.unwrap_err().to_string();
    assert!(why.contains("its conversion has failed"), "{why}");
    assert!(fs::read(&path).unwrap() == image);

    fs::remove_dir(&obstacle).unwrap();
    assert_opens_whole(folder.path()).await;
}

/// Sequence: two processes open the old file. One converts it and saves, and only then does the other get the lock.
#[tokio::test]
async fn a_file_is_locked_during_its_conversion_and_is_not_converted_twice() {
    let folder = folder_with(&old_file(1).await);
    let path = folder.path().join("tables");
    let opened_early = Kept::open(&path).unwrap();
    let open = |new: &Path| {
        assert!(read(&path).err().unwrap().to_string().contains("already open"));
        Kept::open(new).unwrap()
    };
    convert_with(&read(&path).unwrap(), open).unwrap();
    let (file, _) = load(folder.path()).await;
    assert!(read(&path).err().unwrap().to_string().contains("already open"));
    save(&file, Some(&Rows::default()));

    let late = Loaded::read(opened_early, &file.node, true).unwrap();
    assert!(convert_with(&late, |new| Kept::open(new).unwrap()).is_err());
    reopen(file, &Rows::default()).await;
}

#[cfg(unix)]
#[tokio::test]
async fn a_conversion_keeps_a_symbolic_link_the_owner_and_the_permissions() {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
    let (folder, links) = (folder_with(&old_file(1).await), tempfile::tempdir().unwrap());
    let (path, link) = (folder.path().join("tables"), links.path().join("tables"));
    symlink(&path, &link).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    // Only root can do this.
    let _ = chown(&path, Some(1234), Some(5678));
    let access = || path.metadata().map(|file| (file.uid(), file.gid(), file.mode())).unwrap();
    let before = access();

    assert_opens_whole(links.path()).await;
    assert_eq!(fs::read_link(&link).unwrap(), path);
    assert_eq!(access(), before);
}

#[tokio::test]
async fn a_file_without_a_save_is_converted_to_a_new_one() {
    let folder = tempfile::tempdir().unwrap();
    disk::make(&folder.path().join("tables")).unwrap();
    let (file, saved) = load(folder.path()).await;
    assert!(saved.is_none());
    save(&file, Some(&rows()));
    reopen(file, &rows()).await;
}

// promise: table.damage
#[tokio::test]
async fn damage_to_a_converted_file_is_noticed() {
    let folder = folder_with(&old_file(1).await);
    let (file, _) = load(folder.path()).await;
    let refusal =
        |image: &[u8]| read(&folder_with(image).path().join("tables")).err().unwrap().to_string();
    let converted = fs::read(&file.path).unwrap();
    let database = layout::prefix().len();

    let mut image = converted.clone();
    image[(database..).find(|at| converted[*at..].starts_with(b"a stored value")).unwrap()] ^= 1;
    assert!(refusal(&image).contains("damaged"));

    let new = fs::read(&load(tempfile::tempdir().unwrap().path()).await.0.path);
    let image = [&converted[..database], &new.unwrap()[database..]].concat();
    assert!(refusal(&image).contains("lost its last commit"));

    // In layout 1, a database that went back to its previous commit was accepted.
    save(&file, None);
    let image = [&fs::read(&file.path).unwrap()[..database], &converted[database..]].concat();
    assert!(refusal(&image).contains("lost its last commit"));
}
