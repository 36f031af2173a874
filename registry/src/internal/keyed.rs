//! For keyed actors, whose shards are names, and whose hosts are a group.

pub use crate::names::log_dropped;
pub use crate::proto::{FactKey, groups, names};
