//! The cache's state machine. It is pure, so that all of it can be simulated.
//!
//! ```text
//!   state      one replica: its commands, and the messages between replicas
//!    ├─ content    the writes that it holds                   ── table: the visible entries
//!    │              ├─ changes  the writes that differ from the file
//!    │              ├─ bound    eviction by size
//!    │              ├─ idle     eviction of unused entries
//!    │              ├─ usage    the usage bits for both kinds of eviction
//!    │              └─ order    the sorted index of keys
//!    ├─ context    the causal context: what it knows about all writes
//!    │              ├─ replicas  the replicas that make them  ── log: the latest operations of each
//!    │              ├─ seen      version vectors, overall and for each part of the hash space
//!    │              └─ missing   writes that it lacks although they were not removed
//!    ├─ expired    writes that have expired here, but that others may still hold
//!    ├─ periods    which shares of a counter expire together, and which have expired
//!    ├─ unsent     entries whose eviction waits until other replicas have them
//!    ├─ loads      values that the program is loading
//!    ├─ watches    which actors watch which keys
//!    └─ wire       messages
//!   clock      the hybrid logical clock that orders concurrent writes
//! ```
//!
//! The modules use these terms:
//!
//! - A write is *gone* if it was removed for good. It is *missing* if the replica has seen it but does not hold it, although
//!   nobody has removed it.
//! - A *bound* is a size limit. A replica is *bounded* if it has a size limit or an idle limit.
//! - A *part* is one of 256 ranges of key hashes.
//! - A *copy* is a full sync from another replica.
//! - A *place* is the local index of a replica. A *retired* (`past`) replica has stopped and left nothing, and has no index.

mod bound;
mod changes;
pub mod clock;
mod content;
mod context;
pub mod entry;
mod expired;
mod idle;
mod inflow;
mod loads;
mod log;
mod missing;
mod order;
mod periods;
mod replicas;
mod seen;
pub mod state;
pub mod table;
mod unsent;
mod usage;
pub(crate) mod watches;
pub mod wire;

pub use bound::Limit;
pub use changes::{Change, with_later};
pub use context::Gone;
pub use loads::Load;
pub use replicas::{REPLICAS_MAX, ReplicaId};
