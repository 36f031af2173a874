//! Limits the number of concurrent handshakes, and decides which one is evicted when all slots (places) are taken.
//!
//! A connection takes a place before it has authenticated, so unauthenticated clients that send little or nothing can
//! take all places. A new connection then evicts the oldest handshake of the source that holds the most places. A
//! dialling node that has been evicted tries again with one place at a time, so a single source cannot keep it out. Many
//! sources keep others out only if they connect fast enough to fill all places within [`SPARED`].
//!
//! No handshake is evicted immediately. A whole cluster that restarts also exceeds the limit, and each of its nodes
//! finishes within a few milliseconds if it is left alone. An authenticated dialler is never evicted.
//!
//! A limit per source would cut off nodes that share an address, and random eviction would not guarantee any peer a
//! minimum time.
//!
//! Invariant: the number of held places never exceeds the limit. This module does not close connections or time out
//! handshakes.

use std::time::Duration;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

#[cfg(test)]
mod tests;

/// How long a source with a single place is protected from eviction. This allows two round trips to the other side of
/// the world.
pub(crate) const SPARED: Duration = Duration::from_millis(500);

/// How long each place of a source with several places is protected from eviction. A handshake within a data centre
/// takes a tenth of this time. With 256 places, the listener can cycle through 12,800 unauthenticated connections per
/// second.
pub(crate) const SPARED_OF_MANY: Duration = Duration::from_millis(20);

/// The places of one listener.
#[derive(Debug)]
pub(crate) struct Places {
    places_max: usize,
    /// Held places, in the order in which they were taken.
    held: OrdMap<u64, Held>,
    /// The places of unauthenticated diallers, by source.
    sources: OrdMap<String, OrdSet<u64>>,
    entered: u64,
}

#[derive(Debug)]
struct Held {
    source: String,
    since: Duration,
}

/// Whether there is room for one more connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// A connection may enter.
    Now,
    /// There is room from this instant on, even if no place becomes free.
    At(Duration),
    /// There is room only once a place becomes free: all diallers have authenticated.
    None,
}

/// A place that was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entered {
    /// The number of the place.
    pub number: u64,
    /// The place that was evicted. It has been freed, and the driver must close its connection.
    pub gives_way: Option<u64>,
}

impl Places {
    /// Creates this many places, all of them free.
    #[must_use]
    pub(crate) const fn new(places_max: usize) -> Self {
        Self { places_max, held: OrdMap::new(), sources: OrdMap::new(), entered: 0 }
    }

    /// Whether this place is held.
    #[must_use]
    pub(crate) fn has(&self, number: u64) -> bool {
        self.held.contains_key(&number)
    }

    /// Whether a connection may enter.
    #[must_use]
    pub(crate) fn room(&self, now: Duration) -> Room {
        if self.held.len() < self.places_max {
            return Room::Now;
        }
        match self.next_eviction() {
            Some((at, _)) if at <= now => Room::Now,
            Some((at, _)) => Room::At(at),
            None => Room::None,
        }
    }

    /// Takes a place for a connection from `source`. `None` if there is no room now.
    pub(crate) fn enter(&mut self, now: Duration, source: &str) -> Option<Entered> {
        let mut gives_way = None;
        if self.held.len() >= self.places_max {
            let (_, number) = self.next_eviction().filter(|(at, _)| *at <= now)?;
            self.leave(number);
            gives_way = Some(number);
        }
        let number = self.entered;
        self.entered += 1;
        self.held.insert(number, Held { source: source.to_owned(), since: now });
        self.sources.entry(source.to_owned()).or_default().insert(number);
        Some(Entered { number, gives_way })
    }

    /// Records that the dialler in this place has authenticated, which protects it from eviction. Has no effect if the
    /// place is free.
    pub(crate) fn prove(&mut self, number: u64) {
        if let Some(held) = self.held.get(&number)
            && let Some(unproven) = self.sources.get_mut(&held.source)
        {
            unproven.remove(&number);
            if unproven.is_empty() {
                self.sources.remove(&held.source);
            }
        }
    }

    /// Frees this place. Has no effect if it is already free.
    pub(crate) fn leave(&mut self, number: u64) {
        self.prove(number);
        self.held.remove(&number);
    }

    /// Returns the earliest time at which a place may be evicted, and the number of that place.
    fn next_eviction(&self) -> Option<(Duration, u64)> {
        let oldest = |of: &OrdSet<u64>| Some((of.len(), std::cmp::Reverse(*of.first()?)));
        let (len, oldest) = self.sources.values().filter_map(oldest).max()?;
        let spared = if len > 1 { SPARED_OF_MANY } else { SPARED };
        Some((self.held.get(&oldest.0)?.since + spared, oldest.0))
    }
}
