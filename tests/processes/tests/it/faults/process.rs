//! The program `fault-node`, driven through its pipes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command as Program, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use starlings_processes::faults::{
    Command, Line, LoggerLog, NodeLog, Response, SendLog, Setup, Started, Workload,
};

use super::stall_detector;

/// How long a node may take for any operation.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);

/// How many loggers each node has.
const LOGGERS: u32 = 3;

/// The number of senders that each node has for each logger.
const SENDERS: u32 = 2;

/// The number of streams per direction and epoch.
pub(crate) const STREAMS: u64 = LOGGERS as u64 * SENDERS as u64;

/// A node in its own process, which is killed on drop.
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) started: Started,
    child: Child,
    stdin: ChildStdin,
    lines: Receiver<Line>,
    answers: BTreeMap<u64, Response>,
    asked: u64,
    /// The id of the node's process.
    id: u32,
}

/// A command that is not answered yet.
#[must_use]
pub(crate) struct PendingCommand(u64);

impl Process {
    /// Starts a node on loopback with this heartbeat interval. It tolerates 5 missed heartbeats.
    pub(crate) fn start(name: &str, heartbeat_ms: u64) -> Self {
        Self::start_at(name, heartbeat_ms, "127.0.0.1:0", &[])
    }

    /// Starts a node that listens at `listen`. `by` is a command prefix, such as `ip netns exec NAME`.
    pub(crate) fn start_at(name: &str, heartbeat_ms: u64, listen: &str, by: &[&str]) -> Self {
        let (name, listen) = (name.to_owned(), listen.to_owned());
        let setup = Setup { name, listen, heartbeat_ms, missed_max: 5, loggers: LOGGERS };
        let other =
            std::env::var_os("STARLINGS_FAULTS_PEER").filter(|_| setup.name.starts_with('b'));
        let node = other.unwrap_or_else(|| env!("CARGO_BIN_EXE_fault-node").into());
        let mut words = by.iter().map(OsStr::new).chain([&*node]);
        let mut program = Program::new(words.next().unwrap());
        program.args(words).arg(serde_json::to_string(&setup).unwrap());
        // Nodes of other tests would open connections to it.
        program.env("STARLINGS_NAMES", "off");
        let mut child = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = sync_channel(1 << 10);
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                let line = serde_json::from_str(&line).expect("each line is JSON");
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        let (stdin, id) = (child.stdin.take().unwrap(), child.id());
        let first =
            lines.recv_timeout(DEADLINE).expect("the node should report that it has started");
        let Line { n: 0, response: Response::Started(started) } = first else {
            panic!("{first:?}")
        };
        let answers = BTreeMap::new();
        Self { name: setup.name, started, child, stdin, lines, answers, asked: 0, id }
    }

    /// Sends a command without waiting for its answer.
    pub(crate) fn ask(&mut self, command: &Command) -> PendingCommand {
        self.asked += 1;
        writeln!(self.stdin, "{}", serde_json::to_string(command).unwrap()).unwrap();
        PendingCommand(self.asked)
    }

    /// The answer, if it comes within this time.
    pub(crate) fn answer_within(
        &mut self,
        asked: &PendingCommand,
        within: Duration,
    ) -> Option<Response> {
        let deadline = Instant::now() + within;
        loop {
            if let Some(response) = self.answers.remove(&asked.0) {
                return Some(response);
            }
            match self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => drop(self.answers.insert(line.n, line.response)),
                Err(RecvTimeoutError::Timeout) => return None,
                Err(RecvTimeoutError::Disconnected) => panic!("{} has exited", self.name),
            }
        }
    }

    pub(crate) fn answer(&mut self, asked: &PendingCommand) -> Response {
        let response = self.answer_within(asked, DEADLINE);
        response.unwrap_or_else(|| panic!("{}: no answer {}", self.name, asked.0))
    }

    /// Connects, retrying as needed, since the peer may still hold the previous session.
    fn connect(&mut self, node: &str, address: &str) {
        let command = Command::Connect { node: node.to_owned(), address: address.to_owned() };
        let deadline = Instant::now() + DEADLINE;
        loop {
            let asked = self.ask(&command);
            match self.answer(&asked) {
                Response::Connected(None) => return,
                Response::Connected(Some(why)) => {
                    assert!(Instant::now() < deadline, "{}: {why}", self.name);
                }
                Response::Started(_)
                | Response::Disconnected(_)
                | Response::Driven(_)
                | Response::Progress(_)
                | Response::Snapshot { .. }
                | Response::Nodes(_)
                | Response::Log(_)
                | Response::Supervised
                | Response::Ending
                | Response::Children(_) => panic!("`Connect` got the response to another command"),
            }
        }
    }

    /// Connects like [`Process::connect`], until both nodes report the session.
    ///
    /// One node's report is not enough: a fault may strike in between, and a node that has just lost a session may still
    /// list the peer for a moment.
    pub(crate) fn meet(&mut self, other: &mut Self, address: &str) {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let is_up_here = self.nodes().contains(&other.name);
            if is_up_here && other.nodes().contains(&self.name) {
                return;
            }
            if !is_up_here {
                self.connect(&other.name, address);
            }
            assert!(
                Instant::now() < deadline,
                "{} and {} failed to connect",
                self.name,
                other.name
            );
        }
    }

    /// Waits until the node has no connections.
    pub(crate) fn settle_alone(&mut self) {
        let deadline = Instant::now() + DEADLINE;
        while !self.nodes().is_empty() {
            assert!(
                Instant::now() < deadline,
                "{} did not detect the loss of its peers",
                self.name
            );
        }
    }

    /// Starts sending `messages` messages per stream to the loggers of `to`.
    pub(crate) fn drive(&mut self, epoch: u32, to: &Started, messages: u64) -> PendingCommand {
        let to = to.loggers.clone();
        self.ask(&Command::Drive(Workload { epoch, to, senders: SENDERS, messages }))
    }

    /// Waits for the send log for as long as this node makes progress. The receiver may be paused.
    pub(crate) fn send_log(&mut self, asked: &PendingCommand) -> SendLog {
        let [send_log] = stall_detector::until_send_logs([self], [asked]);
        send_log
    }

    /// Returns the node's progress counter and pending operations.
    pub(crate) fn snapshot(&mut self) -> (u64, Vec<String>) {
        let asked = self.ask(&Command::Snapshot);
        let Response::Snapshot { progress, open } = self.answer(&asked) else {
            panic!("expected `Response::Snapshot`")
        };
        (progress, open)
    }

    /// Returns the send log, if the epoch ends within this time.
    pub(crate) fn send_log_within(
        &mut self,
        asked: &PendingCommand,
        within: Duration,
    ) -> Option<SendLog> {
        let Response::Driven(send_log) = self.answer_within(asked, within)? else {
            panic!("expected `Response::Driven`")
        };
        Some(send_log)
    }

    /// Waits until `count` messages were accepted for sending, for as long as this node makes progress.
    pub(crate) fn until_sent(&mut self, count: u64) {
        stall_detector::until_sent(self, count);
    }

    /// How many messages were accepted for sending so far.
    pub(crate) fn progress(&mut self) -> u64 {
        let asked = self.ask(&Command::Progress);
        let Response::Progress(count) = self.answer(&asked) else {
            panic!("expected `Response::Progress`")
        };
        count
    }

    /// Returns the connected nodes.
    pub(crate) fn nodes(&mut self) -> Vec<String> {
        let asked = self.ask(&Command::Nodes);
        let Response::Nodes(nodes) = self.answer(&asked) else {
            panic!("expected `Response::Nodes`")
        };
        nodes
    }

    /// Returns the node's logs so far.
    pub(crate) fn log(&mut self) -> NodeLog {
        let asked = self.ask(&Command::Log);
        let Response::Log(log) = self.answer(&asked) else { panic!("expected `Response::Log`") };
        log
    }

    /// Returns the node's logs once all loggers have seen every session end. The oracle judges anything that is still
    /// open.
    pub(crate) fn log_at_end(&mut self) -> NodeLog {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let log = self.log();
            let downs = log.watcher.nodes_down.len();
            let is_over = |logger: &LoggerLog| {
                let sessions = &logger.sessions;
                sessions.len() == downs && sessions.iter().all(|session| session.ended.is_some())
            };
            if log.loggers.iter().all(is_over) {
                return log;
            }
            assert!(Instant::now() < deadline, "{}: a session is still open: {log:?}", self.name);
        }
    }

    /// Closes the session with another node gracefully.
    pub(crate) fn disconnect(&mut self, node: &str) -> bool {
        let asked = self.ask(&Command::Disconnect { node: node.to_owned() });
        let Response::Disconnected(was) = self.answer(&asked) else {
            panic!("expected `Response::Disconnected`")
        };
        was
    }

    /// Sends a signal to the process. `signal` is an option of `kill`, such as `-STOP`.
    pub(crate) fn signal(&self, signal: &str) {
        starlings_fixtures::send_signal(self.id, signal);
    }

    /// How many files it has open.
    pub(crate) fn files(&self) -> u64 {
        std::fs::read_dir(format!("/proc/{}/fd", self.id)).unwrap().count() as u64
    }

    /// Returns the resident memory of the process, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id)).unwrap();
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        resident.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
    }

    /// Kills the process, like `kill -9`.
    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
