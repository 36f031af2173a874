//! Keyed actors: one for each key in the cluster, started by its first message. Sources: Orleans' grains, Akka's
//! cluster sharding.
//!
//! ```text
//!   Kind, ViaKey ──▶ routes ◀── events ── proto (which node has which slot) ◀──▶ the same service of other nodes
//!        │ first message to a key             │ events     ▲ values
//!        ▼                                    ▼            │
//!   the host of the slot's node ──▶ starts, drains and ends the actors of its slots
//! ```
//!
//! | file | holds |
//! |---|---|
//! | [`proto`] | the decisions: who takes a slot, when it closes, which slots move |
//! | `service` | their driver, which each node runs |
//! | `spec` | [`Keyed`]: the declaration of a kind |
//! | `host` | the actor that a declaration starts |
//! | `routes` | the table of slots and pids that callers read |
//! | `kind`, `via` | the handles |

mod error;
mod host;
mod kind;
pub mod proto;
mod routes;
mod service;
mod spec;
mod via;

pub use error::KeyedError;
pub use kind::{HostStats, KeyedActors, Kind};
pub use proto::{Evening, KindInfo, Move, MoveCause};
#[doc(hidden)]
pub use service::{child, count_values, is_handing_on, withdraw};
pub use spec::Keyed;
pub use via::ViaKey;
#[doc(hidden)]
pub use via::find_once;
