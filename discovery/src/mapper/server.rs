//! The names that one node serves for all nodes of its machine.
//!
//! Anybody may register anything: those who ask check the proofs. Connections give way to new ones as handshakes do,
//! see [`starlings_transport::arrivals`], but for those that have proven a name.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::Incarnation;
use starlings_transport::Seal;
use starlings_transport::arrivals::{Arrivals, Place};
use starlings_transport::proto::places::Room;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::ANSWER_MAX;
use super::wire::{Answer, Entry, NamedNode, REQUEST_BYTES_MAX, Request, receive, send};

/// Names that are served. Count. Each holds a connection, so a process that may have few descriptors serves less: see
/// [`names_max`].
const NAMES_MAX: usize = 4096;

/// Descriptors that a process may have where the system does not say. Count. The usual soft limit.
const DESCRIPTORS: usize = 1024;

/// Lists that are sent at once. Count. Each has 1.8 MB at most, and is held for as long as its reader is slow.
const LISTS_MAX: usize = 32;

/// The pause after the system could not accept a connection, for want of descriptors for instance.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// As many names as take a quarter of the descriptors of this process: the rest is for its sessions and files.
pub(super) fn names_max() -> usize {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let soft = soft.and_then(|limits| limits.split_whitespace().next()?.parse().ok());
    NAMES_MAX.min(soft.unwrap_or(DESCRIPTORS) / 4)
}

/// The names, by the connections that hold them.
#[derive(Debug)]
pub(super) struct Server {
    seal: Seal,
    names: Mutex<BTreeMap<u64, Held>>,
    lists: Semaphore,
}

#[derive(Debug)]
struct Held {
    entry: Entry,
    /// The life of a node of this cluster that has proven it.
    proven: Option<Incarnation>,
}

impl Server {
    /// Serves the name of its own node, and knows those of its cluster by this seal.
    pub(super) fn new(me: Entry, seal: Seal) -> Arc<Self> {
        let me = Held { proven: me.proven(&seal), entry: me };
        let names = Mutex::new([(0, me)].into());
        Arc::new(Self { seal, names, lists: Semaphore::new(LISTS_MAX) })
    }

    /// Serves at most this many others. Goes on for ever.
    pub(super) async fn serve(self: &Arc<Self>, listener: &TcpListener, names_max: usize) {
        let mut connections = Arrivals::new(names_max);
        loop {
            let room = connections.room();
            let opens = connections.opens(room);
            tokio::select! {
                accepted = listener.accept(), if room == Room::Now => match accepted {
                    Ok((stream, from)) => {
                        let server = Arc::clone(self);
                        connections.spawn(&from.to_string(), |place| async move {
                            server.attend(stream, &place).await.is_ok()
                        });
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the port mapper cannot accept a connection");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                () = opens, if room != Room::Now => {}
                Some(_) = connections.next() => {}
            }
        }
    }

    async fn attend(&self, mut stream: TcpStream, place: &Place) -> io::Result<()> {
        let request = timeout(ANSWER_MAX, receive(&mut stream, REQUEST_BYTES_MAX)).await??;
        let entry = match request {
            Request::Register(named) => Entry { named, proof: None },
            Request::Announce(entry) => entry,
            Request::List => return self.list(stream, || Answer::Names(self.named())).await,
            Request::ListProven => {
                return self.list(stream, || Answer::Entries(self.entries())).await;
            }
        };
        if !entry.is_short() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let Some(_registered) = self.register(entry, place) else {
            return timeout(ANSWER_MAX, send(&mut stream, &Answer::Taken)).await?;
        };
        timeout(ANSWER_MAX, send(&mut stream, &Answer::Registered)).await??;
        // Nothing more comes but the end.
        stream.read_u8().await.map(drop)
    }

    async fn list(&self, mut stream: TcpStream, answer: impl Fn() -> Answer) -> io::Result<()> {
        let listed = async {
            let _turn = self.lists.acquire().await.map_err(io::Error::other)?;
            send(&mut stream, &answer()).await
        };
        timeout(ANSWER_MAX, listed).await?
    }

    /// `None` if a node that proves nothing wants a name that another process has.
    fn register(&self, entry: Entry, place: &Place) -> Option<Registered<'_>> {
        let (proven, mut names) = (entry.proven(&self.seal), self.names.lock());
        let mut same = names.values().filter(|held| held.entry.named.node == entry.named.node);
        if entry.proof.is_none() && same.any(|held| held.entry.named.cluster == entry.named.cluster)
        {
            return None;
        }
        // One for each name: who plays proofs back cannot take all places.
        if proven.is_some() && !same.any(|held| held.proven.is_some()) {
            place.prove();
        }
        let number = names.last_key_value().map_or(0, |(last, _)| last + 1);
        names.insert(number, Held { entry, proven });
        Some(Registered(self, number))
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        self.names.lock().values().map(|held| held.entry.clone()).collect()
    }

    /// For nodes of the first release, which check nothing: of several with one name the likeliest.
    fn named(&self) -> Vec<NamedNode> {
        let (names, mut likeliest) = (self.names.lock(), BTreeMap::new());
        for held in names.values() {
            let NamedNode { cluster, node, .. } = &held.entry.named;
            let likelihood = |held: &Held| (held.proven, held.entry.proof.is_some());
            let known = likeliest.entry((cluster, node)).or_insert(held);
            if likelihood(held) > likelihood(known) {
                *known = held;
            }
        }
        likeliest.into_values().map(|held| held.entry.named.clone()).collect()
    }
}

/// Ends a registration.
struct Registered<'a>(&'a Server, u64);

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.0.names.lock().remove(&self.1);
    }
}
