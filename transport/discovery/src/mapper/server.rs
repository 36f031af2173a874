//! The port mapper's server, which one node runs for all nodes of its machine.
//!
//! Anybody may register anything, because clients verify the proofs. Old connections are evicted for new ones in the
//! same way as handshakes (see [`Arrivals`]), unless they have proven a name.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::Incarnation;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::SOCKET_ERROR_PAUSE;
use starlings_transport::internal::discovery::{Arrivals, Place, Room, Seal};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::ANSWER_MAX;
use super::wire::{Answer, Entry, NamedNode, REQUEST_BYTES_MAX, Request, receive, send};

/// Most names that are served. Each holds a connection, so a process with a low file descriptor limit serves fewer: see
/// [`names_max`].
const NAMES_MAX: usize = 4096;

/// The file descriptor limit that is assumed if the system reports none. These are the usual soft limits.
const DESCRIPTORS_DEFAULT: usize = if cfg!(target_os = "macos") { 256 } else { 1024 };

/// Most lists that are sent concurrently. Each is up to 1.8 MB, and stays in memory until its reader has taken it.
const LISTS_MAX: usize = 32;

/// Limits the names to a quarter of the process's file descriptors, leaving the rest for sessions and files.
pub(super) fn names_max() -> usize {
    NAMES_MAX.min(
        starlings_transport::internal::discovery::descriptors_max().unwrap_or(DESCRIPTORS_DEFAULT)
            / 4,
    )
}

/// The registered names, keyed by a number for each connection.
#[derive(Debug)]
pub(super) struct Server {
    seal: Seal,
    names: Mutex<OrdMap<u64, Registration>>,
    lists: Semaphore,
}

#[derive(Debug)]
struct Registration {
    entry: Entry,
    /// The node's incarnation, if the entry is authenticated as part of this cluster.
    proven: Option<Incarnation>,
}

impl Server {
    /// Creates a server that lists its own node, and authenticates entries with `seal`.
    pub(super) fn new(me: Entry, seal: Seal) -> Arc<Self> {
        let me = Registration { proven: me.proven(&seal), entry: me };
        let names = Mutex::new([(0, me)].into());
        Arc::new(Self { seal, names, lists: Semaphore::new(LISTS_MAX) })
    }

    /// Serves up to `names_max` other nodes. Never returns.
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
                            server.handle_connection(stream, &place).await.is_ok()
                        });
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the port mapper cannot accept a connection");
                        sleep(SOCKET_ERROR_PAUSE).await;
                    }
                },
                () = opens, if room != Room::Now => {}
                Some(_) = connections.next() => {}
            }
        }
    }

    async fn handle_connection(&self, mut stream: TcpStream, place: &Place) -> io::Result<()> {
        let request = timeout(ANSWER_MAX, receive(&mut stream, REQUEST_BYTES_MAX)).await??;
        let entry = match request {
            Request::Register => return Err(io::ErrorKind::InvalidData.into()),
            Request::Announce(entry) => entry,
            Request::List => return self.list(stream, || Answer::Names(self.named())).await,
            Request::ListProven => {
                return self.list(stream, || Answer::Entries(self.entries())).await;
            }
        };
        if !entry.is_short() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let _registered = self.register(entry, place);
        timeout(ANSWER_MAX, send(&mut stream, &Answer::Registered)).await??;
        // The client sends nothing more, so this waits for the connection to close.
        stream.read_u8().await.map(drop)
    }

    async fn list(&self, mut stream: TcpStream, answer: impl Fn() -> Answer) -> io::Result<()> {
        let listed = async {
            let _permit = self.lists.acquire().await.map_err(io::Error::other)?;
            send(&mut stream, &answer()).await
        };
        timeout(ANSWER_MAX, listed).await?
    }

    fn register(&self, entry: Entry, place: &Place) -> RegistrationGuard<'_> {
        let proven = entry.proven(&self.seal);
        let mut names = self.names.lock();
        let is_proven_namesake = |other: &Registration| {
            other.proven.is_some() && other.entry.named.node == entry.named.node
        };
        // Protect only one connection for each name, so that replayed proofs cannot occupy every slot.
        if proven.is_some() && !names.values().any(is_proven_namesake) {
            place.prove();
        }

        let number = names.last_key_value().map_or(0, |(last, _)| last + 1);
        names.insert(number, Registration { entry, proven });
        RegistrationGuard(self, number)
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        self.names.lock().values().map(|registration| registration.entry.clone()).collect()
    }

    /// Lists the names for `starlings names`, which verifies nothing. Among duplicates, it picks the latest proven entry.
    fn named(&self) -> Vec<NamedNode> {
        let names = self.names.lock();
        let mut likeliest = OrdMap::new();
        for registration in names.values() {
            let NamedNode { cluster, node, .. } = &registration.entry.named;
            let known = likeliest.entry((cluster, node)).or_insert(registration);
            if registration.proven > known.proven {
                *known = registration;
            }
        }
        likeliest.into_values().map(|registration| registration.entry.named.clone()).collect()
    }
}

/// Removes a registration when dropped.
struct RegistrationGuard<'a>(&'a Server, u64);

impl Drop for RegistrationGuard<'_> {
    fn drop(&mut self) {
        self.0.names.lock().remove(&self.1);
    }
}
