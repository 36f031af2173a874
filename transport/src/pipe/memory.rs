//! A network within the process, with faults on demand for tests. Addresses have the form `memory:NAME`.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use starlings_runtime::BoxFuture;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;

use super::{Connection, DialError, Pipe, PipeListener};

const SCHEME: &str = "memory:";

/// The number of bytes that a connection buffers in each direction before its writer waits, like a socket buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// The maximum number of connections that wait to be accepted. A further dial is refused.
const BACKLOG_MAX: usize = 128;

/// An in-memory network for tests. Clones share the same network, and each node has its own [`MemoryPipe`].
#[derive(Debug, Clone, Default)]
pub struct MemoryNetwork(Arc<Mutex<Network>>);

#[derive(Debug, Default)]
struct Network {
    listeners: OrdMap<String, mpsc::Sender<Connection>>,
    wires: Vec<Weak<Wire>>,
    /// Pairs that cannot dial each other, the lesser name first.
    partitioned: OrdSet<(String, String)>,
    /// Names at which dials get no answer.
    black_holes: OrdSet<String>,
}

/// The pipe of one node in a [`MemoryNetwork`].
#[derive(Debug, Clone)]
pub struct MemoryPipe {
    network: MemoryNetwork,
    name: String,
}

impl MemoryNetwork {
    /// Returns the transport for the node at the address `memory:NAME`.
    #[must_use]
    pub fn pipe(&self, name: &str) -> Arc<MemoryPipe> {
        Arc::new(MemoryPipe { network: self.clone(), name: name.to_owned() })
    }

    /// Partitions two nodes: closes all connections between them, and refuses new ones until [`MemoryNetwork::heal`].
    pub fn part(&self, one: &str, other: &str) {
        self.0.lock().partitioned.insert(pair(one, other));
        self.cut(one, other);
    }

    /// Undoes [`MemoryNetwork::part`] and [`MemoryNetwork::silence`] between two nodes, and [`MemoryNetwork::swallow`]
    /// for each of them.
    pub fn heal(&self, one: &str, other: &str) {
        {
            let mut network = self.0.lock();
            network.partitioned.remove(&pair(one, other));
            network.black_holes.retain(|name| name != one && name != other);
        }
        self.set(one, other, Condition::Open);
    }

    /// Closes all connections between two nodes. They can reconnect immediately.
    pub fn cut(&self, one: &str, other: &str) {
        self.set(one, other, Condition::Cut);
    }

    /// Stalls all traffic on the connections between two nodes, without closing them.
    pub fn silence(&self, one: &str, other: &str) {
        self.set(one, other, Condition::Silent);
    }

    /// Makes every attempt to connect to a node hang, neither accepted nor refused, until [`MemoryNetwork::heal`].
    pub fn swallow(&self, name: &str) {
        self.0.lock().black_holes.insert(name.to_owned());
    }

    /// Returns the number of open connections between two nodes.
    #[must_use]
    pub fn connection_count(&self, one: &str, other: &str) -> usize {
        let mut network = self.0.lock();
        network.wires.retain(|wire| wire.strong_count() > 0);
        let wires = network.wires.iter().filter_map(Weak::upgrade);
        wires.filter(|wire| wire.ends == pair(one, other)).count()
    }

    fn set(&self, one: &str, other: &str, condition: Condition) {
        let wires: Vec<_> = self.0.lock().wires.iter().filter_map(Weak::upgrade).collect();
        for wire in wires {
            if wire.ends == pair(one, other) {
                wire.set(condition);
            }
        }
    }
}

impl Pipe for MemoryPipe {
    fn check(&self, address: &str) -> Result<(), String> {
        match address.strip_prefix(SCHEME) {
            Some(name) if !name.is_empty() => Ok(()),
            Some(_) | None => Err("the address must have the form memory:NAME".to_owned()),
        }
    }

    fn dial_beside(
        &self,
        address: &str,
        _remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let dialled = self.check(address).map_err(DialError::BadAddress);
        let name = address.strip_prefix(SCHEME).unwrap_or_default().to_owned();
        let from = self.clone();
        Box::pin(async move {
            dialled?;
            if from.network.0.lock().black_holes.contains(&name) {
                return std::future::pending().await;
            }
            Ok(from.open(&name)?)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        let checked = self.check(address);
        let name = address.strip_prefix(SCHEME).unwrap_or_default().to_owned();
        let network = self.network.clone();
        Box::pin(async move {
            checked.map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
            let (sender, accepted) = mpsc::channel(BACKLOG_MAX);
            let listeners = &mut network.0.lock().listeners;
            if listeners.get(&name).is_some_and(|there| !there.is_closed()) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            listeners.insert(name.clone(), sender);
            let accepted = tokio::sync::Mutex::new(accepted);
            Ok(Box::new(Listener { name, accepted }) as Box<dyn PipeListener>)
        })
    }
}

impl MemoryPipe {
    fn open(&self, name: &str) -> io::Result<Connection> {
        let mut network = self.network.0.lock();
        let ends = pair(&self.name, name);
        let listener = network.listeners.get(name);
        let Some(listener) = listener.filter(|_| !network.partitioned.contains(&ends)) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let wire = Arc::new(Wire { ends, state: Mutex::default() });
        let (here, there) = tokio::io::duplex(BUFFER_BYTES);
        let there = connection(there, &wire, 2, &self.name);
        if listener.try_send(there).is_err() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        if network.wires.len() == network.wires.capacity() {
            network.wires.retain(|wire| wire.strong_count() > 0);
            // Double the capacity, so that this clean-up is rare.
            let open = network.wires.len();
            network.wires.reserve(open);
        }
        network.wires.push(Arc::downgrade(&wire));
        Ok(connection(here, &wire, 0, name))
    }
}

#[derive(Debug)]
struct Listener {
    name: String,
    accepted: tokio::sync::Mutex<mpsc::Receiver<Connection>>,
}

impl PipeListener for Listener {
    fn accept(&self) -> BoxFuture<'_, io::Result<Connection>> {
        Box::pin(async {
            let accepted = self.accepted.lock().await.recv().await;
            accepted.ok_or_else(|| io::ErrorKind::ConnectionAborted.into())
        })
    }

    fn local_address(&self) -> String {
        format!("{SCHEME}{}", self.name)
    }

    fn leaves_datagrams(&self) -> bool {
        false
    }
}

/// The state that both ends of a connection share.
#[derive(Debug)]
struct Wire {
    ends: (String, String),
    state: Mutex<WireState>,
}

#[derive(Debug, Default)]
struct WireState {
    condition: Condition,
    /// One waker for each half of each end.
    wakers: [Option<Waker>; 4],
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Condition {
    #[default]
    Open,
    Silent,
    Cut,
}

impl Wire {
    fn set(&self, condition: Condition) {
        let mut state = self.state.lock();
        if state.condition == Condition::Cut {
            return;
        }
        state.condition = condition;
        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        for waker in wakers.into_iter().flatten() {
            waker.wake();
        }
    }

    /// Ready if bytes may pass. An error if the connection is cut.
    fn poll_open(&self, half: usize, context: &Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state.lock();
        if let Some(waker) = state.wakers.get_mut(half) {
            *waker = Some(context.waker().clone());
        }
        match state.condition {
            Condition::Open => Poll::Ready(Ok(())),
            Condition::Silent => Poll::Pending,
            Condition::Cut => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
        }
    }
}

/// The read or write half of one end, subject to the network's injected faults.
struct Half<S> {
    stream: S,
    wire: Arc<Wire>,
    index: usize,
}

impl<S: AsyncRead + Unpin> AsyncRead for Half<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        std::task::ready!(self.wire.poll_open(self.index, context))?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Half<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        std::task::ready!(self.wire.poll_open(self.index, context))?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

fn connection(stream: DuplexStream, wire: &Arc<Wire>, index: usize, remote: &str) -> Connection {
    let (read, write) = tokio::io::split(stream);
    let wire = wire.clone();
    Connection::new(
        Half { stream: read, wire: wire.clone(), index },
        Half { stream: write, wire, index: index + 1 },
        format!("{SCHEME}{remote}"),
    )
}

fn pair(one: &str, other: &str) -> (String, String) {
    let lesser = one.min(other);
    let greater = one.max(other);
    (lesser.to_owned(), greater.to_owned())
}
