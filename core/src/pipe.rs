//! Transports (*pipes*) that connect nodes. Choose one with [`NodeBuilder::pipe`](crate::NodeBuilder::pipe), for example
//! to encrypt traffic with TLS.
//!
//! All transports give the same delivery guarantees. `docs/security.md` compares them, and has examples with
//! certificates and proxies. To write your own transport, implement [`Pipe`].
//!
//! [`TcpPipe`] is the default, and [`MemoryPipe`] is for tests. TLS, QUIC and WebSocket are [features](crate#features).
//! Gossip ([`NodeBuilder::gossip`](crate::NodeBuilder::gossip)) works over TCP and TLS.

pub use starlings_runtime::BoxFuture;
pub use starlings_transport::pipe::*;
