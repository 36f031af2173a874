//! For the tests and fuzz targets that play the part of a peer.

pub use crate::cookie::{Prover, Said};
pub use crate::proto::{handshake, membership};

/// The messages of the session protocol.
pub mod wire {
    pub use crate::wire::*;
}
