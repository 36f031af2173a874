//! How nodes reach each other: what [`NodeBuilder::pipe`](crate::NodeBuilder::pipe) takes.
//!
//! All of them carry the same sessions, with the same guarantees. `docs/security.md` compares them, and has
//! examples with certificates and proxies. A pipe of your own implements [`Pipe`].
//!
//! [`TcpPipe`] is the default, and [`MemoryPipe`] is for tests. TLS, QUIC and WebSocket are [features](crate#features).
//! Gossip ([`NodeBuilder::gossip`](crate::NodeBuilder::gossip)) works over TCP and TLS.

pub use starlings_runtime::BoxFuture;
pub use starlings_transport::pipe::*;
