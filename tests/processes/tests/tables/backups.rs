//! Backups of a running cluster and their restore, in the library and in the shell.

use std::process::Command;

use serde_json::Value;
use starlings::commands::Commands;
use starlings::inspection::Query;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::tables::HaltReason;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_fixtures::memory::{start_tables, stored, three_voters};
use starlings_fixtures::rows::{add, committed_rows, put};
use starlings_fixtures::voters::{LIST, leader_first, numbers};

use crate::binary::starlings;
use crate::shell::{COOKIE, Shell};

/// Runs the program with `--json`, and returns its last answer.
fn run(args: &[&str]) -> Value {
    let mut command = Command::new(starlings());
    let output = command.args(args).arg("--json").env("STARLINGS_COOKIE", COOKIE).output().unwrap();
    let last = str::from_utf8(&output.stdout).unwrap().lines().last().unwrap_or_default();
    let answer: Value = serde_json::from_str(last).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(answer["ok"], output.status.success(), "{output:?}");
    answer
}

/// Goal: a follower's backup has every write that the leader has acknowledged, and a cluster that is restored from it has
/// those rows on all voters, no locks, and higher fencing tokens.
// promise: table.backup
// promise: table.restore
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_from_the_backup_of_a_follower() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let nodes =
        three_voters(&MemoryNetwork::default(), |_| TablesConfig::voters(LIST).in_memory()).await;
    let [leader, follower, other] = leader_first(nodes.into());
    let lock = leader.lock(["door"]).await.unwrap();
    let token = lock.token();
    put(&leader, 1, 1).await;
    assert_eq!(follower.tables().backup(&backup).await.unwrap().rows, 1);
    put(&leader, 2, 2).await;
    drop(lock);
    tokio::join!(leader.shutdown(), follower.shutdown(), other.shutdown());

    let config = |name: &str| stored(folder.path(), name).bootstrap(false);
    config("a").restore("a@h", &backup).await.unwrap();
    let [a, b, c] = three_voters(&MemoryNetwork::default(), config).await;
    for node in [&a, &b, &c] {
        assert_eq!(committed_rows(node).await, [(1, 1)]);
    }
    assert!(c.lock(["door"]).await.unwrap().token() > token);
    assert_eq!(add(&b, &numbers(&b).await, 1).await.unwrap(), 2);
}

/// Sequence: the backup was made after `set_voters`, and the files of two nodes are left in place at the restore.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_the_voters_and_halts_the_old_group_unless_it_is_for_another_cluster() {
    let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (backup, network) = (old.path().join("backup"), MemoryNetwork::default());
    let [a, b, c] = three_voters(&network, |name| stored(old.path(), name)).await;
    put(&a, 1, 1).await;
    until(DEADLINE, async || a.tables().set_voters(["b@h", "c@h"]).await.is_ok()).await.unwrap();
    until(DEADLINE, async || a.tables().backup(&backup).await.is_ok()).await.unwrap();
    tokio::join!(a.shutdown(), b.shutdown(), c.shutdown());

    let listed = |node: &Node| {
        let members = node.tables().voters().members.into_iter().filter(|it| it.is_listed);
        members.filter_map(|it| Some(it.node?.to_string())).collect::<Vec<_>>()
    };
    stored(new.path(), "drill").restore_from_other_cluster("a@h", &backup).await.unwrap();
    let drill = start_tables(&network, "a", stored(new.path(), "drill"), &[]).await;
    let b = start_tables(&network, "b", stored(old.path(), "b"), &[&drill]).await;
    let sees_split = async || {
        let problems = b.report(b.name(), Query::new("problems")).await;
        format!("{problems:?}").contains("TablesSplit")
    };
    until(DEADLINE, sees_split).await.unwrap();
    assert_eq!(committed_rows(&drill).await, [(1, 1)]);
    assert_eq!(listed(&drill), LIST);
    assert!(!matches!(b.tables().check_ready(), Err(TableError::Halted(_))));
    drill.shutdown().await;

    stored(new.path(), "a").restore("a@h", &backup).await.unwrap();
    let a = start_tables(&network, "a", stored(new.path(), "a"), &[&b]).await;
    let c = start_tables(&network, "c", stored(old.path(), "c"), &[&a, &b]).await;
    for node in [b, c] {
        let ready = || node.tables().check_ready();
        let has_halted =
            async || matches!(ready(), Err(TableError::Halted(HaltReason::Superseded)));
        until(DEADLINE, has_halted).await.unwrap();
    }
    assert_eq!(committed_rows(&a).await, [(1, 1)]);
    assert_eq!(listed(&a), ["b@h", "c@h"]);
}

#[test]
fn the_shell_backs_up_verifies_and_restores() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name).into_os_string().into_string().unwrap();
    let [local, fetched, file] = ["local", "fetched", "tables"].map(path);
    let mut shell = Shell::start_with("a@localhost", &["--tables", "a@localhost"], COOKIE);
    // Several chunks in all.
    for key in 0..20 {
        shell.until(&format!("table put t {key} \"{}\"", "x".repeat(40_000)), &true.into());
    }
    assert_eq!(shell.ok(&format!("backup {local}"))["rows"], 20);
    let there = format!("{}={}", shell.name, shell.address);
    let attach = |path: &str| run(&["attach", &there, "--eval", &format!("backup {path}")]);
    let summary = attach(&fetched)["value"].take();
    assert_eq!(summary["rows"], 20);
    assert_eq!(attach(folder.path().to_str().unwrap())["error"]["kind"], "Backup");
    shell.quit();

    assert_eq!(run(&["verify", &fetched])["value"], summary);
    assert_eq!(run(&["verify", &file])["error"]["kind"], "Backup");
    let options = ["--tables", "b@localhost", "--tables-file", &file];
    let restore = [&["restore", &fetched, "--name", "b@localhost"], &options[..]].concat();
    assert_eq!(run(&restore)["error"]["kind"], "Backup");
    let restore = [&restore[..], &["--other-cluster"]].concat();
    assert_eq!(run(&restore)["value"], summary);
    assert_eq!(run(&restore)["error"]["kind"], "Storage");
    let mut shell = Shell::start_with("b@localhost", &options, COOKIE);
    assert_eq!(shell.ok("table stats t")["rows"], 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_keeps_its_own_backup_command() {
    let node =
        Node::builder("a@localhost").listen("127.0.0.1:0").cookie(COOKIE).start().await.unwrap();
    let own = async |_node, _words: Vec<String>| Ok::<_, &str>("own");
    Commands::new().add("backup", "PATH", "its own", own).serve(&node).await.unwrap();
    let there = format!("a@localhost={}", node.address().unwrap());
    let attach = move || run(&["attach", &there, "--eval", "backup nightly"]);
    assert_eq!(tokio::task::spawn_blocking(attach).await.unwrap()["value"], "own");
}

/// Such a shell cannot tell a cluster that is down from no cluster.
#[test]
fn a_shell_without_tables_writes_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let eval = format!("backup {}", path.display());
    let answer = run(&["shell", "--name", "job@localhost", "--eval", &eval]);
    assert_eq!(answer["error"]["kind"], "NotShared");
    assert!(!path.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_command_of_the_program_does_not_hide_the_built_in_backup() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Node::builder("a@localhost").listen("127.0.0.1:0").cookie(COOKIE);
    let node =
        builder.tables(TablesConfig::voters(["a@localhost"]).in_memory()).start().await.unwrap();
    let own = async |_node, _words: Vec<String>| Ok::<_, &str>("own");
    Commands::new().add("backup status", "", "its own", own).serve(&node).await.unwrap();
    let there = format!("a@localhost={}", node.address().unwrap());
    let path = folder.path().join("backup");
    let lines = ["backup status".to_owned(), format!("backup {}", path.display())];
    let attach = move || lines.map(|line| run(&["attach", &there, "--eval", &line]));
    let [status, backup] = tokio::task::spawn_blocking(attach).await.unwrap();
    assert_eq!(status["value"], "own");
    assert!(path.exists(), "{backup}");
}
