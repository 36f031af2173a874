//! For the observer's page, probes and metrics.

#![cfg(feature = "reports")]

#[cfg(feature = "net")]
pub use crate::net::reports::peers_in;
pub use crate::reports::is_internal_type;
pub use crate::system::check_tables_ready;
pub use crate::working::latch::{check_peers, held_back};
