//! Three processes, the links between them, and the history of all that they were asked.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings_tests::teller::{Answer, Ask, TELLERS};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use super::checker::Operation;

/// How long an answer is waited for. A process that is stopped for longer wakes up to requests that came meanwhile.
const PATIENCE: Duration = Duration::from_secs(7);

/// What becomes of the bytes from one process to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Link {
    #[default]
    Open,
    /// They wait.
    Silent,
    /// Their connections end.
    Cut,
}

/// By sender and receiver.
type Links = [[Link; 3]; 3];

struct Process {
    child: Child,
    address: String,
    asks: mpsc::Sender<(u64, Ask, oneshot::Sender<Answer>)>,
}

pub(super) struct Tellers {
    folder: TempDir,
    processes: Mutex<[Option<Process>; 3]>,
    /// Each process dials the next one by its relay, whose address outlasts both.
    relays: Vec<String>,
    links: watch::Sender<Links>,
    /// Rises with each request and each answer.
    clock: AtomicU64,
    pub(super) history: Mutex<Vec<Operation>>,
}

impl Tellers {
    pub(super) async fn start() -> Arc<Self> {
        let mut listeners = Vec::new();
        for _ in TELLERS {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let relays = listeners.iter().map(|it| it.local_addr().unwrap().to_string()).collect();
        let (processes, links, clock, history) = Default::default();
        let folder = tempfile::tempdir().unwrap();
        let tellers = Arc::new(Self { folder, processes, relays, links, clock, history });
        for (at, listener) in listeners.into_iter().enumerate() {
            tokio::spawn(Arc::clone(&tellers).drive_relay(at, listener));
            tellers.restart(at).await;
        }
        tellers
    }

    pub(super) async fn restart(&self, at: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_teller-node"));
        command.arg(TELLERS[at]).arg(self.folder.path().join(TELLERS[at]));
        command.arg(format!("{}={}", TELLERS[(at + 1) % 3], self.relays[at]));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let address = lines.next_line().await.unwrap().expect("it starts");
        let (asks, mut asked) = mpsc::channel(64);
        self.processes.lock().unwrap()[at] = Some(Process { child, address, asks });
        tokio::spawn(async move {
            let mut waiting = BTreeMap::new();
            loop {
                tokio::select! {
                    Some((number, ask, asker)) = asked.recv() => {
                        waiting.insert(number, asker);
                        let line = format!("{}\n", serde_json::json!([number, ask]));
                        let _ = input.write_all(line.as_bytes()).await;
                    }
                    line = lines.next_line() => {
                        // The last line of a process that was killed may be torn.
                        let line = line.unwrap().unwrap_or_default();
                        let Ok((number, answer)) = serde_json::from_str::<(u64, _)>(&line) else { return };
                        let _ = waiting.remove(&number).unwrap().send(answer);
                    }
                }
            }
        });
    }

    /// Sends SIGKILL to all of these, and then waits for them.
    pub(super) async fn kill(&self, which: &[usize]) {
        let take = |at: &usize| self.processes.lock().unwrap()[*at].take().unwrap().child;
        let mut children: Vec<_> = which.iter().map(take).collect();
        for child in &mut children {
            assert_eq!(child.try_wait().unwrap(), None, "it has ended by itself");
            child.start_kill().unwrap();
        }
        for mut child in children {
            child.wait().await.unwrap();
        }
    }

    pub(super) fn signal(&self, at: usize, signal: &str) {
        let id = self.processes.lock().unwrap()[at].as_ref().unwrap().child.id().unwrap();
        let mut kill = std::process::Command::new("sh");
        assert!(kill.args(["-c", &format!("kill -{signal} {id}")]).status().unwrap().success());
    }

    pub(super) fn set_links(&self, link: impl Fn(usize, usize) -> Link) {
        self.links.send_replace([0, 1, 2].map(|from| [0, 1, 2].map(|to| link(from, to))));
    }

    /// Asks a process, and notes that in the history.
    pub(super) async fn ask(&self, at: usize, ask: Ask) -> Answer {
        let began = self.clock.fetch_add(1, Ordering::SeqCst);
        let answer = timeout(PATIENCE, self.send(at, began, ask.clone())).await;
        let (answer, ended) =
            (answer.unwrap_or(Answer::Unknown), self.clock.fetch_add(1, Ordering::SeqCst));
        self.history.lock().unwrap().push(Operation { began, ended, ask, answer: answer.clone() });
        answer
    }

    /// Asks a process beside the history.
    pub(super) async fn audit(&self, at: usize) -> Answer {
        self.send(at, self.clock.fetch_add(1, Ordering::SeqCst), Ask::Audit).await
    }

    async fn send(&self, at: usize, number: u64, ask: Ask) -> Answer {
        let asks = self.processes.lock().unwrap()[at].as_ref().map(|it| it.asks.clone());
        let Some(asks) = asks else { return Answer::Refused("Down".to_owned()) };
        let (asker, answer) = oneshot::channel();
        let _ = asks.send((number, ask, asker)).await;
        answer.await.unwrap_or(Answer::Unknown)
    }

    async fn drive_relay(self: Arc<Self>, from: usize, listener: TcpListener) {
        let to = (from + 1) % 3;
        while let Ok((mut dialler, _)) = listener.accept().await {
            let address = self.processes.lock().unwrap()[to].as_ref().map(|it| it.address.clone());
            let links = self.links.subscribe();
            tokio::spawn(async move {
                let mut dialled = TcpStream::connect(address?).await.ok()?;
                dialler.set_nodelay(true).and_then(|()| dialled.set_nodelay(true)).ok()?;
                let (dialler, dialled) = (dialler.split(), dialled.split());
                tokio::select! {
                    end = carry(dialler.0, dialled.1, links.clone(), (from, to)) => end,
                    end = carry(dialled.0, dialler.1, links, (to, from)) => end,
                }
            });
        }
    }
}

async fn carry(
    mut reader: ReadHalf<'_>,
    mut writer: WriteHalf<'_>,
    mut links: watch::Receiver<Links>,
    (from, to): (usize, usize),
) -> Option<()> {
    let mut piece = vec![0; 16 << 10];
    loop {
        let bytes = reader.read(&mut piece).await.ok()?;
        let link = links.wait_for(|links| links[from][to] != Link::Silent).await.ok()?[from][to];
        if bytes == 0 || link == Link::Cut {
            return None;
        }
        writer.write_all(&piece[..bytes]).await.ok()?;
    }
}
