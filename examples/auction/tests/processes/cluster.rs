//! Three processes of the program, in a folder and on ports of their own.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use auction::local::LocalCluster;
use tempfile::TempDir;

use crate::programs::Process;
use crate::{http, until};

pub struct Cluster {
    pub processes: [Option<Process>; 3],
    pub postgres: Option<String>,
    port: u16,
    folder: TempDir,
}

impl Cluster {
    /// Starts no process yet.
    pub fn new(postgres: Option<String>) -> Self {
        let port = crate::free_address().port();
        Self { processes: Default::default(), postgres, port, folder: TempDir::new().unwrap() }
    }

    pub fn command(&self) -> Command {
        let log = File::options().create(true).append(true).open(self.folder.path().join("log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_auction"));
        command.current_dir(&self.folder).args(["--port", &self.port.to_string()]);
        command.args(self.postgres.iter().flat_map(|url| ["--postgres", url]));
        command.env_remove("AUCTION_POSTGRES").stdout(Stdio::null()).stderr(log.unwrap());
        command
    }

    /// Starts the nodes that are not running, and waits until all are ready.
    pub fn start(&mut self) {
        let (data, postgres) = (self.folder.path().join("auction-data"), self.postgres.clone());
        let local = LocalCluster { host: [127, 0, 0, 1].into(), port: self.port, data, postgres };
        for node in 0..3 {
            if self.processes[node].is_none() {
                let mut command = self.command();
                local.configure(command.arg("--node"), node).unwrap();
                self.processes[node] = Some(Process(command.spawn().unwrap()));
            }
        }
        self.wait_until_ready();
    }

    pub fn wait_until_ready(&self) {
        for node in 0..3 {
            until(|| http::get(&self.observer(node), "/health/ready"), |it| it.0 == 200);
            until(|| http::get(&self.address(node), "/"), |it| it.0 == 200);
        }
    }

    pub fn kill(&mut self, node: usize) {
        self.processes[node] = None;
    }

    pub fn signal(&self, node: usize, signal: &str) {
        self.processes[node].as_ref().unwrap().signal(signal);
    }

    pub fn stop_gracefully(&mut self, node: usize) {
        self.signal(node, "-TERM");
        let mut process = self.processes[node].take().unwrap();
        assert!(until(|| process.0.try_wait().unwrap(), Option::is_some).unwrap().success());
    }

    pub fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.port + node as u16)
    }

    pub fn observer(&self, node: usize) -> String {
        self.address(node + 3)
    }

    /// The values of the observer's metric `name` whose labels contain `label`.
    pub fn metric(&self, node: usize, name: &str, label: &str) -> Vec<f64> {
        let (_, text) = http::get(&self.observer(node), "/metrics");
        let start = format!("starlings_{name}{{");
        let lines = text.lines().filter(|line| line.starts_with(&start) && line.contains(label));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
    }

    /// The number of shards of auctions that a node has.
    pub fn shards(&self, node: usize) -> f64 {
        self.metric(node, "keyed_shards", "auctions").iter().sum()
    }

    pub fn wait_until_mail_is_sent(&self) {
        let jobs = || ["jobs_waiting", "jobs_running"].map(|name| self.metric(0, name, "mail"));
        until(jobs, |jobs| *jobs == [[0.0], [0.0]]);
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("the nodes have logged:\n{}", self.log());
        }
    }
}
