use super::*;
use crate::TablesConfig;
use crate::proto::wire::Group;
use crate::testing::{fill, start};

const MIB: u64 = 1 << 20;

const IDENTITY: Identity = Identity {
    id: 1,
    group: Group { family: 1, began: 1, salt: 1 },
    term: 1,
    vote: None,
    saves: 1,
};

async fn load(folder: &Path) -> (Arc<File>, Option<Saved>) {
    let tables = start("a@h", TablesConfig::alone()).await;
    File::load(folder.join("tables"), tables.node(), true).await.unwrap()
}

fn save(file: &File, rows: Option<&Rows>) {
    let snapshot = rows.map(|rows| Snapshot { head: Head::default(), rows: rows.clone() });
    file.save(&Save { identity: IDENTITY, kept: 0, entries: Vec::new(), snapshot }).unwrap();
}

fn size(file: &File) -> u64 {
    file.path.metadata().unwrap().len()
}

fn with_database<T>(file: &File, work: impl FnOnce(&Database) -> T) -> T {
    work(file.open.lock().as_ref().unwrap().database.as_ref().unwrap())
}

/// Records that a compaction has left the file as it is.
fn note_futile_compaction(file: &File) {
    with_database(file, |database| {
        let used_bytes = space::usage(database).unwrap().used_bytes;
        let futile = space::Futile { used_bytes, file_bytes: size(file) };
        space::set_futile(database, Some(futile)).unwrap();
    });
}

/// Closes the file, opens it again, and checks that it has these rows.
async fn reopen(file: Arc<File>, rows: &Rows) -> Arc<File> {
    file.close();
    let (file, saved) = load(file.path.parent().unwrap()).await;
    saved.unwrap().snapshot.rows.changes_since(rows, |table, _, _| panic!("{table} differs"));
    file
}

/// Returns `kept` rows of 60 KB, and the same together with `removed` further ones.
fn few_and_many(kept: u32, removed: u32) -> (Rows, Rows) {
    let mut few = Rows::default();
    fill(&mut few, "z", 0..kept, 60_000);
    let mut many = few.clone();
    fill(&mut many, "a", 0..removed, 60_000);
    (few, many)
}

#[test]
fn rows_are_rewritten_only_if_that_is_cheaper() {
    let is_cheaper = |kept, kept_bytes, removed| {
        let mut after = Rows::default();
        fill(&mut after, "kept", 0..kept, kept_bytes);
        let mut before = after.clone();
        fill(&mut before, "removed", 0..removed, 1);
        fill(&mut after, "added", 0..500, 1);
        space::is_rewrite_cheaper(&before, &after)
    };
    assert!(is_cheaper(0, 1, 1) && is_cheaper(100, 1, 200));
    assert!(!is_cheaper(0, 1, 0) && !is_cheaper(200, 1, 100) && !is_cheaper(10, 100_000, 200));
}

#[test]
fn a_check_is_due_at_the_first_save_and_when_few_rows_have_halved() {
    let mut schedule = space::Schedule::default();
    let due = [100, 100, 20, 9, 8, 8, 5, 3, 3, 0, 0].map(|mib| schedule.take_due(mib * MIB));
    assert_eq!(due.map(u8::from), [1, 0, 0, 0, 1, 0, 0, 1, 0, 1, 0]);
}

// promise: table.space
#[tokio::test]
async fn a_running_node_gives_space_back_if_few_rows_stay() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (mut few, mut many) = few_and_many(20, 600);
    fill(&mut many, "tiny", 0..3000, 1);
    save(&file, Some(&many));
    assert!(size(&file) > 36 * MIB);
    fill(&mut few, "added", 0..5, 1);
    assert!(space::is_rewrite_cheaper(&many, &few));
    save(&file, Some(&few));
    assert!(size(&file) < 4 * MIB, "{}", size(&file));
    fill(&mut few, "later", 0..5, 1);
    save(&file, Some(&few));
    reopen(file, &few).await;
}

// promise: table.space
#[tokio::test]
async fn a_file_with_many_rows_is_compacted_after_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(150, 600);
    save(&file, Some(&many));
    save(&file, Some(&few));
    let file = reopen(file, &few).await;
    assert!(size(&file) > 40 * MIB, "{}", size(&file));
    save(&file, None);
    assert!(size(&file) < 20 * MIB, "{}", size(&file));
    reopen(file, &few).await;
}

#[tokio::test]
async fn a_failed_compaction_loses_nothing_and_waits_for_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(20, 300);
    save(&file, Some(&many));
    let schedule = std::mem::take(&mut file.open.lock().as_mut().unwrap().compactions);
    // Without a due check, the rows are removed and the space stays.
    file.open.lock().as_mut().unwrap().compactions.take_due(0);
    save(&file, Some(&few));
    save(&file, None);
    {
        let mut open = file.open.lock();
        let open = open.as_mut().unwrap();
        // The database refuses a compaction while it has a reader.
        let _reader = open.database.as_ref().unwrap().begin_read().unwrap();
        open.compactions = schedule;
        open.compact_if_due(&file.node);
        assert!(open.database.is_none());
    }
    save(&file, Some(&few));
    assert!(size(&file) > 16 * MIB);
    let file = reopen(file, &few).await;
    save(&file, None);
    assert!(size(&file) < 4 * MIB, "{}", size(&file));
}

#[tokio::test]
async fn a_futile_compaction_is_not_repeated_after_a_start() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(150, 600);
    save(&file, Some(&many));
    save(&file, Some(&few));
    save(&file, None);
    note_futile_compaction(&file);
    let file = reopen(file, &few).await;
    save(&file, None);
    assert!(size(&file) > 40 * MIB, "{}", size(&file));
}

#[tokio::test]
async fn a_file_that_has_grown_since_a_futile_compaction_is_compacted() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(20, 300);
    save(&file, Some(&few));
    note_futile_compaction(&file);
    save(&file, Some(&many));
    save(&file, Some(&few));
    assert!(size(&file) < 4 * MIB, "{}", size(&file));
    assert_eq!(with_database(&file, |database| space::usage(database).unwrap().futile), None);
}
