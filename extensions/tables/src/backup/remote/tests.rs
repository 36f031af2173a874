use starlings_replication::internal::proto::batch;
use starlings_runtime::Incarnation;

use super::*;
use crate::testing::{DEADLINE, start};
use crate::{TablesConfig, verify_backup};

fn asker(number: u64) -> NodeInstance {
    NodeInstance { node: "shell@h".parse().unwrap(), incarnation: Incarnation(number) }
}

#[test]
fn the_bytes_of_questions_and_answers_are_frozen() {
    let question = Question { export: 7, is_first: true };
    assert_eq!(&Batch::of(BACKUP, Need::Required, &question)[..], [1, 19, 2, 7, 1]);
    assert_eq!(batch::encode(&Answer::Ok(Bytes::from_static(b"ab"))), b"\0\x02ab");
    let error = RemoteBackupError::new("k", "m".to_owned());
    assert_eq!(batch::encode(&Answer::Err(error)), b"\x01\x01k\x01m");
}

#[test]
fn exports_are_limited_and_each_asker_has_one() {
    let exports = Exports::default();
    let mut held: Vec<_> = (0..4).map(|number| exports.begin(&asker(number), 1).unwrap()).collect();
    assert!(exports.begin(&asker(4), 1).is_none());
    let _second = exports.begin(&asker(0), 2).unwrap();
    assert!(held[0].is_closed() && exports.find(&asker(0), 1).is_none());
    held.pop();
    assert!(exports.begin(&asker(4), 1).is_some());
}

#[tokio::test]
#[ignore = "real time"]
async fn a_fetched_backup_equals_a_local_one() {
    let folder = tempfile::tempdir().unwrap();
    let [fetched, local] = ["fetched", "local"].map(|name| folder.path().join(name));
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let table = tables.open::<u64, String>("texts").await.unwrap();
    for key in 0..3 {
        table.put(&key, &"x".repeat(400_000)).await.unwrap();
    }
    let summary = tables.backup_from(tables.node().name(), &fetched).await.unwrap();
    assert_eq!(summary, tables.backup(&local).await.unwrap());
    assert_eq!(summary, verify_backup(&fetched).await.unwrap());
    assert!(std::fs::read(fetched).unwrap() == std::fs::read(local).unwrap());
    let unknown = Question { export: 1, is_first: false };
    let refused = tables.ask_for_chunk(tables.node().name(), unknown).await.unwrap_err();
    assert!(refused.message.contains("dropped its snapshot"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn an_export_ends_when_its_asker_is_not_connected() {
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let (_sender, questions) = mpsc::channel(1);
    timeout(EXPORT_IDLE_MAX / 2, drive_export(tables, asker(1), questions)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_export_ends_when_its_asker_falls_silent() {
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let me = tables.node().instance().clone();
    let (_sender, questions) = mpsc::channel(1);
    timeout(DEADLINE, drive_export(tables, me, questions)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_quorum_names_the_cause_before_the_call_times_out() {
    let folder = tempfile::tempdir().unwrap();
    let tables = start("a@h", TablesConfig::voters(["a@h", "b@h"]).in_memory()).await;
    let refused = tables.backup_from(tables.node().name(), &folder.path().join("backup")).await;
    assert_eq!(refused.unwrap_err().kind, "NoQuorum");
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}
