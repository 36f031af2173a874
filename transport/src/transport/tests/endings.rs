//! Tests of what a session concludes from the way in which a connection ends.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use starlings_runtime::{BoxFuture, DownReason};
use tokio::io::AsyncWrite;
use tokio::runtime::Builder;
use tokio::time::sleep;

use super::resuming::{SECOND, connect, survives, time_to_down};
use crate::Recovery;
use crate::pipe::{
    Connection, DialError, MemoryNetwork, MemoryPipe, Pipe, PipeListener, WriteHalf,
};
use crate::proto::session::{Ending, Input, PathEvent, UNREAD_MAX};
use crate::testing::{DEADLINE, Net, Node};
use crate::transport::TransportConfig;

/// The error with which the next write fails.
type NextError = Arc<Mutex<Option<io::ErrorKind>>>;

#[derive(Debug)]
struct FailingPipe {
    pipe: Arc<MemoryPipe>,
    next_error: NextError,
}

struct FailingWriter {
    write: Box<dyn WriteHalf>,
    next_error: NextError,
}

impl Pipe for FailingPipe {
    fn check(&self, address: &str) -> Result<(), String> {
        self.pipe.check(address)
    }

    fn dial_beside(
        &self,
        address: &str,
        remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let (dial, next_error) = (self.pipe.dial_beside(address, remote), self.next_error.clone());
        Box::pin(async move {
            let Connection { read, write, remote_address, .. } = dial.await?;
            Ok(Connection::new(read, FailingWriter { write, next_error }, remote_address))
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        self.pipe.listen(address)
    }
}

impl AsyncWrite for FailingWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(kind) = self.next_error.lock().take() {
            return Poll::Ready(Err(kind.into()));
        }
        Pin::new(&mut self.write).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_shutdown(context)
    }
}

/// Goal: the kernel's timeout and a write after a WebSocket's close frame are breaks like any other.
// promise: session.resume
#[tokio::test(start_paused = true)]
async fn every_error_of_a_connection_is_a_break() {
    let (network, next_error) = (MemoryNetwork::default(), NextError::default());
    let pipe = Arc::new(FailingPipe { pipe: network.pipe("a"), next_error: next_error.clone() });
    let net = Net::Memory(network);
    let resumes = |config: &mut TransportConfig, _: &mut Vec<u8>| {
        config.recovery = Some(Recovery::Resume);
    };
    let a = Node::start_over(pipe, &net, "a", 1, resumes).await;
    let b = Node::start_as(&net, "b", 1, resumes).await;
    connect(&a, &b).await;

    let kinds = [io::ErrorKind::TimedOut, io::ErrorKind::InvalidData, io::ErrorKind::Other];
    survives(&a, &b, 3, async |number| {
        *next_error.lock() = Some(kinds[usize::from(number)]);
        sleep(2 * SECOND).await;
    })
    .await;
    assert_eq!(a.hub.recovery_stats().resumptions, 3);
}

/// Returns two nodes over TCP that have heard each other's sockets. They run on the test's only thread, so that a node
/// closes its connections and its listener in one step, as the operating system does.
async fn tcp_pair(recovery: Recovery) -> [Node; 2] {
    let change = |config: &mut TransportConfig, _: &mut Vec<u8>| {
        config.threads = 0;
        config.recovery = Some(recovery);
    };
    let a = Node::start_as(&Net::Tcp, "a", 1, change).await;
    let b = Node::start_as(&Net::Tcp, "b", 1, change).await;
    connect(&a, &b).await;
    settle(&a, &b, "connected").await;
    [a, b]
}

/// The control lanes are written first, so they have been read when a few messages have gone back and forth.
async fn settle(a: &Node, b: &Node, word: &str) {
    for round in 0..3 {
        a.talks_to(b, &format!("{word} {round}")).await;
    }
}

/// Method: `abort` closes the sockets without a goodbye. In some cases the session has been resumed before.
#[tokio::test]
#[ignore = "real time"]
async fn either_end_tells_that_its_peer_has_died() {
    for recovery in [Recovery::Resume, Recovery::Detour] {
        for (kills_dialler, is_resumed) in
            [(true, false), (false, false), (true, true), (false, true)]
        {
            let [a, b] = tcp_pair(recovery).await;
            if is_resumed {
                let broke = PathEvent::Broke { path: 0, ending: Ending::Failed };
                a.hub.live_sessions()[0].handle(Input::Path(broke));
                let resumed = async {
                    while [&a, &b].iter().any(|node| node.hub.recovery_stats().resumptions == 0) {
                        tokio::task::yield_now().await;
                    }
                };
                tokio::time::timeout(DEADLINE, resumed).await.unwrap();
                settle(&a, &b, "resumed").await;
            }

            let (killed, other) = if kills_dialler { (&a, &b) } else { (&b, &a) };
            killed.hub.abort();
            other.sees_down(killed, DownReason::Closed).await;
            assert!(other.outlet(killed).has_peer_died(), "{kills_dialler} {is_resumed}");
        }
    }
}

/// Sequence: a node gives a session up, and its address then refuses, as behind a firewall.
#[tokio::test]
#[ignore = "real time"]
async fn a_live_node_that_gives_a_session_up_does_not_look_dead() {
    let [a, b] = tcp_pair(Recovery::Resume).await;
    b.hub.live_sessions()[0].handle(Input::Overflowed);
    b.hub.stop();
    a.sees_down(&b, DownReason::Closed).await;
    assert!(!a.outlet(&b).has_peer_died());
}

/// Method: real time and TCP. Node `b` has a runtime of its own, whose only thread is blocked.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "very slow"]
async fn a_peer_that_sends_heartbeats_but_reads_nothing_is_dropped() {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let a = Node::start(&Net::Tcp, "a").await;
    let b = runtime.spawn(async { Node::start(&Net::Tcp, "b").await }).await.unwrap();
    connect(&a, &b).await;
    let (unblock, blocked) = std::sync::mpsc::channel::<()>();
    runtime.spawn(async move { blocked.recv() });
    a.send(&b, &vec![0; 32 << 20]).unwrap();

    sleep(UNREAD_MAX - SECOND).await;
    assert!(a.hub.is_connected(&b.id()));
    assert!(time_to_down(&a, &b, DownReason::Closed).await < 10 * SECOND);
    drop(unblock);
    runtime.shutdown_background();
}
