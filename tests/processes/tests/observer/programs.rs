//! Running other programs. The tests of `examples/auction` use this file too.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use starlings_fixtures::{send_signal, skip};

/// Whether a program is installed. If not, reports the test as skipped.
pub(crate) fn has(program: &str) -> bool {
    let is_there = Command::new(program).arg("--version").output().is_ok();
    if !is_there {
        skip(format!("there is no {program}"));
    }
    is_there
}

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Process(pub(crate) Child);

impl Process {
    /// Starts a program, and returns it with the words of its first line of output.
    pub(crate) fn start(command: &mut Command) -> (Self, Vec<String>) {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).env_remove("STARLINGS_OBSERVER_TOKEN");
        let (mut process, mut line) = (Self(command.spawn().unwrap()), String::new());
        BufReader::new(process.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        (process, line.split_whitespace().map(ToOwned::to_owned).collect())
    }

    pub(crate) fn signal(&self, name: &str) {
        send_signal(self.0.id(), name);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
