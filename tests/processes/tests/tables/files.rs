//! Tables that are stored in real files.

use std::path::Path;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::tables::{HaltReason, VALUE_BYTES_MAX};
use starlings::{StartNodeError, until};
use starlings_fixtures::memory::{self, stored};
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{numbers, until_all_voters_up};
use starlings_fixtures::{DEADLINE, assert_fails};
use tempfile::tempdir;

pub(crate) async fn alone_in(file: &Path) -> Result<Node, StartNodeError> {
    Node::builder("a@h").tables(TablesConfig::alone().stored_in(file)).start().await
}

// promise: table.stored
#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_its_own_finds_its_rows_and_none_of_its_locks() {
    let (folder, mut tokens) = (tempdir().unwrap(), Vec::new());
    for incarnation in 0..3 {
        let node = alone_in(&folder.path().join("a")).await.unwrap();
        let table = numbers(&node).await;
        assert_eq!(table.range(..).unwrap().count() as u64, incarnation);
        table.put(&incarnation, &1).await.unwrap();
        let lock = node.lock(["x"]).timeout(std::time::Duration::ZERO).await.unwrap();
        tokens.push(lock.token());
        node.shutdown().await;
    }
    assert!(tokens.is_sorted_by(|one, next| one < next));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_takes_the_time_of_an_election() {
    tokio::join!(a_backup_halts(), all_go_back_to_a_backup());
}

/// Follows the manual's steps for restoring all nodes from a backup.
async fn all_go_back_to_a_backup() {
    let (folder, restored, network) =
        (tempdir().unwrap(), tempdir().unwrap(), MemoryNetwork::default());
    let [a, b, c] = memory::three_voters(&network, |name| stored(folder.path(), name)).await;
    put(&b, 1, 1).await;
    b.shutdown().await;
    std::fs::copy(folder.path().join("b"), restored.path().join("b")).unwrap();
    put(&a, 2, 2).await;
    let token = a.lock(["x"]).await.unwrap().token();
    a.shutdown().await;
    c.shutdown().await;
    let b = memory::start_tables(&network, "b", stored(restored.path(), "b"), &[]).await;
    until(DEADLINE, async || b.tables().reform().await.is_ok()).await.unwrap();
    let a = memory::start_tables(&network, "a", stored(restored.path(), "a"), &[&b]).await;
    let c = memory::start_tables(&network, "c", stored(restored.path(), "c"), &[&a, &b]).await;
    until_all_voters_up(&[a.clone(), b, c]).await;
    assert_eq!(committed_rows(&a).await, [(1, 1)]);
    assert!(a.lock(["x"]).await.unwrap().token() > token);
}

async fn a_backup_halts() {
    let (folder, network) = (tempdir().unwrap(), MemoryNetwork::default());
    let (file, backup) = (folder.path().join("c"), folder.path().join("backup"));
    let [a, b, c] = memory::three_voters(&network, |name| stored(folder.path(), name)).await;
    let restart =
        async || memory::start_tables(&network, "c", stored(folder.path(), "c"), &[&a, &b]).await;
    c.shutdown().await;
    std::fs::copy(&file, &backup).unwrap();
    let c = restart().await;
    put(&c, 1, 1).await;
    c.shutdown().await;
    std::fs::copy(&backup, &file).unwrap();
    let c = restart().await;
    assert_fails!(
        c.open_table::<u64, i64>("numbers").await,
        TableError::Halted(HaltReason::Backup)
    );
    c.shutdown().await;
    std::fs::remove_file(&file).unwrap();
    let c = restart().await;
    assert_eq!(committed_rows(&c).await, [(1, 1)]);
    until_all_voters_up(&[a, b, c]).await;
}

/// Goal: an unusable file is refused with an error that names it, and is left unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_in_use_torn_or_of_another_node_is_refused() {
    let folder = tempdir().unwrap();
    let file = folder.path().join("a");
    let refused = |started: Result<Node, StartNodeError>| match started {
        Err(StartNodeError::Tables(TableError::Storage { path, why })) if path == file => why,
        other => panic!("{other:?}"),
    };
    let node = alone_in(&file).await.unwrap();
    put(&node, 1, 1).await;
    assert!(refused(alone_in(&file).await).contains("already open"));
    node.shutdown().await;
    let other = Node::builder("b@h").tables(stored(folder.path(), "a")).start().await;
    assert!(refused(other).starts_with("the file belongs to the node a@h: start this node"));
    let whole = std::fs::read(&file).unwrap();
    let cache = include_bytes!("../it/durable/format-2-all.redb");
    for bytes in [&whole[..whole.len() / 3], b"no database", b"", cache] {
        std::fs::write(&file, bytes).unwrap();
        refused(alone_in(&file).await);
        assert!(std::fs::read(&file).unwrap() == bytes);
    }
    std::fs::write(&file, &whole[..3 << 20]).unwrap();
    assert!(refused(alone_in(&file).await).contains("truncated"));
    std::fs::write(&file, whole).unwrap();
    assert_eq!(committed_rows(&alone_in(&file).await.unwrap()).await, [(1, 1)]);
}

/// The environment variable that passes the file's path to the child process with the full disk.
const LIMITED: &str = "STARLINGS_LIMITED";

/// Goal: a full disk is reported and loses nothing, and writes continue once there is space again.
/// Method: the test runs itself in a child process with a file size limit, which that process later lifts.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_waited_for() {
    if let Some(file) = std::env::var_os(LIMITED) {
        return fill(Path::new(&file)).await;
    }
    let folder = tempdir().unwrap();
    // Blocks of 512 or 1024 bytes.
    let limited = "trap '' XFSZ; ulimit -S -f 12000; exec \"$0\" --exact \"$1\"";
    let mut child = tokio::process::Command::new("sh");
    child.args(["-c", limited]).arg(std::env::current_exe().unwrap());
    child.arg("files::a_full_disk_is_waited_for").env(LIMITED, folder.path().join("a"));
    let output = child.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    let node = alone_in(&folder.path().join("a")).await.unwrap();
    let big = node.open_table::<u8, String>("big").await.unwrap();
    assert_eq!(committed_rows(&node).await, [(0, big.range(..).unwrap().count() as i64)]);
}

async fn fill(file: &Path) {
    let node = alone_in(file).await.unwrap();
    let (big, mut count) = (node.open_table::<u8, String>("big").await.unwrap(), 0);
    let write = loop {
        match big.put(&count, &"x".repeat(VALUE_BYTES_MAX / 2)).await {
            Err(TableError::Unknown(write)) => break write,
            written => count += written.map(|()| 1).unwrap(),
        }
    };
    assert_fails!(big.put(&255, &String::new()).await, TableError::Storage { .. });
    assert!(big.get(&0).unwrap().is_some());
    let mut lift = std::process::Command::new("prlimit");
    lift.args([format!("--pid={}", std::process::id()), "--fsize=unlimited".to_owned()]);
    assert!(lift.status().unwrap().success());
    count += u8::from(write.settle().await.unwrap());
    put(&node, 0, count.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_its_own_goes_back_to_a_backup_and_its_tokens_rise() {
    let folder = tempdir().unwrap();
    let (file, backup) = (folder.path().join("a"), folder.path().join("backup"));
    let mut tokens = Vec::new();
    for incarnation in 0..2 {
        let node = alone_in(&file).await.unwrap();
        put(&node, incarnation, 1).await;
        tokens.push(node.lock(["x"]).await.unwrap().token());
        node.shutdown().await;
        if incarnation == 0 {
            std::fs::copy(&file, &backup).unwrap();
        }
    }
    std::fs::copy(&backup, &file).unwrap();
    let node = alone_in(&file).await.unwrap();
    let old = node.lock(["x"]).await.unwrap();
    node.tables().reform().await.unwrap();
    tokens.push(node.lock(["x"]).timeout(std::time::Duration::ZERO).await.unwrap().token());
    assert!(tokens.is_sorted_by(|one, next| one < next) && !old.is_held());
    node.shutdown().await;
    assert_eq!(committed_rows(&alone_in(&file).await.unwrap()).await, [(0, 1)]);
}

/// Method: a copy of a running node's file is what a kill would leave.
#[tokio::test(flavor = "multi_thread")]
async fn damage_to_the_last_write_before_a_kill_is_noticed() {
    let folder = tempdir().unwrap();
    let (file, image) = (folder.path().join("a"), folder.path().join("image"));
    let node = alone_in(&file).await.unwrap();
    node.open_table::<u8, String>("texts")
        .await
        .unwrap()
        .put(&1, &"acknowledged".to_owned())
        .await
        .unwrap();
    let mut bytes = std::fs::read(&file).unwrap();
    let at = bytes.windows(12).position(|it| it == b"acknowledged").unwrap();
    bytes[at] ^= 1;
    std::fs::write(&image, bytes).unwrap();
    assert_fails!(alone_in(&image).await, StartNodeError::Tables(TableError::Storage { why, .. })
        if why.contains("no other voter has the rows"));
    let sole_voter = Node::builder("a@h").tables(TablesConfig::voters(["a@h"]).stored_in(&image));
    assert_fails!(sole_voter.start().await, StartNodeError::Tables(TableError::Storage { why, .. })
        if why.contains("no other voter has the rows"));
}

/// Goal: the other voters know the renamed node by its new name, also while it is down.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_renamed_while_it_ran_on_its_own_grows_to_three() {
    let (folder, network) = (tempdir().unwrap(), MemoryNetwork::default());
    for (name, key) in [("first", 1), ("a", 2)] {
        let config = TablesConfig::alone().stored_in(folder.path().join("a"));
        let node = memory::start_tables(&network, name, config, &[]).await;
        put(&node, key, 1).await;
        node.shutdown().await;
    }
    let [a, b, _c] = memory::three_voters(&network, |name| stored(folder.path(), name)).await;
    tokio::time::timeout(DEADLINE, b.tables().all_voters_ready()).await.unwrap().unwrap();
    a.shutdown().await;
    assert_eq!(committed_rows(&b).await, [(1, 1), (2, 1)]);
    assert!(b.tables().voters().members.iter().map(|it| it.votes && it.is_listed).eq([true; 3]));
}

/// Sequence: a copy of a file is opened by a node without a list of voters, which may have any name. That node then
/// restarts with the list.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_the_copy_of_a_file_halts_when_it_meets_the_owner() {
    let (folder, network) = (tempdir().unwrap(), MemoryNetwork::default());
    let [own, copy] = ["a", "b"].map(|name| folder.path().join(name));
    let a = memory::start_tables(&network, "a", TablesConfig::alone().stored_in(&own), &[]).await;
    put(&a, 1, 1).await;
    a.shutdown().await;
    std::fs::copy(&own, &copy).unwrap();
    let b = memory::start_tables(&network, "b", TablesConfig::alone().stored_in(&copy), &[]).await;
    committed_rows(&b).await;
    b.shutdown().await;
    let a = memory::start_tables(&network, "a", stored(folder.path(), "a"), &[]).await;
    let b = memory::start_tables(&network, "b", stored(folder.path(), "b"), &[&a]).await;
    let has_halted =
        async || matches!(b.tables().ready().await, Err(TableError::Halted(HaltReason::Twin)));
    until(DEADLINE, has_halted).await.unwrap();
    assert_eq!(committed_rows(&a).await, [(1, 1)]);
}

/// Sequence: the file is moved away, so that no save succeeds, and one write stays in doubt.
#[tokio::test(start_paused = true)]
async fn a_sole_voter_that_cannot_save_backs_up_the_acknowledged_rows() {
    let folder = tempdir().unwrap();
    let [file, moved, backup] = ["a", "moved", "backup"].map(|name| folder.path().join(name));
    let node = alone_in(&file).await.unwrap();
    let table = numbers(&node).await;
    table.put(&1, &1).await.unwrap();
    std::fs::rename(&file, moved).unwrap();
    assert_fails!(table.put(&2, &2).await, TableError::Unknown(_));
    assert_eq!(node.tables().backup(backup).await.unwrap().rows, 1);
}
