//! Which handshake gives way when more nodes connect than there are places.
//!
//! A connection takes a place before its dialler has proven anything, so strangers that send little or
//! nothing can take all places. Then a new connection gets the place of another one: of the source with the
//! most places, the one that has held its place for longest. A node that dials has one place at a time, so a
//! single source keeps nobody out. Many sources keep others out only if they connect faster than all places
//! can be had for [`SPARED`].
//!
//! No handshake gives way at once. A cluster that comes back as a whole exceeds the places too, and each of
//! its nodes is done in a few milliseconds if it may stay. A dialler that has proven itself keeps its place.
//!
//! A bound for each source would cut off nodes that share an address; with random eviction no peer would have a
//! time that it surely gets.
//!
//! Invariant: no more places are held than there are. What this does not do: close connections, or end
//! handshakes that take too long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[cfg(test)]
mod tests;

/// How long a source with a single place keeps it at least. Two round trips to the other side of the world.
pub const SPARED: Duration = Duration::from_millis(500);

/// How long a source with several places keeps each of them at least. A handshake within a data centre takes
/// a tenth of it; 256 places then go to 12,800 strangers a second.
pub const SPARED_OF_MANY: Duration = Duration::from_millis(20);

/// The places of one listener.
#[derive(Debug)]
pub struct Places {
    places_max: usize,
    /// Held places, in the order in which they were taken.
    held: BTreeMap<u64, Held>,
    /// The places of each source whose dialler has not proven itself.
    sources: BTreeMap<String, BTreeSet<u64>>,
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
    /// There is room from then on, even if no place becomes free.
    At(Duration),
    /// There is room only once a place becomes free: all diallers have proven themselves.
    None,
}

/// A place that was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entered {
    /// The number of the place.
    pub number: u64,
    /// The place that gave way. It is free; its connection has to be closed.
    pub gives_way: Option<u64>,
}

impl Places {
    /// Has this many places, all of them free.
    #[must_use]
    pub const fn new(places_max: usize) -> Self {
        Self { places_max, held: BTreeMap::new(), sources: BTreeMap::new(), entered: 0 }
    }

    /// How many places are held.
    #[must_use]
    pub fn len(&self) -> usize {
        self.held.len()
    }

    /// Whether no place is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Whether this place is held.
    #[must_use]
    pub fn has(&self, number: u64) -> bool {
        self.held.contains_key(&number)
    }

    /// Whether a connection may enter.
    #[must_use]
    pub fn room(&self, now: Duration) -> Room {
        if self.held.len() < self.places_max {
            return Room::Now;
        }
        match self.next_to_go() {
            Some((at, _)) if at <= now => Room::Now,
            Some((at, _)) => Room::At(at),
            None => Room::None,
        }
    }

    /// Takes a place for a connection from `source`. `None` if there is no room now.
    pub fn enter(&mut self, now: Duration, source: &str) -> Option<Entered> {
        let mut gives_way = None;
        if self.held.len() >= self.places_max {
            let (_, number) = self.next_to_go().filter(|(at, _)| *at <= now)?;
            self.leave(number);
            gives_way = Some(number);
        }
        let number = self.entered;
        self.entered += 1;
        self.held.insert(number, Held { source: source.to_owned(), since: now });
        self.sources.entry(source.to_owned()).or_default().insert(number);
        Some(Entered { number, gives_way })
    }

    /// The dialler with this place has proven itself, and gives way to no other. Without effect if the place
    /// is free.
    pub fn prove(&mut self, number: u64) {
        if let Some(held) = self.held.get(&number)
            && let Some(unproven) = self.sources.get_mut(&held.source)
        {
            unproven.remove(&number);
            if unproven.is_empty() {
                self.sources.remove(&held.source);
            }
        }
    }

    /// Frees this place. Without effect if it is free.
    pub fn leave(&mut self, number: u64) {
        self.prove(number);
        self.held.remove(&number);
    }

    /// The place that gives way first, and from when on.
    fn next_to_go(&self) -> Option<(Duration, u64)> {
        let oldest = |of: &BTreeSet<u64>| Some((of.len(), std::cmp::Reverse(*of.first()?)));
        let (len, oldest) = self.sources.values().filter_map(oldest).max()?;
        let spared = if len > 1 { SPARED_OF_MANY } else { SPARED };
        Some((self.held.get(&oldest.0)?.since + spared, oldest.0))
    }
}
