//! The local names that supervisors have reserved for their children. Routers keep the casts to such a name.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::ordered::OrdMap;

/// What happens to a local name. The variants are part of the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NameChange {
    Reserved,
    Released,
    /// The child will not return. Its name has been released before.
    Removed,
    /// The sending node has taken one of its own names from a running actor. Only for peers that have sent `Locate`.
    Unregistered,
    /// An actor that the sending node has named in an answer to `Locate` has exited. The header's name is empty. Only for peers
    /// that have sent `Locate`.
    Exited {
        serial: u64,
    },
}

/// The number of reservations of each local name that has any.
#[derive(Default)]
pub(crate) struct ReservedNames(Mutex<OrdMap<String, usize>>);

impl ReservedNames {
    pub(crate) fn add(&self, name: &str) {
        *self.0.lock().entry(name.to_owned()).or_default() += 1;
    }

    pub(crate) fn remove(&self, name: &str) {
        let mut counts = self.0.lock();
        if let Some(count @ 2..) = counts.remove(name) {
            counts.insert(name.to_owned(), count - 1);
        }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.lock().contains_key(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }

    pub(crate) fn take_all(&self) -> impl Iterator<Item = String> {
        std::mem::take(&mut *self.0.lock()).into_keys()
    }
}
