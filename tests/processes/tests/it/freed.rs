//! Nodes that have shut down release their resources in a process that keeps running.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use starlings::nodes::DownReason;
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, free_address};
use tokio::time::{Instant, timeout};

/// Set in the child process that runs a single test.
const ALONE: &str = "STARLINGS_ALONE";

/// Counts the transport threads in this process.
fn threads() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")));
    // A thread that has exited in the meantime has no name.
    names.filter(|name| name.as_ref().is_ok_and(|name| name.starts_with("starlings-"))).count()
}

/// Returns whether this process runs only this test. If not, it first runs the test in a child process, which must pass.
fn is_alone(test: &str) -> bool {
    if std::env::var_os(ALONE).is_some() {
        return true;
    }
    let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
    let output = alone.args(["--exact", test]).env(ALONE, "1").output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("1 passed"), "{said}{}", String::from_utf8_lossy(&output.stderr));
    false
}

async fn start(name: &str) -> Node {
    Node::builder(name)
        .cookie(starlings_fixtures::COOKIE)
        .listen("127.0.0.1:0")
        .start()
        .await
        .unwrap()
}

/// Goal: a program that repeatedly starts and stops nodes does not leak them.
/// Method: count the transport threads, since a node's transport is released last. The test runs in its own process,
/// because other tests have nodes too.
// promise: shutdown.clean
#[cfg(target_os = "linux")]
#[test]
fn nodes_that_were_shut_down_leave_no_threads() {
    if !is_alone("freed::nodes_that_were_shut_down_leave_no_threads") {
        return;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut kept = Vec::new();
        for _ in 0..25 {
            let (a, b) = (start("a@localhost").await, start("b@localhost").await);
            a.connect(b.name(), b.address().as_deref()).await.unwrap();
            assert!(threads() >= 2);
            a.shutdown().await;
            b.shutdown().await;
            // A remaining `Node` handle must not keep the node's threads alive.
            kept.push(a);
        }
        let deadline = Instant::now() + DEADLINE;
        while threads() > 0 {
            assert!(Instant::now() < deadline, "{} threads are left", threads());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
}

/// Runs on its own thread, which dropping a tokio runtime does not stop.
struct Threaded;

#[actor(thread = true)]
impl Threaded {
    fn init() -> Self {
        Self
    }
}

/// Starts two connected nodes that use files, ports and threads. Returns handles that a program might keep.
#[cfg(target_os = "linux")]
async fn busy_nodes(folder: &std::path::Path, round: u8) -> (Node, Table<u8, u8>, Cache) {
    let builder = |name| {
        Node::builder(name)
            .cookie(starlings_fixtures::COOKIE)
            .listen("127.0.0.1:0")
            .port_mapper(None)
    };
    let tables = TablesConfig::alone().stored_in(folder.join("tables"));
    let a = builder("a@localhost").tables(tables).start().await.unwrap();
    let b = builder("b@localhost")
        .gossip(starlings::nodes::MembershipConfig::new([""; 0]))
        .start()
        .await
        .unwrap();
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    a.spawn::<Threaded>(()).await.unwrap();
    let table = a.open_table::<u8, u8>("rounds").await.unwrap();
    assert_eq!(table.get(&0).unwrap(), round.checked_sub(1));
    table.put(&0, &round).await.unwrap();
    let cache = a.open_cache("cache").stored_in(folder.join("cache")).await.unwrap();
    (a, table, cache)
}

/// Goal: a test that fails before its shutdown leaves nothing behind for the next one, even if handles survive it.
// promise: shutdown.runtime: A node whose tokio runtime is dropped without a shutdown releases its files, its address
// and its threads.
#[cfg(target_os = "linux")]
#[test]
fn nodes_whose_runtime_is_dropped_free_their_files_ports_and_threads() {
    use tokio::runtime::Builder;

    if !is_alone("freed::nodes_whose_runtime_is_dropped_free_their_files_ports_and_threads") {
        return;
    }
    let count = |what| std::fs::read_dir(format!("/proc/self/{what}")).unwrap().count();
    let (folder, mut kept) = (tempfile::tempdir().unwrap(), Vec::new());
    let watcher = Builder::new_current_thread().enable_all().build().unwrap();
    let threads_before = count("task");
    let builders = [Builder::new_multi_thread, Builder::new_current_thread].repeat(2);
    for (round, builder) in (0..).zip(builders) {
        let runtime = builder().enable_all().build().unwrap();
        let (node, table, cache) = runtime.block_on(busy_nodes(folder.path(), round));
        let address = node.address().unwrap();
        drop(runtime);
        watcher.block_on(async {
            let is_free = async || {
                count("task") == threads_before && std::net::TcpListener::bind(&address).is_ok()
            };
            let freed = starlings::until(DEADLINE, is_free).await;
            assert!(freed.is_ok(), "round {round}: {} threads of transports", threads());
            timeout(DEADLINE, node.shutdown()).await.unwrap();
        });
        kept.push((node, table, cache));
    }
}

/// Blocks its thread until the channel's sender is dropped.
struct Stuck;

#[actor]
impl Stuck {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn wait(&mut self, held: Mutex<Receiver<()>>) {
        held.lock().unwrap().iter().for_each(drop);
    }
}

/// Goal: peers see a graceful shutdown instead of a lost node, even if one of the node's actors cannot be killed.
// promise: shutdown.peers: Peers see the node leave with the reason `Shutdown`, even if the time given to
// `shutdown_within` ran out.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_runs_out_of_time_says_goodbye() {
    let (a, b) = (start("a@localhost").await, start("b@localhost").await);
    let mut events = b.node_events();
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    let up = timeout(DEADLINE, events.recv()).await.unwrap();
    assert!(matches!(up, Ok(NodeEvent::Up { .. })), "{up:?}");
    let (holds, held) = sync_channel(0);
    a.spawn::<Stuck>(()).await.unwrap().wait(Mutex::new(held)).unwrap();
    holds.send(()).unwrap();
    a.shutdown_within(Duration::from_millis(10)).await;
    let down = timeout(DEADLINE, events.recv()).await.unwrap();
    assert!(matches!(down, Ok(NodeEvent::Down { reason: DownReason::Shutdown, .. })), "{down:?}");
    drop(holds);
}

/// Polls a future at most `polls` times and then drops it. Returns its output if it finished.
#[cfg(target_os = "linux")]
async fn polled<T>(future: impl Future<Output = T>, polls: u32) -> Option<T> {
    let mut future = std::pin::pin!(future);
    for _ in 0..polls {
        tokio::select! {
            biased;
            outcome = &mut future => return Some(outcome),
            () = tokio::task::yield_now() => {}
        }
    }
    None
}

/// Goal: a node can be started again after its start was cancelled.
/// Method: cancel the start after more and more polls, until it succeeds. This is repeated, because the network has its
/// own thread and the same number of polls does not always get equally far.
// promise: shutdown.clean
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_start_that_is_given_up_leaves_its_port_free() {
    let port = free_address();
    let start = || {
        Node::builder("a@localhost")
            .cookie(starlings_fixtures::COOKIE)
            .listen(port.to_string())
            .start()
    };
    for _ in 0..10 {
        let mut polls = 1;
        loop {
            if let Some(started) = polled(start(), polls).await {
                started.unwrap().shutdown().await;
                break;
            }
            let deadline = Instant::now() + DEADLINE;
            let again = loop {
                match start().await {
                    Ok(again) => break again,
                    Err(error) => assert!(Instant::now() < deadline, "{polls} polls: {error}"),
                }
            };
            again.shutdown().await;
            polls += 1 + polls / 8;
        }
    }
}
