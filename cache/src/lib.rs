//! A cache that each node holds a replica of: local reads, local writes pushed at once, and copies for those who lack
//! something.
//!
//! [`proto`] decides: a map of last-write-wins registers that converges whatever is lost, doubled or late.
//! `cache` is the handle; the kit of the node's services runs the state below it.

mod cache;
pub mod proto;

#[doc(hidden)]
pub use cache::add_reports;
pub use cache::{
    CACHE_NAME_BYTES_MAX, Cache, CacheChange, CacheChanged, CacheEntry, CacheError, CacheLagged,
    CacheMap, CacheOpening, CacheSet, CacheStats, Changes, Confirm, LoadError, OpenCaches,
    Snapshot, WATCHES_MAX, WatchId, children,
};
pub use proto::state::{KEY_BYTES_MAX, KEYS_MAX, PutError, VALUE_BYTES_MAX};
