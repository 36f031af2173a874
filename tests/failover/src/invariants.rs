//! The invariants that simulated runs are checked against, one in each file.
//!
//! | property | source | file |
//! |---|---|---|
//! | a child has one instance among connected nodes, and shards are balanced | promises `keyed.one`, `keyed.even` | `single_instance` |
//! | handoff state is read by another instance | promises `handoff.kept`, `handoff.merged` | `values_kept` |

pub(crate) mod single_instance;
pub(crate) mod values_kept;
