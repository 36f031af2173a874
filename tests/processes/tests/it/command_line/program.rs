//! Runs the program in a home directory of its own, without the machine's port mapper.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::Value;
use starlings_fixtures::{DEADLINE, log_to};
use tempfile::{NamedTempFile, TempDir};
use tokio::time::Instant;

pub(crate) const COOKIE: &str = "command line";

pub(crate) struct Home(TempDir);

impl Home {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn starlings(&self, args: &[&str]) -> Command {
        let mut command = Command::new(crate::binary::starlings());
        let home = self.0.path();
        command.args(args).current_dir(home).env("HOME", home).env("USERPROFILE", home);
        command.env("STARLINGS_COOKIE", COOKIE).env("STARLINGS_NAMES", "off");
        command.env_remove("STARLINGS_DISCOVER").env_remove("RUST_LOG");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// A node for [`Running::start`] that runs at most one command first.
    pub(crate) fn shell(&self, name: &str, first: &str) -> Command {
        let mut command = self.starlings(&["shell", "--json", "--name", name, "--eval", first]);
        command.stderr(Stdio::null());
        command
    }
}

/// A shell that reads commands until it is dropped.
pub(crate) struct Running {
    child: Child,
    answers: Lines<BufReader<ChildStdout>>,
    pub(crate) address: String,
}

impl Running {
    /// Returns after the commands of `--eval` have succeeded.
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut running = Self { child, answers, address: String::new() };
        running.address = running.answer()["address"].as_str().unwrap().to_owned();
        writeln!(running.child.stdin.as_ref().unwrap(), "nodes hidden").unwrap();
        while !running.answer().is_array() {}
        running
    }

    pub(crate) fn ok(&mut self, line: &str) {
        writeln!(self.child.stdin.as_ref().unwrap(), "{line}").unwrap();
        self.answer();
    }

    fn answer(&mut self) -> Value {
        let mut answer = json_of(&self.answers.next().unwrap().unwrap());
        assert_eq!(answer["ok"], true, "{answer}");
        answer["value"].take()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// What the nodes of this thread log.
pub(crate) struct Log(NamedTempFile);

impl Default for Log {
    fn default() -> Self {
        Self(NamedTempFile::new().unwrap())
    }
}

impl Log {
    pub(crate) fn capture(&self) -> impl Drop {
        let log = tracing_subscriber::fmt().with_ansi(false);
        log_to(log.with_writer(self.0.reopen().unwrap()).finish())
    }

    pub(crate) fn text(&self) -> String {
        std::fs::read_to_string(self.0.path()).unwrap()
    }
}

/// Returns the exit status, the standard output and the standard error.
pub(crate) fn run(mut command: Command) -> (i32, String, String) {
    let ended = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (ended.status.code().unwrap(), text(ended.stdout), text(ended.stderr))
}

pub(crate) fn json_of(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{line:?}: {error}"))
}

#[track_caller]
pub(crate) fn until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < DEADLINE, "the condition did not come true in time");
        std::thread::yield_now();
    }
}
