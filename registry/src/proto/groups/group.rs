//! One process group, which readers access concurrently while the state machine changes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};
use starlings_runtime::AnyPid;

use super::Members;

/// A group, shared with readers. It appears empty if all its members are on lost nodes.
#[derive(Debug, Default)]
pub struct Group {
    pub(super) members: RwLock<Members>,
    /// The counter behind round-robin and random picks.
    picks: AtomicUsize,
    list: Mutex<Option<CachedList>>,
}

/// A list of members, with the snapshot that it was built from.
#[derive(Debug)]
struct CachedList {
    members: Members,
    pids: Arc<[AnyPid]>,
}

impl Group {
    /// The members at this moment.
    #[must_use]
    pub fn members(&self) -> Members {
        self.members.read().clone()
    }

    /// Returns the members as a list, which is cached until they change.
    #[must_use]
    pub fn list(&self) -> Arc<[AnyPid]> {
        let members = self.members();
        let mut list = self.list.lock();
        if let Some(cached) = &*list
            && members.is_unchanged_since(&cached.members)
        {
            return Arc::clone(&cached.pids);
        }

        let pids: Arc<[AnyPid]> = members.iter().collect();
        *list = Some(CachedList { members, pids: Arc::clone(&pids) });
        pids
    }

    /// Returns the counter's value, and increments it.
    pub(crate) fn count_pick(&self) -> usize {
        self.picks.fetch_add(1, Ordering::Relaxed)
    }
}
