//! The port to the network: byte pipes, dialled and accepted.
//!
//! A pipe carries bytes in order, and ends. Everything else is up to the sessions: the identity of the peer,
//! frames, liveness. `pipe/tests.rs` pins what every pipe has to guarantee, and runs over all of them.
//!
//! | Pipe | Addresses | Feature | Who can connect |
//! |---|---|---|---|
//! | [`TcpPipe`] | `host:port` | | nodes that know the cookie |
//! | `UnixPipe` | `unix:PATH` | | nodes that may open the file, and know the cookie |
//! | `TlsPipe` | `host:port` | `tls` | nodes that have a certificate, and know the cookie |
//! | `QuicPipe` | `host:port`, UDP | `quic` | nodes that have a certificate, and know the cookie |
//! | `WebSocketPipe` | `ws://host:port/path` | `websocket` | nodes that know the cookie |
//! | | `wss://host:port/path` | and `tls` | nodes that have a certificate, and know the cookie |
//! | [`MemoryPipe`] | `memory:NAME` | | tests |

use std::any::Any;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use starlings_runtime::{BoxFuture, NodeId, Plain};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::refusals::Refusals;
use crate::wire::ChannelBinding;

#[cfg(feature = "tls")]
pub(crate) mod credentials;
#[cfg(any(feature = "tls", feature = "websocket"))]
mod handshakes;
mod identity;
mod memory;
#[cfg(feature = "quic")]
mod quic;
mod race;
pub(crate) mod tcp;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
mod tls;
#[cfg(unix)]
mod unix;
#[cfg(feature = "websocket")]
pub(crate) mod websocket;

#[cfg(feature = "tls")]
pub use credentials::{Binding, Credentials, CredentialsError};
#[cfg(any(feature = "tls", feature = "websocket"))]
pub use handshakes::PIPE_HANDSHAKES_MAX;
pub use identity::PeerIdentity;
pub use memory::{MemoryNetwork, MemoryPipe};
#[cfg(feature = "quic")]
pub use quic::{QUIC_IDLE_TIMEOUT, QuicPipe};
pub use tcp::TcpPipe;
#[cfg(feature = "tls")]
pub use tls::TlsPipe;
#[cfg(unix)]
pub use unix::UnixPipe;
#[cfg(feature = "websocket")]
pub use websocket::{MESSAGE_BYTES_MAX, MESSAGE_BYTES_READ_MAX, WebSocketPipe};

/// A way to other nodes. An `Arc` of a pipe is a pipe too.
pub trait Pipe: Send + Sync + fmt::Debug + 'static {
    /// Checks whether an address can be dialled, without a dial.
    ///
    /// # Errors
    /// What is wrong with the address.
    fn check(&self, address: &str) -> Result<(), String>;

    /// Opens a connection. The caller limits how long that may take.
    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, DialError>> {
        self.dial_beside(address, None)
    }

    /// Opens a connection beside another one, whose `remote_address` is `remote`: if the address leads to
    /// several places, that one is tried first.
    fn dial_beside(
        &self,
        address: &str,
        remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>>;

    /// Opens a connection to another place of the address. At the places in `others`, which are values of
    /// `remote_address`, other nodes than the wanted one answered.
    ///
    /// # Errors
    /// Those of [`Pipe::dial`], also if the address has no further place.
    fn dial_elsewhere(
        &self,
        address: &str,
        others: &[String],
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let why =
            format!("{address} resolves only to {}, which was already tried", others.join(", "));
        Box::pin(std::future::ready(Err(DialError::BadAddress(why))))
    }

    /// Listens. Other nodes can then dial [`PipeListener::local_address`].
    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>>;
}

impl<P: Pipe + ?Sized> Pipe for Arc<P> {
    fn check(&self, address: &str) -> Result<(), String> {
        (**self).check(address)
    }

    fn dial_beside(
        &self,
        address: &str,
        remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        (**self).dial_beside(address, remote)
    }

    fn dial_elsewhere(
        &self,
        address: &str,
        others: &[String],
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        (**self).dial_elsewhere(address, others)
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        (**self).listen(address)
    }
}

/// Accepts connections at one address. Dropping it frees the address; connections live on.
pub trait PipeListener: Send + Sync + fmt::Debug + 'static {
    /// The next connection. If the pipe has a handshake of its own, it is complete. A handshake that stalls
    /// holds up no other connection; one that fails is logged, and is no error of this method.
    ///
    /// # Errors
    /// The error of the system; the next call may succeed.
    ///
    /// # Cancel safety
    /// No connection is lost when the future is dropped.
    fn accept(&self) -> BoxFuture<'_, io::Result<Connection>>;

    /// The address that other nodes dial.
    fn local_address(&self) -> String;

    /// The address that this node gives to other nodes: the same, unless they could not check a certificate
    /// by it.
    fn told_address(&self) -> String {
        self.local_address()
    }

    /// Where a pipe with a handshake of its own counts those that fail.
    #[doc(hidden)]
    fn refusals(&self) -> Refusals {
        Refusals::default()
    }

    /// Whether gossip may use the UDP port of the same number.
    fn leaves_datagrams(&self) -> bool {
        true
    }
}

/// Whether an address stands for all interfaces, so that other nodes cannot dial it.
pub(crate) fn is_unspecified(address: &str) -> bool {
    let place = address.split_once("://").map_or(address, |(_, rest)| rest);
    let place = place.split('/').next().unwrap_or_default();
    place.parse::<SocketAddr>().is_ok_and(|place| place.ip().is_unspecified())
}

/// One open connection. Dropping both halves closes it.
pub struct Connection {
    /// The bytes that the other end sends.
    pub read: Box<dyn ReadHalf>,
    /// Sends bytes to the other end. After this half is shut down, the other end reads the end of the stream.
    pub write: Box<dyn WriteHalf>,
    /// The address of the other end, for logs.
    pub remote_address: String,
    /// The nodes that the other end may be, if the pipe knows: see [`Connection::allows`].
    pub identity: Option<PeerIdentity>,
    /// A value that only the two ends of an encrypted channel know, if the channel goes all the way. With it,
    /// the session notices an attacker in between.
    pub channel: Option<ChannelBinding>,
}

impl Connection {
    /// A connection of two halves, without an identity or a channel.
    pub fn new(
        read: impl AsyncRead + Send + Unpin + 'static,
        write: impl AsyncWrite + Send + Unpin + 'static,
        remote_address: String,
    ) -> Self {
        let (read, write) = (Box::new(read), Box::new(write));
        Self { read, write, remote_address, identity: None, channel: None }
    }

    /// Whether the other end may be this node, as far as the pipe knows. If the pipe knows nothing of the
    /// other end, it may be any node. The session still makes it prove that it knows the cookie.
    #[must_use]
    pub fn allows(&self, node: &NodeId) -> bool {
        self.mismatch(node).is_none()
    }

    /// Moves the connection to the tokio runtime that this is called in, if its pipe depends on one. Other
    /// connections stay with the runtime that they were opened in.
    pub(crate) fn rehome(self) -> io::Result<Self> {
        let (read, write) = tcp::rehome(self.read, self.write)?;
        Ok(Self { read, write, ..self })
    }

    /// Why the other end cannot be this node; `None` if it can.
    pub(crate) fn mismatch(&self, node: &NodeId) -> Option<String> {
        let identity = self.identity.as_ref().filter(|identity| !identity.allows(node))?;
        Some(format!("the peer's certificate identifies it as {:?}, not {node}", identity.names()))
    }
}

/// The reading half of a connection.
pub trait ReadHalf: AsyncRead + Send + Unpin + Any {
    /// The half as `Any`.
    fn into_any(self: Box<Self>) -> Box<dyn Any>;
}

/// The writing half of a connection.
pub trait WriteHalf: AsyncWrite + Send + Unpin + Any {
    /// The half as `Any`.
    fn into_any(self: Box<Self>) -> Box<dyn Any>;
}

impl<T: AsyncRead + Send + Unpin + Any> ReadHalf for T {
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

impl<T: AsyncWrite + Send + Unpin + Any> WriteHalf for T {
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("remote_address", &self.remote_address)
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
}

/// Why a connection could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The text is not an address, or its host is not known.
    #[error("cannot use the address: {}", Plain(.0))]
    BadAddress(String),
    /// Nothing answers at the address.
    #[error(transparent)]
    Unreachable(#[from] io::Error),
    /// The handshake of the pipe failed: the other end speaks another protocol, or one end does not trust the
    /// other.
    #[error("{}", Plain(.0))]
    Handshake(String),
}
