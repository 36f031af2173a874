//! The decisions of the cache: pure, so that the whole of them is simulated.
//!
//! ```text
//!   state      one replica: commands, and what replicas say to each other
//!    ├─ content    the writes that it holds                   ── table: what is read of them
//!    │              ├─ changes  which of them differ from the file
//!    │              ├─ bound    which of them a bounded cache keeps
//!    │              ├─ idle     which of them nobody uses
//!    │              ├─ usage    how an entry was used, for both
//!    │              └─ order    its keys in order
//!    ├─ known      what it knows of all writes
//!    │              ├─ replicas  who makes them               ── log: the latest operations of each
//!    │              ├─ seen      up to which operation, and in which parts of the hashes
//!    │              └─ missing   what it lacks, though it is not gone
//!    ├─ expired    what has ended here, and that others may still hold
//!    ├─ periods    which shares of a counter expire together, and which have expired
//!    ├─ unsent     what has to go for a bound, and that others lack
//!    ├─ loads      values that the program is loading
//!    ├─ watches    who follows which keys
//!    └─ wire       messages
//!   clock      which of two concurrent writes is the later one
//! ```

mod bound;
mod changes;
pub mod clock;
mod content;
pub mod entry;
mod expired;
mod idle;
mod inflow;
mod known;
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
pub use known::Gone;
pub use loads::Load;
pub use replicas::{REPLICAS_MAX, ReplicaId};
