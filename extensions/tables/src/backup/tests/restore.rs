use super::*;
use crate::proto::wire::Position;

/// A backup of the only voter `a@h`, made while it held the lock `door`. The table `stock` has the index `by_count`.
/// A new format must change neither this file nor its test.
const FORMAT_1: &[u8] = include_bytes!("format-1.backup");

async fn stock_of(tables: &Tables) -> Vec<(String, u32)> {
    let stock = tables.open::<String, u32>("stock").await.unwrap();
    stock.fresh().await.unwrap().range(..).map(Result::unwrap).collect()
}

// promise: table.restore
#[tokio::test]
async fn format_1_is_restored() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    fs::write(&backup, FORMAT_1).unwrap();
    let config = TablesConfig::voters(["a@h"]).stored_in(folder.path().join("tables"));
    let summary = config.restore("a@h", &backup).await.unwrap();
    assert_eq!((summary.tables, summary.rows), (1, 2));
    let tables = start("a@h", config).await;
    assert_eq!(stock_of(&tables).await, [("rice".to_owned(), 9), ("tea".to_owned(), 7)]);
    assert_eq!(tables.open::<u64, u32>("stock").await.unwrap_err().kind(), "WrongKey");
    let stock = tables.open::<String, u32>("stock").await.unwrap();
    let by_count = stock.index("by_count", |count| *count).unwrap();
    assert_eq!(by_count.get(&7).unwrap(), [("tea".to_owned(), 7)]);
    stock.put("tea", &6).await.unwrap();
    assert!(stock.snapshot().unwrap().stats().version > summary.version);
    assert!(tables.view().unwrap().rows.get(LOCKS, b"door").is_none());
    drop(tables.lock(["door"]).await.unwrap());
}

/// Goal: the only voter of a list of three keeps the restored rows and writes, in a group that is later than the backup's
/// even if the clock has gone back.
// promise: table.restore
#[tokio::test]
async fn a_restored_voter_leads_a_later_group() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let old = Group { began: u64::MAX / 2, ..GROUP };
    let mut rows = Rows::default();
    fill(&mut rows, "t", 0..2, 3);
    let encoder = Encoder::new(&View { rows, index: 5, group: old }, vec!["c@h".to_owned()]);
    fs::write(&backup, encoder.flatten().collect::<Vec<_>>()).unwrap();
    let config = TablesConfig::voters(["c@h", "a@h", "b@h"]).stored_in(folder.path().join("a"));
    config.restore("a@h", &backup).await.unwrap();
    assert_eq!(names_in(folder.path()), ["a", "backup"]);

    let tables = start("a@h", config.bootstrap(false)).await;
    let view = tables.fresh_view().await.unwrap();
    assert!(view.group.began > old.began && view.group.family != old.family);
    assert_eq!(view.rows.table("t").unwrap().rows.len(), 2);
    let head = tables.driver().read(|state| state.snapshot().unwrap().head);
    assert!(head.last > Position { term: 1, index: 6 } && head.config.voters.len() == 1);
    tables.open::<u64, u64>("new").await.unwrap().put(&1, &1).await.unwrap();
}

/// Sequence: one backup is restored twice, and the same row is written after each restore.
// promise: table.restore
#[tokio::test]
async fn versions_rise_across_restores() {
    let folder = tempfile::tempdir().unwrap();
    let (backup, mut versions) = (folder.path().join("backup"), Vec::new());
    fs::write(&backup, FORMAT_1).unwrap();
    for name in ["first", "second"] {
        let config = TablesConfig::voters(["a@h"]).stored_in(folder.path().join(name));
        config.restore("a@h", &backup).await.unwrap();
        let table = start("a@h", config).await.open::<u8, u8>("pages").await.unwrap();
        for value in 0..2 {
            table.put(&0, &value).await.unwrap();
            versions.push(table.fetch_versioned(&0).await.unwrap().unwrap().version);
        }
    }
    assert!(versions.is_sorted_by(|one, next| one < next), "{versions:?}");
}

// promise: table.restore
#[tokio::test]
async fn a_refused_restore_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [backup, cut, file] = ["backup", "cut", "tables"].map(|name| folder.path().join(name));
    fs::write(&backup, small()).unwrap();
    fs::write(&cut, &small()[..60]).unwrap();
    let config = |list: &[&str]| TablesConfig::voters(list).stored_in(&file);
    let alone = TablesConfig::alone().stored_in(&file);
    let ours = config(&["b@h", "a@h"]);

    assert_refused(ours.restore("b@h", &backup).await, "Backup", "only a@h");
    assert_refused(ours.restore_from_other_cluster("z@h", &backup).await, "Backup", "only a@h");
    assert_refused(ours.restore("a@h", &cut).await, "Backup", "truncated");
    assert_refused(ours.restore("", &backup).await, "Backup", "invalid node name");
    assert_refused(config(&[]).restore("a@h", &backup).await, "BadList", "0 nodes");
    assert_refused(config(&["x@h"]).restore("x@h", &backup).await, "Backup", "another cluster");
    assert_refused(alone.restore("a@h", &backup).await, "Backup", "pass --tables a@h,");
    let in_memory = TablesConfig::voters(["a@h"]);
    assert_refused(in_memory.restore("a@h", &backup).await, "Backup", "stored_in");
    let lost = in_memory.stored_in(folder.path().join("no/such"));
    assert_refused(lost.restore("a@h", &backup).await, "Storage", "such");
    assert_eq!(names_in(folder.path()), ["backup", "cut"]);

    alone.restore_from_other_cluster("x@h", &backup).await.unwrap();
    let tables = start("x@h", alone.clone()).await;
    assert_refused(ours.restore("a@h", &backup).await, "Storage", "already exists");
    assert_refused(tables.backup(&file).await, "Backup", "not replaced");
    tables.open::<u64, u64>("new").await.unwrap().put(&1, &1).await.unwrap();

    assert_refused(tables.backup(&backup).await, "Backup", "use a new path");
    let backup = folder.path().join("later");
    tables.backup(&backup).await.unwrap();
    let again = alone.stored_in(folder.path().join("again"));
    assert_eq!(again.restore("y@h", &backup).await.unwrap().rows, 3);
}

/// Sequence: the operator forgets the list of voters, and tries to restore on every voter.
// promise: table.restore
#[tokio::test]
async fn without_a_list_only_the_first_voter_of_the_backup_restores() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let view = View { rows: Rows::default(), index: 5, group: GROUP };
    let encoder = Encoder::new(&view, ["a@h", "b@h", "c@h"].map(String::from).into());
    fs::write(&backup, encoder.flatten().collect::<Vec<_>>()).unwrap();
    let alone = |name| TablesConfig::alone().stored_in(folder.path().join(name));
    for name in ["b@h", "c@h"] {
        assert_refused(alone(name).restore(name, &backup).await, "Backup", "--tables a@h,b@h,c@h");
        let forced = alone(name).restore_from_other_cluster(name, &backup).await;
        assert_refused(forced, "Backup", "only a@h");
    }
    alone("a@h").restore_from_other_cluster("a@h", &backup).await.unwrap();

    let without_a = TablesConfig::voters(["b@h", "c@h"]).stored_in(folder.path().join("b"));
    without_a.restore_from_other_cluster("b@h", &backup).await.unwrap();
}

/// The only blocking thread is kept busy from the creation of the temporary file on, so it cannot remove that file.
#[test]
fn a_cancelled_restore_leaves_nothing_even_before_its_thread_ends() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    fs::write(&backup, small()).unwrap();
    let config = TablesConfig::voters(["a@h"]).stored_in(folder.path().join("tables"));
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
    runtime.unwrap().block_on(async {
        let mut restore = Box::pin(config.restore("a@h", &backup));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        loop {
            // This runs after the step that the last poll has queued, and holds back the next step.
            let (release, released) = std::sync::mpsc::channel::<()>();
            let (report, has_begun) = tokio::sync::oneshot::channel();
            tokio::task::spawn_blocking(move || (report.send(()), released.recv()));
            has_begun.await.unwrap();
            assert!(restore.as_mut().poll(&mut context).is_pending());
            if names_in(folder.path()).len() > 1 {
                drop(restore);
                assert_eq!(names_in(folder.path()), ["backup"]);
                return;
            }
            drop(release);
        }
    });
}
