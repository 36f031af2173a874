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
        self.identity.saves += 1;
        self.terms.truncate(kept);
        self.terms.extend(terms);
        let entries = terms.iter().copied().map(Entry::Term).collect();
        let save = Save { identity: self.identity, kept: kept as u64, entries, snapshot: None };
        self.file.save(&save).unwrap();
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
        assert_eq!(read_image(&self.image()), Ok((self.identity.saves, self.terms.clone())));
    }
}

/// Returns the number of saves and the terms in a file with these bytes, or the error.
fn read_image(image: &[u8]) -> Result<(u64, Vec<u64>), String> {
    let copy = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&copy, image).unwrap();
    let loaded = Open::load(Kept::open(copy.path()).unwrap(), &"a@h".parse().unwrap(), true);
    let saved = loaded.map_err(|refusal| Failure::from(refusal).to_string())?.1.unwrap();
    let term = |entry| if let Entry::Term(term) = entry { term } else { 0 };
    Ok((saved.identity.saves, saved.entries.into_iter().map(term).collect()))
}

/// The size of the header, which holds the mark.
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
    fixture.file.save(&Save { identity: IDENTITY, kept, entries: Vec::new(), snapshot }).unwrap();
    assert_eq!(read_image(&fixture.image()), Ok((1, vec![2, 3])));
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
    image[LOG_OFFSET..2 * LOG_OFFSET].fill(0);
    assert!(read_image(&image).unwrap_err().contains("write-ahead log is corrupt"));
    image[520] ^= 1;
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
    image[16] = 3;
    assert!(read_image(&image).unwrap_err().contains("the file has format 3"));
}
