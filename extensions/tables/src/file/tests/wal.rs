//! The write-ahead log, as the next start finds it after a kill, a loss of power or damage.

use super::*;
use crate::proto::wire::{Entry, Position};

/// An open file, and the Raft log that it should have. Entries are terms, which tell them apart.
struct Fixture {
    folder: tempfile::TempDir,
    file: Arc<File>,
    identity: Identity,
    terms: Vec<u64>,
}

impl Fixture {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (file, _) = load(folder.path()).await;
        save(&file, Some(&Rows::default()));
        Self { folder, file, identity: IDENTITY, terms: Vec::new() }
    }

    fn save(&mut self, kept: usize, terms: &[u64]) {
        self.save_with(kept, terms, None);
    }

    /// Makes a save whose snapshot, which covers the entries up to `covered`, may be deferred.
    fn save_with(&mut self, kept: usize, terms: &[u64], covered: Option<u64>) {
        let snapshot = covered.map(|index| Snapshot {
            head: Head { last: Position { term: 1, index }, ..Head::default() },
            rows: Rows::default(),
        });
        self.identity.saves += 1;
        self.terms.truncate(kept);
        self.terms.extend(terms);
        let entries = terms.iter().copied().map(Entry::Term).collect();
        let save = Save { identity: self.identity, kept: kept as u64, entries, snapshot };
        self.file.save(&DueSave { save, may_defer_snapshot: true }).unwrap();
    }

    /// The bytes that a kill would leave.
    fn image(&self) -> Vec<u8> {
        std::fs::read(&self.file.path).unwrap()
    }

    async fn restart(&mut self) {
        self.file.close();
        self.file = load(self.folder.path()).await.0;
    }

    fn check(&self) {
        self.check_after(0);
    }

    /// Checks that a kill would leave the entries after a snapshot that covers this many.
    #[track_caller]
    fn check_after(&self, covered: usize) {
        let expected = (self.identity.saves, self.terms[covered..].to_vec());
        assert_eq!(read_image(&self.image()), Ok(expected));
    }
}

/// Returns the number of saves and the terms in a file with these bytes, or the error.
fn read_image(image: &[u8]) -> Result<(u64, Vec<u64>), String> {
    let copy = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&copy, image).unwrap();
    let loaded = Loaded::read(Kept::open(copy.path()).unwrap(), &"a@h".parse().unwrap(), true);
    let saved = loaded.map_err(|refusal| Failure::from(refusal).to_string())?.saved.unwrap();
    let term = |entry| if let Entry::Term(term) = entry { term } else { 0 };
    Ok((saved.identity.saves, saved.entries.into_iter().map(term).collect()))
}

/// The size of the header, which holds the marks.
const LOG_OFFSET: usize = 4096;

fn entries_in_database(file: &File) -> u64 {
    let log = redb::TableDefinition::<u64, &[u8]>::new("log");
    with_database(file, |it| it.begin_read().unwrap().open_table(log).unwrap().len().unwrap())
}

#[tokio::test]
async fn records_replace_entries_of_the_database_and_of_earlier_records() {
    let mut fixture = Fixture::new().await;
    fixture.save(0, &[1, 2, 3]);
    fixture.save(2, &[4, 5]);
    assert_eq!(entries_in_database(&fixture.file), 0);
    fixture.check();
    fixture.restart().await;
    fixture.save(4, &[6]);
    assert_eq!(entries_in_database(&fixture.file), 5, "the first save is a checkpoint");
    fixture.check();
    fixture.save(1, &[7]);
    fixture.save(2, &[8]);
    fixture.check();
    fixture.restart().await;
    fixture.save(3, &[]);
    fixture.check();
}

/// The old records have the same lengths, so one begins exactly where the new ones end.
#[tokio::test]
async fn records_from_before_a_checkpoint_are_ignored() {
    let mut fixture = Fixture::new().await;
    for kept in 0..5 {
        fixture.save(kept, &[1]);
    }
    fixture.restart().await;
    fixture.save(0, &[2]);
    fixture.check();
    fixture.save(1, &[3]);
    fixture.check();
}

#[tokio::test]
#[ignore = "real time"]
async fn a_full_log_and_a_snapshot_lead_to_checkpoints() {
    let mut fixture = Fixture::new().await;
    let terms = [u64::MAX; 10_000];
    while entries_in_database(&fixture.file) == 0 {
        fixture.save(fixture.terms.len(), &terms);
    }
    fixture.save(fixture.terms.len(), &[1, 2, 3]);
    fixture.check();
    let kept = fixture.terms.len() as u64;
    let head = Head { last: Position { term: 1, index: kept - 2 }, ..Head::default() };
    let snapshot = Some(Snapshot { head, rows: Rows::default() });
    let save = Save { identity: IDENTITY, kept, entries: Vec::new(), snapshot };
    fixture.file.save(&DueSave { save, may_defer_snapshot: false }).unwrap();
    assert_eq!(read_image(&fixture.image()), Ok((1, vec![2, 3])));
}

// promise: table.stored
#[tokio::test]
async fn saves_continue_during_a_checkpoint() {
    let mut fixture = Fixture::new().await;
    fixture.save(0, &[1, 2, 3]);
    let file = Arc::clone(&fixture.file);
    let open = file.open.lock();
    fixture.save_with(3, &[4, 5], Some(2));
    fixture.save(4, &[6]);
    drop(open);
    fixture.check();
    file.checkpoint_if_due();
    assert_eq!(entries_in_database(&file), 1, "only the sealed log is written");
    assert!(!file.is_background_checkpoint_due());
    fixture.check_after(2);
    fixture.save(2, &[7]);
    fixture.check_after(2);
}

#[tokio::test]
async fn a_checkpoint_takes_the_latest_snapshot_even_if_that_is_ahead_of_its_log() {
    let mut fixture = Fixture::new().await;
    fixture.save_with(0, &[1, 2], Some(1));
    fixture.save_with(2, &[3, 4, 5], Some(4));
    fixture.file.checkpoint_if_due();
    fixture.check_after(4);
    fixture.restart().await;
    fixture.save(5, &[6]);
    fixture.check_after(4);
}

#[tokio::test]
async fn a_snapshot_that_comes_during_a_checkpoint_is_written_without_another_save() {
    let mut fixture = Fixture::new().await;
    fixture.save_with(0, &[1, 2], Some(1));
    let file = Arc::clone(&fixture.file);
    let checkpoint = file.backlog.lock().begin_background_checkpoint().unwrap();
    fixture.save_with(2, &[3, 4], Some(3));
    let on_done = Backlog::on_background_checkpoint_done;
    file.write(file.open.lock().as_mut().unwrap(), checkpoint, on_done).unwrap();
    fixture.check_after(1);
    assert!(file.is_background_checkpoint_due());
    file.checkpoint_if_due();
    fixture.check_after(3);
}

#[tokio::test]
async fn the_save_after_a_failed_checkpoint_writes_both_logs() {
    let mut fixture = Fixture::new().await;
    fixture.save(0, &[1, 2, 3]);
    fixture.save_with(2, &[4], Some(1));
    let file = Arc::clone(&fixture.file);
    let checkpoint = file.backlog.lock().begin_background_checkpoint().unwrap();
    file.backlog.lock().on_checkpoint_failed(checkpoint);
    assert!(!file.is_background_checkpoint_due());
    fixture.check();
    fixture.save(3, &[5]);
    assert_eq!(entries_in_database(&file), 3);
    fixture.check_after(1);
}

#[tokio::test]
async fn damage_at_the_end_of_a_sealed_log_is_refused() {
    let mut fixture = Fixture::new().await;
    fixture.save(0, &[1]);
    let before = fixture.image();
    fixture.save(1, &[2]);
    let after = fixture.image();
    fixture.save_with(1, &[3], Some(1));
    let mut image = fixture.image();
    image[(LOG_OFFSET..).find(|at| before[*at] != after[*at]).unwrap()] ^= 1;
    assert!(read_image(&image).unwrap_err().contains("write-ahead log is corrupt"));
}

/// The records after a full checkpoint must not be taken for those of a log that follows the previous checkpoint.
#[tokio::test]
async fn a_database_that_has_lost_a_checkpoint_of_a_running_node_is_refused() {
    let database = layout::prefix().len();
    for background_count in [0, 2] {
        let mut fixture = Fixture::new().await;
        let before = fixture.image();
        for _ in 0..background_count {
            fixture.save_with(0, &[], Some(0));
            fixture.file.checkpoint_if_due();
        }
        if background_count == 0 {
            fixture.file.backlog.lock().require_checkpoint();
        }
        fixture.save(0, &[1]);
        let image = [&fixture.image()[..database], &before[database..]].concat();
        assert!(read_image(&image).unwrap_err().contains("lost its last commit"));
    }
}

// promise: table.stored
#[tokio::test]
async fn a_torn_record_is_dropped_and_a_damaged_one_is_refused() {
    let mut fixture = Fixture::new().await;
    fixture.save(0, &[1]);
    let before = fixture.image();
    fixture.save(1, &[2; 50]);
    let after = fixture.image();
    let start = (LOG_OFFSET..).find(|at| before[*at] != after[*at]).unwrap();
    // The record's checksum, length and payload.
    for at in [start, start + 8, start + 60] {
        let mut image = after.clone();
        image[at] ^= 1;
        assert!(read_image(&image).unwrap_err().contains("write-ahead log is corrupt"));
        image[..LOG_OFFSET].copy_from_slice(&before[..LOG_OFFSET]);
        assert_eq!(read_image(&image), Ok((2, vec![1])));
    }
    let mut image = after;
    image[LOG_OFFSET..layout::prefix().len()].fill(0);
    assert!(read_image(&image).unwrap_err().contains("write-ahead log is corrupt"));
    image[520] ^= 1;
    image[1032] ^= 1;
    assert!(read_image(&image).unwrap_err().contains("the header is corrupt"));
    image[512..LOG_OFFSET].fill(0);
    assert!(read_image(&image).unwrap_err().contains("the header is corrupt"));
}

#[tokio::test]
async fn a_database_that_has_lost_its_last_checkpoint_is_refused() {
    let mut fixture = Fixture::new().await;
    let before = fixture.image();
    let database = layout::prefix().len();
    for kept in 0..2 {
        fixture.restart().await;
        fixture.save(kept, &[1]);
        let image = [&fixture.image()[..database], &before[database..]].concat();
        assert!(read_image(&image).unwrap_err().contains("lost its last commit"));
    }
    let folder = tempfile::tempdir().unwrap();
    let empty = std::fs::read(&load(folder.path()).await.0.path).unwrap();
    let image = [&before[..database], &empty[database..]].concat();
    assert!(read_image(&image).unwrap_err().contains("lost its last commit"));
}

#[tokio::test]
async fn a_file_of_a_later_format_or_without_its_log_is_refused() {
    let mut image = Fixture::new().await.image();
    let database = &image[layout::prefix().len()..];
    assert!(read_image(database).unwrap_err().contains("the write-ahead log is missing"));
    image[16] = 5;
    assert!(read_image(&image).unwrap_err().contains("the file has format 5"));
}
