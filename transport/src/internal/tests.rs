//! For the tests and fuzz targets that play the part of a peer.

pub use crate::cookie::{Prover, Said};
pub use crate::proto::handshake;
#[cfg(feature = "gossip")]
pub use crate::proto::membership;

/// The messages of the session protocol.
pub mod wire {
    pub use crate::wire::*;
}
