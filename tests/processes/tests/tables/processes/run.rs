//! One run of a cluster under load: its start, its final reads, and the verdict on its history.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs;
use std::sync::Arc;

use porcupine_rs::CheckResult;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_processes::teller::{Answer, Ask, Source, Step};
use tokio::time::Instant;

use super::clients::{Clients, Workload};
use super::tellers::{ALL, Program, Tellers};
use super::{linearizable, seed, serializable};

/// If the test fails, dropping the run keeps the history, the logs and the files of the nodes.
pub(super) struct Run {
    pub(super) tellers: Arc<Tellers>,
    pub(super) clients: Clients,
    began: Instant,
}

impl Run {
    pub(super) async fn start(program: &Program, workloads: &[Workload]) -> Self {
        Self::start_on(program, workloads, None).await
    }

    /// Each node begins with a copy of `file`, if there is one.
    pub(super) async fn start_on(
        program: &Program,
        workloads: &[Workload],
        file: Option<&[u8]>,
    ) -> Self {
        let began = Instant::now();
        let tellers = Tellers::start(program, file).await;
        let clients = Clients::start(&tellers, workloads, seed());
        Self { tellers, clients, began }
    }

    /// Prints an event with its moment in the history.
    pub(super) fn note(&self, event: impl Display) {
        let seconds = self.began.elapsed().as_secs_f32();
        println!("{seconds:6.1} s, moment {}: {event}", self.tellers.history.tick());
    }

    /// Stops the clients, reads everything back, and fails unless both checkers accept the history.
    pub(super) async fn judge(mut self) {
        self.clients.progress(&ALL, &self.clients.workloads).await;
        self.clients.stop().await;
        self.note("the clients have stopped");
        self.read_back().await;
        let history = &self.tellers.history;
        let answered = until(DEADLINE, async || history.pending().is_empty()).await;
        assert!(answered.is_ok(), "never answered: {:?}", history.pending());

        let operations = history.operations();
        let report = serializable::check(&operations);
        for anomaly in report.anomalies.values().filter_map(|of_one_type| of_one_type.first()) {
            println!("{}: {}", anomaly.kind, anomaly.explanation);
        }
        assert_eq!(report.valid, adya::Valid::True, "lists: {:?}", report.anomaly_types);
        assert_eq!(linearizable::check(&operations), CheckResult::Ok, "lock");
        self.compare_watchers().await;
        self.note(format_args!("both checkers accept the {} operations", operations.len()));
    }

    /// Adds a last read of every list to the history, so that each lost write contradicts some read.
    async fn read_back(&self) {
        let mut rows = BTreeSet::new();
        let mut ledgers = BTreeSet::new();
        for operation in self.tellers.history.operations() {
            let keys =
                if matches!(operation.ask, Ask::Enter { .. }) { &mut ledgers } else { &mut rows };
            for step in serializable::steps_of(&operation.ask) {
                if let Step::Append { key, .. } = step {
                    keys.insert(key);
                }
            }
        }
        for keys in Vec::from_iter(rows).chunks(100) {
            for node in ALL {
                let read = |_| Ask::Read { source: Source::Fresh, keys: keys.to_vec() };
                self.tellers.insist(node, read).await;
            }
        }
        for key in ledgers {
            self.tellers.insist(0, |element| Ask::Enter { key, element }).await;
        }
    }

    async fn compare_watchers(&self) {
        for node in ALL {
            let are_equal = async || {
                let answer = self.tellers.query(node, Ask::Audit).await;
                matches!(answer, Answer::Audited { table, watched } if table == watched)
            };
            let waited = until(DEADLINE, are_equal).await;
            assert!(waited.is_ok(), "the watcher on node {node} does not have the table's rows");
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let Tellers { folder, history, .. } = &*self.tellers;
        for (kind, count) in history.counts() {
            println!("{count:8} {kind}");
        }
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(folder);
            return;
        }
        let operations = history.operations();
        let lines: Vec<_> = operations.iter().map(|it| serde_json::json!(it).to_string()).collect();
        let written = fs::write(folder.join("elle.json"), serializable::to_elle(&operations))
            .and_then(|()| fs::write(folder.join("operations.jsonl"), lines.join("\n")));
        match written {
            Ok(()) => println!("seed {}; the history is in {}", seed(), folder.display()),
            Err(error) => println!("cannot write the history to {}: {error}", folder.display()),
        }
    }
}
