//! What a node announces about its room for children: its limits for actor types, and whether it is evacuated.
//!
//! Both travel among the flags of the greeting. The supervisors' layer counts the places: see `supervisor/places.rs`.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::SpawnError;
use crate::lazy::LazyBox;
use crate::node::Node;
use crate::ordered::{OrdMap, OrdSet};
use crate::remote::wire::Evacuation;
use crate::spawn::Options;

/// Precedes `LIMIT:TYPE` in a greeting.
const LIMIT_PREFIX: &str = ".limit:";

/// Precedes the number of an [`Evacuation`] in a greeting.
const EVACUATION_PREFIX: &str = ".evacuation:";

/// What a peer's greeting says about its room.
#[derive(Debug, Default)]
pub(crate) struct AnnouncedRoom {
    pub(crate) limits: OrdMap<String, usize>,
    pub(crate) evacuation: Evacuation,
}

impl AnnouncedRoom {
    /// Removes its flags from the names in a greeting. A malformed one is ignored.
    pub(super) fn take_from(names: &mut OrdSet<String>) -> Self {
        let mut room = Self::default();
        names.retain(|name| !room.read_flag(name));
        room
    }

    fn read_flag(&mut self, name: &str) -> bool {
        if let Some(number) = name.strip_prefix(EVACUATION_PREFIX) {
            self.evacuation = Evacuation(number.parse().unwrap_or_default());
            return true;
        }

        let Some(limit) = name.strip_prefix(LIMIT_PREFIX) else { return false };
        if let Some((count, type_name)) = limit.split_once(':')
            && let Ok(count) = count.parse()
        {
            self.limits.insert(type_name.to_owned(), count);
        }
        true
    }
}

/// The place of an actor that is about to start. It is freed when the last clone is dropped, unless the actor has taken it.
#[derive(Clone)]
pub(crate) struct HeldPlace(Arc<Mutex<Option<Box<dyn Send>>>>);

impl HeldPlace {
    /// `guard` frees the place when it is dropped.
    pub(crate) fn new(guard: impl Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Some(Box::new(guard)))))
    }

    pub(super) fn take(&self) -> Option<Box<dyn Send>> {
        self.0.lock().take()
    }
}

impl fmt::Debug for HeldPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HeldPlace")
    }
}

impl Node {
    /// The flags of this node's greeting.
    pub(crate) fn room_flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        for (type_name, count) in &self.types().limits {
            flags.push(format!("{LIMIT_PREFIX}{count}:{type_name}"));
        }
        if let Evacuation(number @ 1..) = self.own_peer().lifecycle.evacuation() {
            flags.push(format!("{EVACUATION_PREFIX}{number}"));
        }
        flags
    }

    /// Takes a place for an actor that this node is to run for the cluster, if its type has a limit.
    #[inline(never)]
    pub(crate) fn take_place(
        &self,
        type_name: &str,
        options: &mut LazyBox<Options>,
    ) -> Result<(), SpawnError> {
        if let Some((type_name, _)) = self.types().limits.get_key_value(type_name) {
            let place = self.ports().supervisors.take_place(self, type_name, options);
            options.place = Some(place.ok_or(SpawnError::Overloaded)?);
        }
        Ok(())
    }
}
