//! Three processes of `notebook-node`. `.ci/upgrade` names that of the previous release in `STARLINGS_PREVIOUS_NOTEBOOK`.

use std::collections::BTreeSet;

use starlings::until;
use tempfile::TempDir;
use tokio::process::Child;

use crate::processes::{DEADLINE, Trio, tell};

pub(super) const CURRENT: &str = env!("CARGO_BIN_EXE_notebook-node");

pub(super) fn previous() -> String {
    std::env::var("STARLINGS_PREVIOUS_NOTEBOOK").unwrap()
}

pub(super) struct Nodes {
    trio: Trio,
    processes: [Child; 3],
    request_count: u64,
    _folder: TempDir,
}

impl Nodes {
    pub(super) fn start(program: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::new(folder.path().display().to_string());
        let processes = [0, 1, 2].map(|node| trio.start(node, program));
        Self { trio, processes, request_count: 0, _folder: folder }
    }

    pub(super) async fn shut_down(&mut self, node: usize) {
        // This closes the node's input first.
        assert!(self.processes[node].wait().await.unwrap().success());
    }

    pub(super) async fn kill(&mut self, node: usize) {
        self.processes[node].kill().await.unwrap();
    }

    pub(super) fn restart(&mut self, node: usize, program: &str) {
        self.processes[node] = self.trio.start(node, program);
    }

    pub(super) async fn tell(&mut self, node: usize, command: &str, number: u64) {
        tell(&mut self.processes[node], command, number).await;
    }

    /// Gives a node a command, and waits until it has printed the answer with the same number.
    pub(super) async fn ask(&mut self, node: usize, command: &str, number: u64, answer: &str) {
        self.tell(node, command, number).await;
        let outcome = until(DEADLINE, async || self.printed(answer).contains(&number)).await;
        assert!(outcome.is_ok(), "node {node} has not answered `{command} {number}`");
    }

    /// Like [`Nodes::ask`], with a number that is higher than those of earlier requests.
    pub(super) async fn request(&mut self, node: usize, command: &str, answer: &str) {
        self.request_count += 1;
        self.ask(node, command, self.request_count, answer).await;
    }

    pub(super) fn printed(&self, word: &str) -> BTreeSet<u64> {
        self.trio.printed(word)
    }

    pub(super) fn forget(&self, word: &str) {
        self.trio.forget(word);
    }
}
