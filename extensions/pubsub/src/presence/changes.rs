//! The stream of changes to a topic's presence entries.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use starlings_runtime::internal::services::RequestEnd;

use super::Presence;
use crate::hub::reader::Reader;
use crate::hub::{Hub, Value};
use crate::{PresenceList, TopicError};

/// What a reader of presence receives.
#[derive(Debug, Clone)]
pub enum PresenceEvent<M> {
    /// All entries. They replace what the reader knows. A stream starts with a snapshot, and has another one whenever the
    /// reader has fallen too far behind.
    Snapshot(PresenceList<M>),
    /// The changes since the previous event, merged over up to 100 ms.
    Diff(PresenceDiff<M>),
}

/// Changes to presence entries. An entry is in at most one of the lists.
#[derive(Debug, Clone)]
pub struct PresenceDiff<M> {
    /// The new entries.
    pub joined: PresenceList<M>,
    /// The entries whose metadata has changed, with the new metadata.
    pub updated: PresenceList<M>,
    /// The removed entries, as the reader last saw them.
    pub left: PresenceList<M>,
}

/// The [`Stream`] that [`Presence::changes`] returns. It ends when the node shuts down.
#[must_use = "a stream does nothing until it is read"]
pub struct PresenceChanges<M> {
    presence: Presence<M>,
    reader: Reader,
    has_started: bool,
    end: RequestEnd,
}

impl<M> PresenceChanges<M> {
    pub(super) fn new(presence: Presence<M>) -> Result<Self, TopicError> {
        let reader = presence.driver.command(|state, _, _| {
            state.watch(&presence.claim.topic);
            presence.hub().join(presence.key())
        });
        let reader = reader.map_err(|_| TopicError::Closed)?;
        Ok(Self { reader, presence, has_started: false, end: RequestEnd::default() })
    }

    /// Waits for the next snapshot or diff. Returns `None` after the node has shut down.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn next(&mut self) -> Option<PresenceEvent<M>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn snapshot(&mut self) -> PresenceEvent<M> {
        let Self { presence, reader, .. } = self;
        // Diffs are pushed under the machine's lock, so the reader's next diff applies to exactly this baseline.
        let records = presence.driver.read(|state| {
            presence.hub().skip_all(reader);
            state.baseline(&presence.claim.topic)
        });
        PresenceEvent::Snapshot(presence.list_of(records))
    }
}

impl<M> Stream for PresenceChanges<M> {
    type Item = PresenceEvent<M>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.end.is_due(this.presence.driver.node(), context) {
            return Poll::Ready(None);
        }
        if !std::mem::replace(&mut this.has_started, true) {
            return Poll::Ready(Some(this.snapshot()));
        }
        let item = ready!(this.presence.hub().poll(&mut this.reader, context));
        Poll::Ready(item.map(|item| match item {
            Ok(Value::Diff(diff)) => {
                let lists = [&diff.joined, &diff.updated, &diff.left];
                let [joined, updated, left] = lists.map(|it| this.presence.list_of(it.clone()));
                PresenceEvent::Diff(PresenceDiff { joined, updated, left })
            }
            Ok(Value::Local(_) | Value::Remote(_)) => unreachable!("only topics have events"),
            Err(_) => this.snapshot(),
        }))
    }
}

impl<M> Drop for PresenceChanges<M> {
    fn drop(&mut self) {
        Hub::stop_waiting(&self.reader);
        self.presence.driver.apply(|state, _, _| {
            if self.presence.hub().leave(&self.presence.key(), &self.reader) {
                state.unwatch(&self.presence.claim.topic);
            }
        });
    }
}

impl<M> fmt::Debug for PresenceChanges<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PresenceChanges").field(&self.presence.name()).finish()
    }
}
