//! A node that logs the messages it receives and sends messages on command: see `starlings_processes::faults`.
//!
//! The first argument is a [`Setup`] in JSON. Commands arrive on stdin, one line of JSON each, and run concurrently. The
//! program exits when stdin is closed.

mod asking;
mod children;
mod driving;
mod in_order;
mod logger;
mod paired_actor;
mod progress;
mod watcher;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use starlings::actors::TRACE_TARGET;
use starlings::nodes::AutoConnect;
use starlings::prelude::*;
use starlings_processes::faults::{Command, Line, LoggerLog, NodeLog, Response, Setup, Started};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tracing_subscriber::EnvFilter;

use children::{Child, Clerk, ClerkMethods as _};
use logger::{Logger, LoggerMethods as _};
use paired_actor::PairedActor;
use progress::Progress;
use watcher::{WATCHER, Watcher, WatcherMethods as _};

/// The state that all commands share.
#[derive(Clone)]
struct Harness {
    node: Node,
    loggers: Vec<Pid<Logger>>,
    watcher: Pid<Watcher>,
    clerk: Pid<Clerk>,
    accepted: Arc<AtomicU64>,
}

#[tokio::main]
async fn main() {
    exit_on_panic();
    if std::env::var_os("STARLINGS_FAULTS_TRACED").is_some() {
        trace_messages();
    }
    let setup = std::env::args().nth(1).unwrap();
    let harness = Harness::start(&serde_json::from_str(&setup).unwrap()).await;
    respond(0, Response::Started(harness.started()));
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut n = 0;
    while let Some(line) = lines.next_line().await.unwrap() {
        n += 1;
        let (harness, command) = (harness.clone(), serde_json::from_str(&line).unwrap());
        tokio::spawn(async move { respond(n, harness.execute(command).await) });
    }
    harness.node.shutdown().await;
}

/// Makes a panic in any task exit the process. Otherwise the task's command would never be answered.
fn exit_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101);
    }));
}

/// Turns on message tracing, and discards the output.
fn trace_messages() {
    let wanted = EnvFilter::new(format!("{TRACE_TARGET}=trace"));
    tracing_subscriber::fmt().with_env_filter(wanted).with_writer(std::io::sink).init();
}

fn respond(n: u64, response: Response) {
    println!("{}", serde_json::to_string(&Line { n, response }).unwrap());
}

impl Harness {
    async fn start(setup: &Setup) -> Self {
        let heartbeat = Duration::from_millis(setup.heartbeat_ms);
        let builder =
            Node::builder(&setup.name).listen(&setup.listen).cookie("the cookie of the faults");
        let mut builder = builder.heartbeat(heartbeat, setup.missed_max).user_lanes(2);
        if std::env::var_os("STARLINGS_FAULTS_UNRESUMED").is_some() {
            builder = builder.recovery(starlings::nodes::Recovery::Off);
        }
        let builder = builder.auto_connect(AutoConnect::Never).spawnable::<Logger>();
        let builder = builder.spawnable::<PairedActor>().spawnable::<Child>();
        let node = builder.start().await.unwrap();
        let mut loggers = Vec::new();
        for _ in 0..setup.loggers {
            loggers.push(node.spawn::<Logger>(()).await.unwrap());
        }
        let watcher = node.spawn::<Watcher>(()).await.unwrap();
        node.register(WATCHER, &watcher).unwrap();
        let clerk = node.spawn::<Clerk>(()).await.unwrap();
        Self { node, loggers, watcher, clerk, accepted: Arc::default() }
    }

    fn started(&self) -> Started {
        let pids = self.loggers.iter().map(|logger| format!("{:?}", logger.any()));
        Started {
            address: self.node.address().unwrap(),
            incarnation: self.node.instance().incarnation.0,
            loggers: pids.collect(),
        }
    }

    async fn execute(self, command: Command) -> Response {
        match command {
            Command::Connect { node, address } => {
                let connected = self.node.connect(&node.parse().unwrap(), Some(&address)).await;
                Response::Connected(connected.err().map(|error| error.to_string()))
            }
            Command::Disconnect { node } => {
                Response::Disconnected(self.node.disconnect(&node.parse().unwrap()))
            }
            Command::Drive(workload) => {
                let Self { node, watcher, accepted, .. } = self;
                Response::Driven(driving::drive(node, watcher, accepted, workload).await)
            }
            Command::Progress => Response::Progress(self.accepted.load(Ordering::Relaxed)),
            Command::Snapshot => {
                let (progress, open) = Progress::of(&self.node).snapshot();
                Response::Snapshot { progress, open }
            }
            Command::Nodes => {
                Response::Nodes(self.node.nodes().iter().map(ToString::to_string).collect())
            }
            Command::Log => Response::Log(self.log().await),
            Command::Supervise(setup) => {
                children::supervise(&self.node, &self.clerk, setup).await;
                Response::Supervised
            }
            Command::EndSupervisor => {
                self.clerk.end().await.unwrap();
                Response::Ending
            }
            Command::Children => {
                Response::Children(serde_json::from_str(&self.clerk.log().await.unwrap()).unwrap())
            }
        }
    }

    async fn log(&self) -> NodeLog {
        let mut loggers: Vec<LoggerLog> = Vec::new();
        for logger in &self.loggers {
            loggers.push(serde_json::from_str(&logger.log().await.unwrap()).unwrap());
        }
        NodeLog { loggers, watcher: self.watcher.log().await.unwrap() }
    }
}
