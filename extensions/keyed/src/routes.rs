//! What senders know of a kind: its declaration, and the host of each shard.

use std::sync::atomic::{AtomicU64, Ordering};

use dashmap::DashMap;
use foldhash::fast::RandomState;
use parking_lot::RwLock;
use starlings_runtime::internal::hosting::RouteChanges;
use starlings_runtime::{AnyPid, RefError};

use crate::proto::{Mismatch, Route, Shape, Shard, shard_of};

#[derive(Debug, Default)]
pub(crate) struct Routes {
    shape: RwLock<Option<Result<Shape, Mismatch>>>,
    /// The shards that have an owner.
    shards: DashMap<Shard, Known, RandomState>,
    changes_len: AtomicU64,
    changes: RouteChanges,
}

#[derive(Debug)]
struct Known {
    route: Route,
    version: Version,
}

/// Identifies one state of one shard. It changes when the shard moves, and when one of its actors exits unexpectedly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version(pub(crate) u64);

impl Version {
    fn new(shard: Shard, change: u64) -> Self {
        Self(change << Shard::BITS | u64::from(shard))
    }

    fn shard(self) -> Shard {
        let [low, high, ..] = self.0.to_le_bytes();
        Shard::from_le_bytes([low, high])
    }
}

/// Who has the shard of a key.
#[derive(Debug)]
pub(crate) enum Owner {
    None,
    Moving,
    Open(OpenShard),
}

#[derive(Debug)]
pub(crate) struct OpenShard {
    pub(crate) host: AnyPid,
    pub(crate) version: Version,
}

impl Routes {
    pub(crate) fn set_shape(&self, shape: Option<Result<Shape, Mismatch>>) {
        *self.shape.write() = shape;
        self.changes.notify_all();
    }

    pub(crate) fn set_route(&self, shard: Shard, route: Route) {
        if route == Route::Free {
            self.shards.remove(&shard);
        } else {
            let version = Version::new(shard, self.changes_len.fetch_add(1, Ordering::Relaxed));
            self.shards.insert(shard, Known { route, version });
        }
        self.changes.notify(shard.into());
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.is_declared() && self.shards.is_empty()
    }

    pub(crate) fn shape(&self) -> Option<Result<Shape, Mismatch>> {
        self.shape.read().clone()
    }

    /// Whether a connected node has declared the kind.
    pub(crate) fn is_declared(&self) -> bool {
        self.shape.read().is_some()
    }

    pub(crate) fn is_current(&self, version: Version) -> bool {
        self.shards.get(&version.shard()).is_some_and(|known| known.version == version)
    }

    /// Completes at the first change of a key's route after this call.
    pub(crate) fn next_change(&self, key: &str) -> impl Future<Output = ()> + Send + use<'_> {
        // Under the lock: a new declaration wakes all waiters, so none is left waiting for the wrong shard.
        let shape = self.shape.read();
        let shards = shape.as_ref().and_then(|it| it.as_ref().ok()).map_or(1, |it| it.slots);
        self.changes.next(shard_of(key, shards).into())
    }

    /// Fails if the hosts are known to run another actor type than the one with this wire name.
    pub(crate) fn check_type(&self, actor: &str) -> Result<(), String> {
        match &*self.shape.read() {
            Some(Ok(shape)) if shape.actor != actor => Err(wrong_type(shape, actor)),
            Some(_) | None => Ok(()),
        }
    }

    /// Looks up a key of the actor type with this wire name, or of any type if the name is empty.
    pub(crate) fn owner(&self, actor: &str, key: &str) -> Result<Owner, RefError> {
        let shard = match &*self.shape.read() {
            None => return Ok(Owner::None),
            Some(Ok(shape)) if shape.actor == actor || actor.is_empty() => {
                shard_of(key, shape.slots)
            }
            Some(Ok(shape)) => return Err(RefError::Mismatch(wrong_type(shape, actor))),
            Some(Err(mismatch)) => return Err(RefError::Mismatch(mismatch.to_string())),
        };
        let Some(known) = self.shards.get(&shard) else { return Ok(Owner::None) };
        Ok(match &known.route {
            Route::Open(host) => {
                Owner::Open(OpenShard { host: host.clone(), version: known.version })
            }
            Route::Free | Route::Moving => Owner::Moving,
        })
    }
}

fn wrong_type(shape: &Shape, expected: &str) -> String {
    format!("the hosting nodes run the actor {}, but the caller expects {expected}", shape.actor)
}
