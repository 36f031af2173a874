//! For the node builder, which starts the [`Transport`] and reports on its sessions.

pub use crate::dial::Responder;
pub use crate::keep::{FailedDial, reconnect};
pub use crate::traffic::{LANE_KINDS, RecoveryStats, SessionTraffic, Traffic};
pub use crate::transport::{AllowPeers, Spawner, Transport, TransportConfig};
