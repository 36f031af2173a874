//! Delivery to an address that outlives its actor: a key, a name, a supervised child or a process group.
//!
//! ```text
//!   Ref, Via, ViaKey ──▶ Address ──▶ Router ── cast ──▶ the mailbox of the current instance
//!                                     │  ▲                   │ closed            │ the instance exits
//!                             Locator ◀  └──── returned ─────┘                   ▼
//!                                                                     the backlog of the next instance
//! ```
//!
//! | file | holds |
//! |---|---|
//! | `reference`, `ref_call` | [`Ref`](crate::Ref) and its calls |
//! | `waiting_cast`, `stop_on_drop` | casts that wait for room, and a `Ref` that owns its actor |
//! | `into_ref` | the conversions to a `Ref` |
//! | `detour` | another way for the calls of one `Ref` |
//! | `address` | the routers of a node, by kind and key |
//! | `sharing` | the types of `Ref` that use the same routers |
//! | `local` | the locators of local names and of supervised children, on this node and on others |
//! | `router`, `driver` | one router: what senders do, and the task that empties its queue; `proto::routing` decides |
//! | `caller` | the calls that wait in that queue |
//! | `sent_calls` | whether a refused call can be repeated in order |
//! | `pool` | the router of a process group |
//! | `fixed` | the router of a `Ref` that was made from a pid |
//! | `starts` | the wait for an instance's `init` |
//! | `supervised_groups`, `reservation`, `remote_names` | whether a supervisor is going to start an instance |
//! | `budget`, `wait_list` | the limits on queued casts, and the senders that wait for room |
//! | `port` | the answers to the kernel's questions |
//! | `shutdown` | the last flush of a node |
//!
//! A router binds to a pid, and a closed mailbox returns its casts. Three other designs were rejected:
//! - Putting the key on each message would cost bytes and a lookup.
//! - Forwarding by the old node would need hop limits, and keep a leaving node alive.
//! - With one lane for each shard, a long cast would delay the other senders to that shard.

pub(crate) mod address;
mod budget;
mod caller;
pub(crate) mod detour;
mod driver;
pub(crate) mod fixed;
pub(crate) mod into_ref;
pub(crate) mod local;
pub(crate) mod node_refs;
mod pool;
pub(crate) mod port;
pub(crate) mod ref_call;
pub(crate) mod reference;
pub(crate) mod remote_names;
pub(crate) mod reservation;
pub(crate) mod router;
mod sent_calls;
mod sharing;
pub(crate) mod shutdown;
mod starts;
mod stop_on_drop;
pub(crate) mod supervised_groups;
pub(crate) mod wait_clock;
pub(crate) mod wait_list;
pub(crate) mod waiting_cast;
