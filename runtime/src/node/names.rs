//! The local names of one node: `register`, `whereis`, `unregister`. Cluster names are in the registry crate.

use dashmap::DashMap;
use foldhash::fast::RandomState;
use parking_lot::Mutex;

use crate::locator::RouteChanges;
use crate::node::per_thread::LOOKUP_SHARDS;
use crate::ordered::{OrdMap, OrdSet};
use crate::pid::AnyPid;

/// The maximum length of a local name, in bytes. Longer names are refused.
pub const NAME_BYTES_MAX: usize = 255;

/// Why a name was not registered. The names are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegisterError {
    /// Another actor holds the name.
    #[error("the name is taken by {0}")]
    Taken(AnyPid),
    /// The actor has exited.
    #[error("no such actor: it has exited")]
    NoProc,
    /// The actor runs on another node.
    #[error("{0} does not run on this node, so it cannot have a local name here")]
    NotLocal(AnyPid),
    /// The name is empty or longer than 255 bytes.
    #[error("a name must have 1 to 255 bytes")]
    BadName,
}

/// Maps names to pids. Readers do not lock the whole table.
#[derive(Debug)]
pub(crate) struct NameTable {
    pids: DashMap<String, AnyPid, RandomState>,
    held: Mutex<OrdMap<u64, OrdSet<String>>>,
    pub(crate) changes: RouteChanges,
}

impl Default for NameTable {
    fn default() -> Self {
        Self {
            pids: DashMap::with_hasher_and_shard_amount(RandomState::default(), LOOKUP_SHARDS),
            held: Mutex::default(),
            changes: RouteChanges::default(),
        }
    }
}

impl NameTable {
    pub(crate) fn register(&self, name: &str, pid: &AnyPid) -> Result<(), RegisterError> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(RegisterError::BadName);
        }
        let mut held = self.held.lock();
        if let Some(owner) = self.find(name) {
            return if owner == *pid { Ok(()) } else { Err(RegisterError::Taken(owner)) };
        }
        self.pids.insert(name.to_owned(), pid.clone());
        held.entry(pid.serial()).or_default().insert(name.to_owned());
        Ok(())
    }

    pub(crate) fn unregister(&self, name: &str) -> bool {
        let mut held = self.held.lock();
        let Some((_, pid)) = self.pids.remove(name) else {
            return false;
        };
        if let Some(names) = held.get_mut(&pid.serial()) {
            names.remove(name);
            if names.is_empty() {
                held.remove(&pid.serial());
            }
        }
        true
    }

    /// A clone of the stored pid would write a reference count that all actors from its spawner's thread share.
    pub(crate) fn find(&self, name: &str) -> Option<AnyPid> {
        self.pids.get(name).map(|pid| pid.sibling(pid.serial()))
    }

    pub(crate) fn is_held_by(&self, name: &str, pid: &AnyPid) -> bool {
        self.pids.get(name).is_some_and(|holder| *holder == *pid)
    }

    /// Frees all names of an actor that has exited.
    pub(crate) fn forget(&self, serial: u64) {
        let mut held = self.held.lock();
        for name in held.remove(&serial).into_iter().flatten() {
            self.pids.remove(&name);
        }
    }

    /// Returns the sorted names of an actor.
    pub(crate) fn of(&self, serial: u64) -> Vec<String> {
        self.held.lock().get(&serial).into_iter().flatten().cloned().collect()
    }

    /// Returns all names and their actors, sorted by name.
    pub(crate) fn list(&self) -> Vec<(String, AnyPid)> {
        let held = self.held.lock();
        let names: OrdSet<&String> = held.values().flatten().collect();
        names.into_iter().filter_map(|name| Some((name.clone(), self.find(name)?))).collect()
    }
}
