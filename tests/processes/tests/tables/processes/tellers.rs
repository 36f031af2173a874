//! Three `teller-node` processes: starting and stopping them, and sending them requests.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings_fixtures::{DEADLINE, send_signal};
use starlings_processes::teller::{Answer, Ask, Outcome, Request, Response, TELLERS};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpListener;
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::history::History;
use super::relay::Links;

/// The indexes of the nodes.
pub(super) const ALL: [usize; 3] = [0, 1, 2];

/// How long a client waits for an answer before it sends its next request. A later answer still enters the history.
const PATIENCE: Duration = Duration::from_secs(2);

/// The program that a node runs.
#[derive(Debug, Clone)]
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// Whether the node stores its values without names.
    pub(super) is_positional: bool,
}

pub(super) struct Tellers {
    /// Holds each node's file and log.
    pub(super) folder: PathBuf,
    pub(super) links: Links,
    pub(super) history: History,
    names: Mutex<[&'static str; 3]>,
    /// What each node runs from its next start on.
    programs: Mutex<[Program; 3]>,
    processes: Mutex<[Option<Process>; 3]>,
    /// Each node dials the next one through a relay, whose address stays the same across restarts.
    relays: Vec<String>,
}

struct Process {
    child: Child,
    address: String,
    requests: mpsc::Sender<Pending>,
}

struct Pending {
    request: Request,
    reply: oneshot::Sender<Outcome>,
}

impl Program {
    pub(super) fn current() -> Self {
        Self { path: env!("CARGO_BIN_EXE_teller-node").into(), is_positional: false }
    }

    /// The node of the previous release, if `.ci/upgrade` has built it. Its values are positional, so that they need a rewrite.
    pub(super) fn previous() -> Option<Self> {
        let path = std::env::var_os("STARLINGS_PREVIOUS_NODE")?.into();
        Some(Self { path, is_positional: true })
    }
}

impl Tellers {
    /// Each node begins with a copy of `file`, if there is one.
    pub(super) async fn start(program: &Program, file: Option<&[u8]>) -> Arc<Self> {
        let mut listeners = Vec::new();
        for _ in ALL {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let folder = tempfile::TempDir::with_prefix_in("history-", env!("CARGO_TARGET_TMPDIR"));
        let tellers = Arc::new(Self {
            folder: folder.unwrap().keep(),
            links: Links::default(),
            history: History::default(),
            names: Mutex::new(TELLERS),
            programs: Mutex::new(ALL.map(|_| program.clone())),
            processes: Mutex::default(),
            relays: listeners.iter().map(|it| it.local_addr().unwrap().to_string()).collect(),
        });
        for (node, listener) in listeners.into_iter().enumerate() {
            tokio::spawn(Arc::clone(&tellers).drive_relay(node, listener));
        }
        if let Some(file) = file {
            for node in ALL {
                std::fs::write(tellers.file(node), file).unwrap();
            }
        }
        tellers.start_again(&ALL).await;
        tellers
    }

    /// Starts nodes that are not running, with the files that they had.
    pub(super) async fn start_again(&self, nodes: &[usize]) {
        for &node in nodes {
            let name = self.name(node);
            let log = self.folder.join(format!("{name}.log"));
            let program = self.programs.lock().unwrap()[node].clone();
            let mut child = Command::new(&program.path)
                .arg(name)
                .arg(self.file(node))
                .args([self.name((node + 1) % 3), &self.relays[node]])
                .env("STARLINGS_LABELS", format!("zone=z{node}"))
                .envs(program.is_positional.then_some(("TELLER_POSITIONAL", "1")))
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(File::options().create(true).append(true).open(&log).unwrap())
                .kill_on_drop(true)
                .spawn()
                .unwrap_or_else(|error| panic!("cannot run {program:?}: {error}"));
            let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
            let address = output.next_line().await.unwrap();
            let address = address.unwrap_or_else(|| panic!("{name} did not start: see {log:?}"));
            let (requests, queue) = mpsc::channel(64);
            tokio::spawn(drive_requests(queue, child.stdin.take().unwrap(), output));
            self.processes.lock().unwrap()[node] = Some(Process { child, address, requests });
        }
    }

    /// Starts a node that is not running under a new name, and so without a file. It dials both others, which do not know it.
    pub(super) async fn start_renamed(&self, node: usize, name: &'static str) {
        self.names.lock().unwrap()[node] = name;
        self.start_again(&[node]).await;
        let previous = (node + 2) % 3;
        let address = self.processes.lock().unwrap()[previous].as_ref().unwrap().address.clone();
        let connect = Ask::KeepConnected { peer: self.name(previous).to_owned(), address };
        assert_eq!(self.query(node, connect).await, Answer::Done);
    }

    pub(super) fn name(&self, node: usize) -> &'static str {
        self.names.lock().unwrap()[node]
    }

    pub(super) fn file(&self, node: usize) -> PathBuf {
        self.folder.join(format!("{}.tables", self.name(node)))
    }

    /// Sends SIGKILL to all of these nodes, and then waits until they have exited.
    pub(super) async fn kill(&self, nodes: &[usize]) {
        let mut children: Vec<_> = nodes.iter().map(|&node| self.take_child(node)).collect();
        for child in &mut children {
            assert_eq!(child.try_wait().unwrap(), None, "the node exited by itself");
            child.start_kill().unwrap();
        }
        for mut child in children {
            child.wait().await.unwrap();
        }
    }

    /// Has a node shut down gracefully while it still gets requests, and waits until it has exited.
    pub(super) async fn shut_down(&self, node: usize) {
        self.signal(node, "TERM");
        let requests = self.requests(node).unwrap();
        timeout(DEADLINE, requests.closed()).await.expect("the node did not shut down");
        let status = self.take_child(node).wait().await.unwrap();
        assert!(status.success(), "{} exited with {status}", TELLERS[node]);
    }

    /// Shuts a node down gracefully, and starts it again with this program.
    pub(super) async fn replace(&self, node: usize, program: &Program) {
        self.shut_down(node).await;
        self.programs.lock().unwrap()[node] = program.clone();
        self.start_again(&[node]).await;
    }

    /// Kills all nodes, and starts them again with this program.
    pub(super) async fn kill_and_replace_all(&self, program: &Program) {
        self.kill(&ALL).await;
        self.programs.lock().unwrap().fill(program.clone());
        self.start_again(&ALL).await;
    }

    /// Waits until the first node knows a leader.
    pub(super) async fn leader(&self) -> usize {
        let deadline = Instant::now() + DEADLINE;
        loop {
            if let Answer::Status { leader: Some(leader) } = self.query(0, Ask::Inspect).await {
                return TELLERS.iter().position(|name| *name == leader).unwrap();
            }
            assert!(Instant::now() < deadline, "no leader was elected");
            sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) fn is_running(&self, node: usize) -> bool {
        self.requests(node).is_some()
    }

    pub(super) fn signal(&self, node: usize, signal: &str) {
        let id = self.processes.lock().unwrap()[node].as_ref().unwrap().child.id().unwrap();
        send_signal(id, &format!("-{signal}"));
    }

    /// Sends a request, and records it in the history. Returns `Unknown` if the answer is late.
    pub(super) async fn ask(self: &Arc<Self>, node: usize, ask: Ask) -> Answer {
        let recording = tokio::spawn(Arc::clone(self).record(node, ask));
        timeout(PATIENCE, recording).await.map_or(Answer::Unknown, Result::unwrap)
    }

    /// Sends requests until one succeeds, and records them in the history. Each is made from a unique number.
    pub(super) async fn insist(self: &Arc<Self>, node: usize, ask: impl Fn(i64) -> Ask) -> Answer {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let ask = ask(self.history.tick());
            let answer = timeout(DEADLINE, Arc::clone(self).record(node, ask.clone())).await;
            let answer = answer.unwrap_or(Answer::Unknown);
            if !matches!(answer, Answer::Refused(_) | Answer::Unknown) {
                return answer;
            }
            assert!(
                Instant::now() < deadline,
                "{} answered {ask:?} with {answer:?}",
                TELLERS[node]
            );
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Sends a request without recording it.
    pub(super) async fn query(&self, node: usize, ask: Ask) -> Answer {
        self.send(node, Request { number: self.history.tick(), ask }).await.answer
    }

    async fn record(self: Arc<Self>, node: usize, ask: Ask) -> Answer {
        let number = self.history.begin(node, ask.clone());
        let outcome = self.send(node, Request { number, ask }).await;
        self.history.end(number, outcome.clone());
        outcome.answer
    }

    async fn send(&self, node: usize, request: Request) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        let is_sent = match self.requests(node) {
            Some(requests) => requests.send(Pending { request, reply }).await.is_ok(),
            None => false,
        };
        if !is_sent {
            return Answer::Refused("NotRunning".to_owned()).into();
        }
        outcome.await.unwrap_or_else(|_| Answer::Unknown.into())
    }

    fn requests(&self, node: usize) -> Option<mpsc::Sender<Pending>> {
        self.processes.lock().unwrap()[node].as_ref().map(|process| process.requests.clone())
    }

    fn take_child(&self, node: usize) -> Child {
        self.processes.lock().unwrap()[node].take().unwrap().child
    }

    async fn drive_relay(self: Arc<Self>, from: usize, listener: TcpListener) {
        let to = (from + 1) % 3;
        while let Ok((dialler, _)) = listener.accept().await {
            if let Some(process) = &self.processes.lock().unwrap()[to] {
                tokio::spawn(self.links.clone().relay(dialler, from, to, process.address.clone()));
            }
        }
    }
}

/// Writes requests to a process and hands out its responses, until it exits.
async fn drive_requests(
    mut queue: mpsc::Receiver<Pending>,
    mut input: ChildStdin,
    mut output: Lines<BufReader<ChildStdout>>,
) {
    let mut replies = BTreeMap::new();
    loop {
        tokio::select! {
            Some(Pending { request, reply }) = queue.recv() => {
                replies.insert(request.number, reply);
                let line = format!("{}\n", serde_json::json!(request));
                let _ = input.write_all(line.as_bytes()).await;
            }
            line = output.next_line() => {
                // The last line of a killed process may be incomplete.
                let line = line.unwrap().unwrap_or_default();
                let Ok(Response { number, outcome }) = serde_json::from_str(&line) else { return };
                let _ = replies.remove(&number).unwrap().send(outcome);
            }
        }
    }
}
