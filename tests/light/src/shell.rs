//! A full node in a process of its own: `starlings shell --json`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::Value;

use crate::{DEADLINE, Outcome};

pub(crate) const COOKIE: &str = "the cookie of the light node";

pub(crate) struct Shell {
    child: Child,
    output: BufReader<ChildStdout>,
    pub(crate) name: String,
    pub(crate) address: String,
}

impl Shell {
    pub(crate) fn start(program: &str, name: String) -> Outcome<Self> {
        let mut command = Command::new(program);
        command.args(["shell", "--json", "--name", &name]);
        command.env("STARLINGS_COOKIE", COOKIE).env("STARLINGS_NAMES", "off");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("no standard output")?);
        let mut shell = Self { child, output, name, address: String::new() };
        let started = shell.answer()?;
        shell.address = started.get("address").and_then(Value::as_str).ok_or("no address")?.into();
        Ok(shell)
    }

    /// Runs a command, and returns its value.
    pub(crate) fn run(&mut self, command: &str) -> Outcome<Value> {
        writeln!(self.child.stdin.as_mut().ok_or("no standard input")?, "{command}")?;
        self.answer().map_err(|error| format!("{}> {command}: {error}", self.name).into())
    }

    /// Repeats a command until its value is `wanted`, which is JSON.
    pub(crate) fn wait_for(&mut self, command: &str, wanted: &str) -> Outcome {
        self.run(&format!("await {} {command} == {wanted}", DEADLINE.as_millis())).map(drop)
    }

    fn answer(&mut self) -> Outcome<Value> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        let answer: Value = serde_json::from_str(&line)?;
        answer.get("value").cloned().ok_or_else(|| line.into())
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
