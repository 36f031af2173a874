mod conversion;
mod faults;
mod wal;

use redb::{ReadableDatabase as _, ReadableTableMetadata as _};

use super::database::RowsDefinition;
use super::*;
use crate::TablesConfig;
use crate::proto::store::Snapshot;
use crate::proto::wire::Group;
use crate::testing::{DEADLINE, fill, start};

const MIB: u64 = 1 << 20;

const IDENTITY: Identity = Identity {
    id: 1,
    group: Group { family: 1, began: 1, salt: 1 },
    term: 1,
    vote: None,
    saves: 1,
};

async fn load(folder: &Path) -> (Arc<File>, Option<Saved>) {
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    File::load(folder.join("tables"), tables.node(), &[]).await.unwrap()
}

fn save_of(rows: Option<&Rows>) -> DueSave {
    let snapshot = rows.map(|rows| Snapshot { head: Head::default(), rows: rows.clone() });
    let save = Save { identity: IDENTITY, kept: 0, entries: Vec::new(), snapshot };
    DueSave { save, may_defer_snapshot: false }
}

/// Makes a save, and no step of a deletion.
fn save_only(file: &File, rows: Option<&Rows>) {
    file.save(&save_of(rows)).unwrap();
}

/// Makes a save, and all steps of a deletion.
fn save(file: &File, rows: Option<&Rows>) {
    save_only(file, rows);
    while file.is_deleting() {
        file.delete_step();
    }
}

/// Returns the number of rows in each discarded table.
fn discarded_lens(file: &File) -> Vec<u64> {
    with_database(file, |database| {
        let writing = database.begin_write().unwrap();
        let len = |name: &String| writing.open_table(RowsDefinition::new(name)).unwrap().len();
        discarded::names(&writing).unwrap().iter().map(|name| len(name).unwrap()).collect()
    })
}

/// The size of the database.
fn size(file: &File) -> u64 {
    file.path.metadata().unwrap().len() - layout::prefix().len() as u64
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
    let (few, many) = few_and_many(2, 3);
    assert!(space::is_rewrite_cheaper(&many, &few), "the size of removed rows counts too");
}

#[tokio::test]
async fn rows_of_a_checkpoint_that_has_failed_after_its_commit_do_not_stay() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let mut rows = Rows::default();
    fill(&mut rows, "kept", 0..100, 1);
    let mut with_more = rows.clone();
    fill(&mut with_more, "kept", 100..103, 1);
    save(&file, Some(&with_more));
    {
        let mut open = file.open.lock();
        let open = open.as_mut().unwrap();
        open.doubtful_rows = Some(std::mem::replace(&mut open.rows, rows.clone()));
    }
    save(&file, Some(&rows));
    reopen(file, &rows).await;
}

/// A node that ends abruptly does not wait for a long checkpoint, so its database stays open.
#[tokio::test]
async fn no_save_succeeds_once_the_logs_are_closed() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    save(&file, Some(&Rows::default()));
    file.backlog.lock().close();
    assert!(file.save(&save_of(None)).is_err());
}

#[tokio::test]
async fn runs_of_removed_rows_leave_the_rows_between_them() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (mut before, mut after) = (Rows::default(), Rows::default());
    for table in ["a", "b", "c"] {
        fill(&mut before, table, 0..400, 1);
        fill(&mut before, table, 410..500, 1);
    }
    // The rows from 404 on are new, and lie between two runs.
    for kept in [3..4, 5..6, 9..390, 404..406, 420..497] {
        fill(&mut after, "a", kept.clone(), 1);
        fill(&mut after, "b", kept, 1);
    }
    fill(&mut after, "z", 0..1000, 1);
    fill(&mut before, "z", 0..1000, 1);
    assert!(!space::is_rewrite_cheaper(&before, &after));
    save(&file, Some(&before));
    save(&file, Some(&after));
    reopen(file, &after).await;
}

#[test]
fn a_check_is_due_at_the_first_save_and_when_few_rows_have_halved() {
    let mut schedule = space::Schedule::default();
    let due = [100, 100, 20, 9, 8, 8, 5, 3, 3, 0, 0].map(|mib| schedule.take_due(mib * MIB, 0));
    assert_eq!(due.map(u8::from), [1, 0, 0, 0, 1, 0, 0, 1, 0, 1, 0]);
}

// promise: table.space: When removals leave most of a tables file free, the file shrinks: while the node runs if at
// most 8 MiB of rows are left, and otherwise after the next start.
#[tokio::test]
#[ignore = "real time"]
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
#[ignore = "real time"]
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
#[ignore = "real time"]
async fn a_failed_compaction_loses_nothing_and_waits_for_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(20, 300);
    save(&file, Some(&many));
    let schedule = std::mem::take(&mut file.open.lock().as_mut().unwrap().compactions);
    // Without a due check, the rows are removed and the space stays.
    save_only(&file, Some(&few));
    while with_database(&file, |database| discarded::step(database).unwrap()) {}
    // A checkpoint ends the deletion, which would otherwise postpone the compaction.
    file.backlog.lock().require_checkpoint();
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
#[ignore = "real time"]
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
#[ignore = "real time"]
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

#[tokio::test]
async fn a_small_table_is_deleted_by_the_save_itself() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(0, 20);
    save(&file, Some(&many));
    assert!(file.save(&save_of(Some(&few))).unwrap().is_none());
    assert!(!file.is_deleting() && discarded_lens(&file).is_empty());
}

#[tokio::test]
#[ignore = "real time"]
async fn a_deletion_continues_after_a_restart_and_ends_with_a_compaction() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(2, 200);
    save(&file, Some(&many));
    assert!(file.save(&save_of(Some(&few))).unwrap().is_some(), "the caller frees the old rows");
    assert_eq!(discarded_lens(&file), [202]);
    file.delete_step();
    assert_eq!(discarded_lens(&file), [133]);
    let file = reopen(file, &few).await;
    assert!(!file.is_deleting(), "the file stays untouched until the first save");
    save_only(&file, None);
    assert_eq!(discarded_lens(&file), [133]);
    assert!(size(&file) > 8 * MIB, "{}", size(&file));
    save(&file, None);
    assert!(discarded_lens(&file).is_empty());
    assert!(size(&file) < 4 * MIB, "{}", size(&file));
    reopen(file, &few).await;
}

#[test]
fn on_a_full_disk_a_check_is_due_when_removals_may_have_made_room() {
    let mut schedule = space::Schedule::default();
    let due = [100, 99, 95, 94, 90].map(|mib| schedule.take_due(mib * MIB, 8 * MIB));
    assert_eq!(due.map(u8::from), [1, 0, 1, 0, 1]);
}

#[test]
fn a_postponed_check_is_due_only_with_few_rows() {
    let mut schedule = space::Schedule::default();
    schedule.postpone();
    assert_eq!([100, 8, 8].map(|mib| schedule.take_due(mib * MIB, 0)), [false, true, false]);
}

#[tokio::test]
#[ignore = "real time"]
async fn discarded_rows_do_not_pile_up_without_steps() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (none, many) = few_and_many(0, 200);
    let (_, half) = few_and_many(0, 100);
    save(&file, Some(&many));
    save_only(&file, Some(&none));
    for (rows, lens) in [(&half, &[100][..]), (&none, &[100, 100]), (&many, &[]), (&none, &[200])] {
        save_only(&file, Some(rows));
        assert_eq!(discarded_lens(&file), lens);
    }
    reopen(file, &none).await;
}

#[tokio::test]
async fn a_failed_step_loses_nothing_and_waits_for_a_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = load(folder.path()).await;
    let (few, many) = few_and_many(2, 100);
    save(&file, Some(&many));
    save_only(&file, Some(&few));
    let moved = folder.path().join("moved");
    std::fs::rename(&file.path, &moved).unwrap();
    file.delete_step();
    std::fs::rename(&moved, &file.path).unwrap();
    save(&file, None);
    assert_eq!(discarded_lens(&file), [102]);
    save(&file, Some(&few));
    assert!(discarded_lens(&file).is_empty());
    reopen(file, &few).await;
}

#[tokio::test(start_paused = true)]
async fn the_writer_saves_during_a_deletion_and_finishes_it_unasked() {
    let folder = tempfile::tempdir().unwrap();
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let node = tables.node().clone();
    let (file, _) = File::load(folder.path().join("tables"), &node, &[]).await.unwrap();
    let (few, many) = few_and_many(2, 200);
    save(&file, Some(&many));
    let supervisor = starlings_runtime::Supervisor::one_for_one();
    let _supervisor =
        supervisor.child(child(tables, Arc::clone(&file))).start(&node).await.unwrap();
    let until = async |is_reached: &dyn Fn() -> bool| {
        let began = tokio::time::Instant::now();
        while !is_reached() {
            assert!(began.elapsed() < DEADLINE);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    file.begin(&node, save_of(Some(&few)));
    until(&|| discarded_lens(&file) == [133]).await;
    file.begin(&node, save_of(None));
    until(&|| file.due.lock().is_none()).await;
    assert_eq!(discarded_lens(&file), [133]);
    until(&|| !file.is_deleting()).await;
    assert!(discarded_lens(&file).is_empty());
    assert!(size(&file) < 4 * MIB, "{}", size(&file));
}
