//! Tens of thousands of unauthenticated connections ("strangers") that never finish their handshake.
//!
//! `STARLINGS_STRANGERS` overrides their number.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use starlings_processes::faults::CallLog;
use starlings_processes::faults::oracle::{self, Sending};
use starlings_transport::internal::tests::handshake::{Claim, Dialler, Party};
use starlings_transport::internal::tests::wire::{LANES_MIN, Pulse, Versions};
use starlings_transport::{Cookie, HANDSHAKES_MAX};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::pair::settled;
use super::process::{DEADLINE, Process};

/// The number of connections in a normal run.
const STRANGERS: u64 = if cfg!(starlings_long) { 20_000 } else { 4_000 };

/// The number of concurrent connections: more than twice the listener's limit on handshakes.
const AT_ONCE: u64 = 600;

/// How long each connection waits for the listener to close it.
const GIVES_UP: Duration = Duration::from_secs(6);

/// The number of source addresses. The real peers use one of them too.
const SOURCES: u64 = 8;

/// The number of messages per stream and epoch.
const MESSAGES: u64 = 1_000;

/// How many bytes the node's memory may grow by.
const GROWTH_MAX: u64 = 32 << 20;

/// How many files the node may open in addition to those of handshakes and sessions.
const FILES_SLACK: u64 = 16;

/// The unauthenticated clients, and how many of them have finished.
struct Strangers {
    gone: Arc<AtomicU64>,
    count: u64,
    _runtime: Runtime,
}

impl Strangers {
    fn come(count: u64, to: SocketAddr, hello: Vec<u8>) -> Self {
        let runtime = Runtime::new().unwrap();
        let (next, gone) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        for _ in 0..AT_ONCE {
            let (next, gone, hello) = (Arc::clone(&next), Arc::clone(&gone), hello.clone());
            runtime.spawn(async move {
                loop {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    if n >= count {
                        return;
                    }
                    // Any outcome is fine. The listener may close the connection at any time, and its kernel silently
                    // drops connections that it has no room for.
                    let comes = async {
                        while stranger(n, to, &hello).await.is_err_and(|error| is_ours(&error)) {}
                    };
                    let _ = timeout(GIVES_UP, comes).await;
                    gone.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        Self { gone, count, _runtime: runtime }
    }

    fn are_all_gone(&self) -> bool {
        self.gone.load(Ordering::Relaxed) == self.count
    }
}

/// Whether the connection was never made because no local port was free.
fn is_ours(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable)
}

/// Opens one connection, and holds it until the listener closes it.
async fn stranger(n: u64, to: SocketAddr, hello: &[u8]) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    let source = [127, 0, 0, 1 + u8::try_from(n % SOURCES).unwrap()];
    socket.bind((source, 0).into())?;
    let mut stream = socket.connect(to).await?;
    stream.set_zero_linger()?;
    match n / SOURCES % 4 {
        // Send nothing.
        0 => {}
        // Send half of the hello.
        1 => stream.write_all(&hello[..hello.len() / 2]).await?,
        // Send the hello, which needs no cookie, and never answer the reply.
        2 => stream.write_all(hello).await?,
        // Send one byte per second.
        _ => {
            for byte in hello {
                stream.write_all(&[*byte]).await?;
                if timeout(Duration::from_secs(1), ends(&mut stream)).await.is_ok() {
                    break;
                }
            }
        }
    }
    ends(&mut stream).await
}

async fn ends(stream: &mut TcpStream) -> io::Result<()> {
    let mut piece = [0; 1024];
    while stream.read(&mut piece).await? > 0 {}
    Ok(())
}

/// Returns a dialler's first message, which can be built without knowing the cookie.
fn hello(to: &str) -> Vec<u8> {
    let me = starlings::nodes::NodeInstance {
        node: "stranger@localhost".parse().unwrap(),
        incarnation: starlings::nodes::Incarnation(1),
    };
    let pulse = Pulse { heartbeat_ms: 1000, silent_ms: 5000 };
    let versions = Versions::ALL;
    let party = Party {
        me: me.clone(),
        hidden: false,
        versions,
        pulse,
        lanes: LANES_MIN,
        unpacks: true,
        allows_plain: false,
    };
    let claim = Claim { peer: me, session: 1, lost: None, lane: 0, lanes: LANES_MIN };
    let cookie = Cookie::new(*b"a guess");
    let dialler = Dialler::new(party, cookie, to.parse().unwrap(), &claim, vec![], [7; 32]);
    let body = postcard::to_vec(dialler.hello()).unwrap();
    [&u32::try_from(body.len()).unwrap().to_le_bytes()[..], &body].concat()
}

/// Goal: connections that send nothing, half a hello, a whole hello or one byte per second use no more resources than the
/// handshake limit allows. An existing session is unaffected, and a new peer can connect although it shares its address
/// with some of them.
#[test]
fn connections_that_never_finish_their_handshake_keep_nobody_out() {
    let count = std::env::var("STARLINGS_STRANGERS").map_or(STRANGERS, |n| n.parse().unwrap());
    let mut a = Process::start("a@localhost", 1000);
    let mut b = Process::start("b@localhost", 1000);
    let mut c = Process::start("c@localhost", 1000);
    let address = a.started.address.clone();
    b.meet(&mut a, &address);
    // Send in one direction only, because the loggers of `a` also see its sessions with `c`.
    let asked = a.drive(0, &b.started, MESSAGES);
    let mut send_logs = vec![a.send_log(&asked)];
    let (files, memory) = (a.files(), a.memory());
    let (mut files_most, mut memory_most, mut met) = (files, memory, Vec::new());
    let begun = Instant::now();
    let strangers = Strangers::come(count, address.parse().unwrap(), hello("a@localhost"));
    let asked = a.drive(1, &b.started, MESSAGES);
    while !strangers.are_all_gone() {
        let begun = Instant::now();
        c.meet(&mut a, &address);
        met.push(begun.elapsed());
        files_most = files_most.max(a.files());
        memory_most = memory_most.max(a.memory());
        assert!(c.disconnect("a@localhost"));
        while a.nodes().len() > 1 {
            assert!(begun.elapsed() < DEADLINE, "a closed session must end on both nodes");
        }
        assert_eq!(b.nodes(), ["a@localhost"]);
    }
    let lasted = begun.elapsed();
    send_logs.push(a.send_log(&asked));
    let asked = a.drive(2, &b.started, MESSAGES);
    send_logs.push(a.send_log(&asked));
    for send_log in &send_logs {
        assert!(send_log.streams.iter().all(|sent| sent.failed.is_none()), "{send_log:?}");
        // On a machine that is busy or briefly paused, a call may time out.
        let ends_well = |asked: &CallLog| asked.errors.keys().all(|kind| kind == "Timeout");
        assert!(send_log.asks.iter().all(ends_well), "{send_log:?}");
    }
    let deadline = Instant::now() + DEADLINE;
    while a.files() > files {
        assert!(Instant::now() < deadline, "{} files are open, up from {files}", a.files());
    }
    met.sort();
    let (median, slowest) = (met[met.len() / 2], met[met.len() - 1]);
    let (more_files, growth) = (files_most - files, memory_most - memory);
    eprintln!(
        "{count} strangers in {lasted:.1?}; a peer got in {} times, after {median:.1?} median and \
         {slowest:.1?} at most; {more_files} files and {} KiB more than before at most",
        met.len(),
        growth >> 10
    );
    assert!(more_files <= HANDSHAKES_MAX as u64 + FILES_SLACK, "{more_files} more files were open");
    assert!(growth <= GROWTH_MAX, "memory grew by {growth} bytes");
    assert!(
        more_files >= HANDSHAKES_MAX as u64 / 2,
        "too little load: only {more_files} more files were open"
    );
    assert!(b.disconnect("a@localhost"));
    settled(|| {
        let (received, sender) = (&b.log_at_end(), Some(&a.log()));
        oracle::complaints(Sending { send_logs: &send_logs, received, sender })
    });
    let downs = b.log_at_end().watcher.nodes_down;
    assert_eq!(downs, ["Disconnected"], "the existing session must be unaffected");
}
