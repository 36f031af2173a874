//! Three processes of the program, on ports of their own.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use starlings_fixtures::free_address;
use tempfile::TempDir;

use crate::programs::Process;
use crate::{http, local, metrics, until};

pub const NODES: [u16; 3] = [0, 1, 2];
const TOKEN: &str = "the-token-of-the-observer";
/// A short cookie would cause a warning.
const COOKIE: &str = "the-cookie-of-the-lobby";

pub struct Cluster {
    pub port: u16,
    pub variables: [Vec<(&'static str, String)>; 3],
    processes: [Option<Process>; 3],
    /// The working directory, which also has the log.
    folder: TempDir,
}

impl Cluster {
    pub fn new() -> Self {
        let (port, folder) = (free_address().port(), TempDir::new().unwrap());
        Self { port, variables: Default::default(), processes: Default::default(), folder }
    }

    pub fn command(&self) -> Command {
        let log = File::options().create(true).append(true).open(self.folder.path().join("log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_lobby"));
        // A node would warn that the tests' own variables are not settings.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("STARLINGS_")) {
            command.env_remove(name);
        }
        command.current_dir(&self.folder).env("STARLINGS_OBSERVER_TOKEN", TOKEN);
        command.stdout(Stdio::null()).stderr(log.unwrap());
        command
    }

    /// Starts the nodes that are not running, and waits until all are ready and connected.
    pub fn start(&mut self) {
        for node in NODES {
            let mut command = self.command();
            local::configure(command.arg("node"), node, self.port, COOKIE);
            command.envs(self.variables[usize::from(node)].clone());
            self.process(node).get_or_insert_with(|| Process(command.spawn().unwrap()));
        }
        self.wait_until_ready();
    }

    pub fn wait_until_ready(&self) {
        for node in NODES {
            until(|| http::get(&self.address(3 + node), "/health/ready").0, |code| *code == 200);
            until(|| self.metric(node, "peers", ""), |peers| *peers == 2);
        }
    }

    pub fn kill(&mut self, node: u16) {
        *self.process(node) = None;
    }

    pub fn signal(&mut self, node: u16, signal: &str) {
        self.process(node).as_ref().unwrap().signal(signal);
    }

    pub fn stop_gracefully(&mut self, node: u16) {
        self.signal(node, "-TERM");
        let mut process = self.process(node).take().unwrap();
        assert!(until(|| process.0.try_wait().unwrap(), Option::is_some).unwrap().success());
    }

    pub fn address(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.port + node)
    }

    pub fn observer_url(&self) -> String {
        format!("http://{}/#token={TOKEN}", self.address(3))
    }

    pub fn metric(&self, node: u16, name: &str, label: &str) -> u64 {
        metrics::sum(&self.address(3 + node), name, label)
    }

    pub fn has_made_files(&self) -> bool {
        fs::read_dir(&self.folder).unwrap().any(|entry| entry.unwrap().file_name() != "log")
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// The warnings and errors in the log, from the byte `start` on.
    pub fn warnings_from(&self, start: usize) -> Vec<String> {
        let is_warning = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ");
        self.log()[start..].lines().filter(is_warning).map(str::to_owned).collect()
    }

    fn process(&mut self, node: u16) -> &mut Option<Process> {
        &mut self.processes[usize::from(node)]
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("the nodes have logged:\n{}", self.log());
        }
    }
}
