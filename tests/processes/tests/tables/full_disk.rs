//! The way out of a full disk, on small volumes in memory.

#![cfg(target_os = "linux")]

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::process::Command;

use starlings::inspection::Query;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::tables::NoQuorumCause::DiskFull;
use starlings::until;
use starlings_fixtures::voters::{LIST, until_all_voters_up};
use starlings_fixtures::{DEADLINE, assert_fails, paused, reconnect, secs};
use starlings_jobs::prelude::*;
use tempfile::tempdir;

use crate::files::alone_in;
use crate::journal::JournalMethods as _;

/// The environment variable that passes the folder of the volumes to the child process.
const VOLUMES: &str = "STARLINGS_VOLUMES";

/// Runs a test again in a mount namespace of its own, and there returns a folder with the volumes `a`, `b` and `c` of 24 MiB.
fn volumes(test: &str) -> Option<PathBuf> {
    if let Some(folder) = std::env::var_os(VOLUMES) {
        return Some(folder.into());
    }
    let folder = tempdir().unwrap();
    let run = |then: &str| {
        let mount = "mkdir -p $it && mount -t tmpfs -o size=24m tmpfs $it || exit";
        let script = format!("for it in a b c; do {mount}; done; {then}");
        let mut child = Command::new("unshare");
        child.args(["-rm", "sh", "-c", &script]).arg(std::env::current_exe().unwrap()).arg(test);
        child.current_dir(folder.path()).env(VOLUMES, folder.path()).output()
    };
    if !run("true").is_ok_and(|output| output.status.success()) {
        starlings_fixtures::skip("`unshare` cannot mount a volume");
        return None;
    }
    let output = run("exec \"$0\" --exact \"full_disk::$1\"").unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("1 passed"), "{text}");
    None
}

/// Starts a node that has no threads of its own, so that the clock can be paused.
async fn start(network: &MemoryNetwork, name: &str, config: TablesConfig, peers: &[Node]) -> Node {
    let builder = paused::builder(network, name).full_mesh(false);
    let node = builder.tables(config).start().await.unwrap();
    for peer in peers {
        reconnect(&node, peer).await;
    }
    node
}

/// Starts a voter on each volume.
async fn three_voters_in(folder: &Path) -> (MemoryNetwork, Vec<Node>) {
    let (network, mut nodes) = (MemoryNetwork::default(), Vec::new());
    for name in ["a", "b", "c"] {
        let config = TablesConfig::voters(LIST).stored_in(folder.join(name).join("tables"));
        nodes.push(start(&network, name, config, &nodes).await);
    }
    until_all_voters_up(&nodes).await;
    (network, nodes)
}

async fn log(node: &Node) -> Table<u64, String> {
    until(DEADLINE, async || node.open_table::<u64, String>("log").await.is_ok()).await.unwrap();
    node.open_table("log").await.unwrap()
}

/// Writes rows from `first` on until the disk is full. Returns the next key and the error.
async fn fill(node: &Node, first: u64) -> (u64, TableError) {
    let table = log(node).await;
    for key in first..first + 2000 {
        let outcome = RefCell::new(None);
        let is_decided = async || {
            let put = table.put(&key, &"x".repeat(30_000)).await;
            let is_late = matches!(&put, Err(TableError::Unknown(_)))
                || matches!(&put, Err(TableError::NoQuorum(it)) if !matches!(it, DiskFull(_)));
            outcome.replace(put.err());
            !is_late
        };
        until(DEADLINE, is_decided).await.unwrap();
        if let Some(error) = outcome.take() {
            return (key, error);
        }
    }
    panic!("a volume of 24 MiB has taken 60 MB");
}

async fn until_rows_can_be_added(node: &Node) {
    let table = node.open_table::<u64, u64>("more").await.unwrap();
    let key = table.range(..).unwrap().count() as u64;
    until(DEADLINE, async || table.put(&key, &0).await.is_ok()).await.unwrap();
}

/// Takes all free space of a volume.
fn crowd(volume: &Path) {
    std::fs::write(volume.join("other"), vec![1; 25 << 20]).unwrap_err();
}

// promise: table.full: On a full disk, writes that add data are refused, and reads, removals, backups and restarts work.
#[tokio::test(start_paused = true)]
async fn removals_lead_out_of_a_full_disk_again_and_again() {
    let Some(folder) = volumes("removals_lead_out_of_a_full_disk_again_and_again") else { return };
    let (file, mut first, mut next) = (folder.join("a/tables"), 0, 0);
    let mut node = alone_in(&file).await.unwrap();
    for round in 0..4 {
        let error;
        (next, error) = fill(&node, next).await;
        assert!(error.to_string().contains("the disk is full"), "{error}");
        if round % 2 == 1 {
            node.shutdown().await;
            node = alone_in(&file).await.unwrap();
        }
        let summary = node.tables().backup(folder.join("backup")).await.unwrap();
        assert_eq!(summary.rows, next - first + round);
        drop(node.lock(["cleanup"]).await.unwrap());
        let table = log(&node).await;
        if round == 3 {
            table.clear().await.unwrap();
        } else {
            let middle = first.midpoint(next);
            for key in first..middle {
                assert!(table.remove(&key).await.unwrap());
            }
            first = middle;
        }
        until_rows_can_be_added(&node).await;
    }
}

// promise: table.full
#[tokio::test(start_paused = true)]
async fn a_disk_that_other_files_fill_still_allows_removals_and_then_a_backup() {
    let test = "a_disk_that_other_files_fill_still_allows_removals_and_then_a_backup";
    let Some(folder) = volumes(test) else { return };
    let (volume, file) = (folder.join("a"), folder.join("a/tables"));
    let node = alone_in(&file).await.unwrap();
    crowd(&volume);
    let (next, _) = fill(&node, 0).await;
    assert!(log(&node).await.remove(&0).await.unwrap());
    node.shutdown().await;

    // The other file takes the freed reserve too, so the node may not even get as far as its first read.
    crowd(&volume);
    let node = alone_in(&file).await.unwrap();
    assert_eq!(node.tables().backup(folder.join("backup")).await.unwrap().rows, next - 1);
    std::fs::remove_file(volume.join("other")).unwrap();
    log(&node).await;
    until_rows_can_be_added(&node).await;
}

// promise: table.full
#[tokio::test(start_paused = true)]
async fn a_node_without_a_file_does_not_overfill_the_voters() {
    let Some(folder) = volumes("a_node_without_a_file_does_not_overfill_the_voters") else {
        return;
    };
    let (network, nodes) = three_voters_in(&folder).await;
    let d = start(&network, "d", TablesConfig::voters(LIST).in_memory(), &nodes).await;
    assert_fails!(Err::<(), _>(fill(&d, 0).await.1), TableError::NoQuorum(DiskFull(_)));
    until(DEADLINE, async || d.tables().drop_table("log").await.is_ok()).await.unwrap();
    until_rows_can_be_added(&d).await;
    until_all_voters_up(&nodes).await;
}

#[remote(name = "test.clean_up")]
async fn clean_up(_job: Job, node: &Node) -> Result<(), TableError> {
    node.tables().drop_table("log").await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_queue_gets_a_dispatcher_on_a_full_disk() {
    let Some(folder) = volumes("a_queue_gets_a_dispatcher_on_a_full_disk") else { return };
    let node = alone_in(&folder.join("a/tables")).await.unwrap();
    log(&node).await;
    node.queue("chores").add(clean_up, ()).await.unwrap();
    fill(&node, 0).await;
    let (queue, worker) = (Queue::new("chores"), Worker::of("chores").job(clean_up));
    let tree = Supervisor::one_for_one().child(queue.into_child()).child(worker.into_child());
    tree.start(&node).await.unwrap();
    until(DEADLINE, async || node.open_table::<u64, u64>("more").await.is_ok()).await.unwrap();
    until_rows_can_be_added(&node).await;
}

/// Sequence: other files leave no room for a reserve on two voters, and an actor on the third then grows its state.
#[tokio::test(start_paused = true)]
async fn a_state_that_cannot_grow_names_the_full_disk_and_is_saved_once_there_is_room() {
    let test = "a_state_that_cannot_grow_names_the_full_disk_and_is_saved_once_there_is_room";
    let Some(folder) = volumes(test) else { return };
    let others = ["a/other", "b/other"].map(|name| folder.join(name));
    others.iter().for_each(|path| std::fs::write(path, vec![1; 17 << 20]).unwrap());
    let (_network, nodes) = three_voters_in(&folder).await;
    let (journal, _) = crate::journal::start(&nodes[2]).await;
    assert_fails!(journal.book(1).await.unwrap(), TableError::NoQuorum(DiskFull(_)));

    // The paused clock advances only if the retries of the persisted state pause.
    journal.push(2).unwrap();
    tokio::time::sleep(secs(3)).await;
    let problems = nodes[2].report(nodes[2].name(), Query::new("problems")).await.unwrap();
    assert!(format!("{problems:?}").contains("is full"), "{problems:?}");
    others.iter().for_each(|path| std::fs::remove_file(path).unwrap());
    until(DEADLINE, async || crate::journal::stored(&nodes[2]).await == [2]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_mounted_on_its_own_ignores_the_volume_of_its_folder() {
    let test = "a_file_that_is_mounted_on_its_own_ignores_the_volume_of_its_folder";
    let Some(folder) = volumes(test) else { return };
    let files = ["a/tables", "b/tables"].map(|name| folder.join(name));
    alone_in(&files[0]).await.unwrap().shutdown().await;
    std::fs::write(&files[1], []).unwrap();
    assert!(Command::new("mount").arg("--bind").args(&files).status().unwrap().success());
    crowd(&folder.join("b"));
    until_rows_can_be_added(&alone_in(&files[1]).await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn another_file_with_the_name_of_the_reserve_is_left_alone() {
    let folder = tempdir().unwrap();
    let other = folder.path().join("tables.reserve");
    std::fs::write(&other, "notes").unwrap();
    until_rows_can_be_added(&alone_in(&folder.path().join("tables")).await.unwrap()).await;
    assert!(std::fs::read(other).unwrap() == b"notes");
}
