//! Keyed actors: one for each key in the cluster, started by its first message. Sources: Orleans' grains, Akka's
//! cluster sharding.
//!
//! ```text
//!   a router ──▶ locator ──▶ routes ◀── events ── proto (which node has which shard) ◀──▶ other nodes
//!                   │ asks for a pid                 │ events     ▲ values and backlogs
//!                   ▼                                ▼            │
//!              the host of the shard's node ──▶ starts, drains and stops the actors of its shards
//! ```
//!
//! | file | holds |
//! |---|---|
//! | `proto` | the decisions: who takes a shard, when it closes, which shards move |
//! | `service` | their driver, which each node runs |
//! | `spec` | [`Keyed`]: the declaration of a kind |
//! | `host` | the actor that a declaration starts |
//! | `routes` | the table of shards that senders read |
//! | `locator` | finds the instance of a key for the runtime's routers, which deliver the messages |
//! | `kind`, `via`, `residents`, `evacuate`, `checkpoint`, `fate` | the handles |
//! | `stats`, `report` | what a host counts, and the reports `keyed` and `residents` |
//! | `key_report`, `control` | how a shell finds a key's actor, and what it can ask a node to do |

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

#[doc(hidden)]
pub mod internal;

mod checkpoint;
mod control;
mod error;
mod evacuate;
mod fate;
#[cfg(starlings_fuzz)]
mod fuzzing;
mod host;
mod key_report;
mod kind;
mod locator;
mod proto;
mod report;
mod residents;
mod routes;
mod service;
mod spec;
mod stats;
mod via;

pub use checkpoint::{Checkpoint, CheckpointError, Checkpoints};
pub use error::KeyedError;
pub use evacuate::Evacuate;
pub use fate::ResidentContext;
pub use kind::{KeyedActors, Kind};
pub use proto::resident::ResidentFate;
pub use proto::{KindInfo, Move, MoveCause, RebalanceStatus};
pub use spec::Keyed;
pub use stats::HostStats;
pub use via::ViaKey;
