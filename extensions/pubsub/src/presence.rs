//! The handles of presence, and the effects of its service.

pub(crate) mod changes;
pub(crate) mod entries;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_replication::{Driver, Effects, Services, home};
use starlings_runtime::Node;

use crate::error::flatten;
use crate::hub::{Hub, Kind, RingKey, Value};
use crate::proto::name::Name;
use crate::proto::presence::{Diff, Records, State};
use crate::proto::wire::{EntryKey, EntryValue};
use crate::topic::encode;
use crate::types::{Claim, Types};
use crate::{PresenceChanges, PresenceList, TopicError, starting};

/// How long [`Presence::ready`] waits.
const READY_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(5);

/// The maximum size of the encoded metadata of a presence entry, in bytes. Every node holds a copy of it.
pub const META_BYTES_MAX: usize = 4 << 10;

/// The memory that an entry takes in addition to its key and metadata.
const RECORD_BYTES: usize = 192;

/// The memory that a diff takes in addition to its entries: the roots of three trees.
const DIFF_BYTES: usize = 1536;

/// Tracks who is present in a topic, on all nodes. Each entry has a key, such as a user name, and metadata of type `M`.
///
/// Get one with [`PubSub::presence`](crate::PubSub::presence). An entry belongs to the node that tracks it, and disappears
/// from other nodes when they lose their session with that node. Clones are cheap.
#[doc(alias("online", "tracker"))]
pub struct Presence<M> {
    driver: Arc<Driver<State, Delivery>>,
    claim: Arc<Claim>,
    meta: PhantomData<fn(M) -> M>,
}

/// A presence entry of this node. Dropping it removes the entry.
#[must_use = "dropping this removes the entry"]
pub struct Tracked<M> {
    presence: Presence<M>,
    entry_key: EntryKey,
    key: Name,
}

/// Passes diffs to the local readers.
#[derive(Debug)]
pub(crate) struct Delivery {
    hub: Arc<Hub>,
    types: Arc<Types>,
}

impl<M: Serialize + DeserializeOwned + 'static> Presence<M> {
    pub(crate) fn open(node: &Node, name: &str) -> Result<Self, TopicError> {
        let name = Name::new(name)?;
        let driver = starting::driver_of(node, "presence", || {
            (State::new(home(node)), Delivery { hub: Hub::of(node), types: Arc::default() })
        });
        let claim = Arc::new(driver.effects().types.claim::<M>(name)?);
        Ok(Self { driver, claim, meta: PhantomData })
    }

    /// Adds an entry, until the returned value is dropped. A key can have several entries, such as one for each of a user's
    /// browser tabs.
    ///
    /// # Errors
    /// `BadKey`, `TooLarge`, `BadValue`, `Full` or `Closed`.
    pub fn track(&self, key: &str, meta: &M) -> Result<Tracked<M>, TopicError> {
        let key = Name::new(key)?;
        let value = EntryValue {
            key: key.clone(),
            meta: encode(self.driver.node(), meta, META_BYTES_MAX)?,
        };
        self.hub().warn_if_hidden(self.driver.node(), self.name());
        let entry_key = flatten(self.driver.command(|state, now, _| {
            let entry_key = state.new_key(&self.claim.topic);
            state.put(now, entry_key.clone(), Some(value)).map(|()| entry_key)
        }))?;
        Ok(Tracked { presence: self.clone(), entry_key, key })
    }

    /// Returns the entries that this node knows, without waiting for an actor or another node. The list is a snapshot
    /// that shares its memory with the node, so its cost does not depend on the number of entries.
    #[must_use]
    pub fn list(&self) -> PresenceList<M> {
        self.list_of(self.driver.read(|state| state.list(&self.claim.topic)))
    }

    /// Returns a stream that starts with a snapshot of the entries, and continues with their changes.
    ///
    /// # Errors
    /// `Closed`
    pub fn changes(&self) -> Result<PresenceChanges<M>, TopicError> {
        PresenceChanges::new(self.clone())
    }

    /// Waits until the entries of all connected nodes have arrived, for 5 s at most. Returns whether they have.
    ///
    /// A node starts to receive entries when it first uses presence, so an earlier [`Presence::list`] may be incomplete.
    /// After `false`, entries or other shared state of the node are still on their way; call it again to wait longer.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn ready(&self) -> bool {
        let _ = tokio::time::timeout(READY_WAIT_MAX, self.driver.met()).await;
        Services::of(self.driver.node()).is_synced()
    }
}

impl<M> Presence<M> {
    /// Returns the name of the topic.
    #[must_use]
    pub fn name(&self) -> &str {
        self.claim.topic.as_str()
    }

    fn hub(&self) -> &Hub {
        &self.driver.effects().hub
    }

    fn key(&self) -> RingKey {
        RingKey { kind: Kind::Presence, topic: self.claim.topic.clone() }
    }

    fn list_of(&self, records: Records) -> PresenceList<M> {
        PresenceList::new(self.driver.node().clone(), records)
    }
}

impl<M: Serialize + DeserializeOwned> Tracked<M> {
    /// Replaces the entry's metadata.
    ///
    /// # Errors
    /// `TooLarge`, `BadValue`, `Full` or `Closed`; the entry keeps its metadata.
    pub fn update(&self, meta: &M) -> Result<(), TopicError> {
        let driver = &self.presence.driver;
        let meta = encode(driver.node(), meta, META_BYTES_MAX)?;
        let value = EntryValue { key: self.key.clone(), meta };
        flatten(driver.command(|state, now, _| state.put(now, self.entry_key.clone(), Some(value))))
    }
}

impl<M> Drop for Tracked<M> {
    fn drop(&mut self) {
        // A removal is never refused.
        let _ = self
            .presence
            .driver
            .apply(|state, now, _| state.put(now, self.entry_key.clone(), None));
    }
}

impl<M> Clone for Presence<M> {
    fn clone(&self) -> Self {
        Self { driver: Arc::clone(&self.driver), claim: Arc::clone(&self.claim), meta: PhantomData }
    }
}

impl<M> fmt::Debug for Presence<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Presence").field(&self.name()).finish()
    }
}

impl<M> fmt::Debug for Tracked<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tracked").field(&self.presence.name()).field(&self.key.as_str()).finish()
    }
}

impl Effects<State> for Delivery {
    fn on_event(&self, _: &Node, _: &mut State, diff: Diff) {
        let records =
            [&diff.joined, &diff.updated, &diff.left].into_iter().flat_map(|it| it.iter_from(&[]));
        let bytes = records
            .map(|it| RECORD_BYTES + 2 * it.value.key.as_str().len() + it.value.meta.bytes.len())
            .sum::<usize>();
        let key = RingKey { kind: Kind::Presence, topic: diff.topic.clone() };
        self.hub.push(&key, Ok(Value::Diff(Arc::new(diff))), DIFF_BYTES + bytes);
    }
}
