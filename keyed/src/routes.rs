//! What callers know of a kind: the hosts of its slots, and the pids of keys that they have used.
//!
//! Invariant: a pid is used only within its lease, and only while its slot has not changed since it was asked for. So
//! no message is on its way when the host ends an idle actor, or drains a slot.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use dashmap::DashMap;
use foldhash::fast::RandomState;
use parking_lot::RwLock;
use starlings_runtime::AnyPid;
use tokio::time::Instant;

use crate::error::KeyedError;
use crate::proto::{Mismatch, Route, Shape, Slot, slot_of};

/// Pids of one kind that a node remembers. Count; beyond it, those of a slot are forgotten for each new one, and are
/// asked for again. 65,536: some megabytes.
const PIDS_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(crate) struct Routes {
    shape: RwLock<Option<Result<Shape, Mismatch>>>,
    slots: DashMap<Slot, Known, RandomState>,
    pids_len: AtomicUsize,
    /// How often a slot has changed.
    changes: AtomicUsize,
}

#[derive(Debug, Default)]
struct Known {
    route: Route,
    /// The number of its last change.
    change: usize,
    /// With the ends of their leases.
    pids: HashMap<Box<str>, (AnyPid, Instant), RandomState>,
}

/// The way to a key.
#[derive(Debug)]
pub(crate) enum Way {
    /// Its slot has no owner.
    None,
    /// Its slot moves.
    Later,
    /// The host knows its pid.
    Ask(Question),
    Known(AnyPid),
}

/// Whom to ask for a pid, and what was known of its slot then.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) host: AnyPid,
    slot: Slot,
    change: usize,
}

impl Routes {
    pub(crate) fn set_shape(&self, shape: Option<Result<Shape, Mismatch>>) {
        *self.shape.write() = shape;
    }

    pub(crate) fn set_route(&self, slot: Slot, route: Route) {
        let before = if route == Route::Free {
            self.slots.remove(&slot).map(|(_, before)| before)
        } else {
            let change = self.changes.fetch_add(1, Ordering::Relaxed);
            self.slots.insert(slot, Known { route, change, pids: HashMap::default() })
        };
        self.pids_len.fetch_sub(before.map_or(0, |known| known.pids.len()), Ordering::Relaxed);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shape.read().is_none() && self.slots.is_empty()
    }

    /// The way to the key of an actor with this wire name; to its host, unless a pid will do.
    pub(crate) fn way(&self, actor: &str, key: &str, pid_does: bool) -> Result<Way, KeyedError> {
        let slot = match &*self.shape.read() {
            None => return Ok(Way::None),
            Some(Ok(shape)) if shape.actor == actor => slot_of(key, shape.slots),
            Some(Ok(shape)) => {
                let why = format!(
                    "the hosting nodes run the actor {}, but the caller expects {actor}",
                    shape.actor
                );
                return Err(KeyedError::Mismatch(why));
            }
            Some(Err(mismatch)) => return Err(KeyedError::Mismatch(mismatch.to_string())),
        };
        let Some(known) = self.slots.get(&slot) else { return Ok(Way::None) };
        let leased = known.pids.get(key).filter(|(_, until)| pid_does && Instant::now() < *until);
        Ok(match (leased, &known.route) {
            (Some((pid, _)), _) => Way::Known(pid.clone()),
            (None, Route::Open(host)) => {
                Way::Ask(Question { host: host.clone(), slot, change: known.change })
            }
            (None, Route::Free | Route::Moving) => Way::Later,
        })
    }

    /// Takes the answer to a question. Gives whether the pid may be used.
    pub(crate) fn learn(&self, asked: &Question, key: &str, pid: &AnyPid, until: Instant) -> bool {
        let Some(mut known) = self.slots.get_mut(&asked.slot) else { return false };
        if known.change == asked.change {
            if self.pids_len.load(Ordering::Relaxed) >= PIDS_MAX {
                let forgotten = std::mem::take(&mut known.pids).len();
                self.pids_len.fetch_sub(forgotten, Ordering::Relaxed);
            }
            if known.pids.insert(key.into(), (pid.clone(), until)).is_none() {
                self.pids_len.fetch_add(1, Ordering::Relaxed);
            }
        }
        // Where actors end all the time, a slot changes between each question and its answer.
        matches!(&known.route, Route::Open(host) if *host == asked.host)
    }
}
