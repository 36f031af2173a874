//! A log of recent events on a node, for diagnosing problems afterwards.
//!
//! Each topic has its own ring buffer, so that a crash loop does not evict the reason why a node left. Entries are
//! counted by kind, and the counts include evicted entries. An actor that exits normally leaves no entry.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::Node;
use crate::ordered;
use crate::pid::AnyPid;

/// The number of entries that a node keeps per topic, about 100 KB. Beyond it, the oldest entry is evicted.
const ENTRIES_MAX: usize = 256;

/// The length in bytes to which each text of an entry is truncated, so that a hundred entries fit into one short
/// message.
const TEXT_BYTES_MAX: usize = 256;

/// What an entry is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Sessions that opened or closed.
    Sessions,
    /// Actors that failed.
    Failures,
    /// Events that supervisors saw, and the actions that they took.
    Children,
    /// Cluster names that changed their owner.
    Names,
    /// Leader changes and halts of the tables.
    Tables,
    /// Messages that were lost.
    Losses,
    /// Calls that failed.
    Calls,
    /// Parts of the node that failed.
    Errors,
    /// Lost messages and failed calls of the library's own actors, which retry them.
    Internal,
}

/// One event in the journal.
#[derive(Debug, Clone)]
pub struct Entry {
    /// When the event happened.
    pub at: Instant,
    /// The kind of event, from a small fixed set. Entries are counted by kind.
    pub kind: &'static str,
    /// The name of a node, a type or a child, or a cluster name.
    pub about: String,
    /// The serial of the local actor that the event concerns.
    pub serial: Option<u64>,
    /// The reason; may be empty.
    pub why: String,
    /// Further facts, which only some topics have.
    pub details: Details,
}

/// The facts of an [`Entry`] that only some topics have.
#[derive(Debug, Clone, Default)]
pub struct Details {
    /// For a problem: the number of occurrences since its previous entry. Otherwise 0.
    pub count: u64,
    /// For a failure: the actor's `kind/key` or cluster name.
    pub key: Option<String>,
    /// For a failure: the method in which the actor failed.
    pub method: Option<&'static str>,
    /// For a failure: whether a supervisor is told of it.
    pub is_supervised: Option<bool>,
}

/// The ring buffers of one node.
#[derive(Debug)]
pub struct Journal {
    began: Instant,
    /// Sorted by topic.
    rings: Mutex<Vec<(Topic, Ring)>>,
}

#[derive(Debug, Default)]
struct Ring {
    entries: VecDeque<Entry>,
    /// Sorted by kind.
    counts: Vec<(&'static str, u64)>,
}

impl Ring {
    /// Evicts one entry from the ring of sessions, normally the oldest.
    ///
    /// If routine entries (`Up` and `Shutdown`) fill more than half of the ring, the oldest of those is evicted
    /// instead, so that a deployment does not evict the loss of a node. Older entries about the same node are evicted
    /// with it, because it had superseded them.
    fn evict_session_entry(&mut self) {
        let is_routine = |entry: &Entry| matches!(entry.kind, "Up" | "Shutdown");
        let is_crowded = 2 * self.entries.iter().filter(|it| is_routine(it)).count() > ENTRIES_MAX;
        let at = self.entries.iter().position(|it| !is_crowded || is_routine(it)).unwrap_or(0);
        if let Some(dropped) = self.entries.remove(at).filter(|_| at > 0) {
            let mut places = 0..;
            self.entries.retain(|it| places.next() >= Some(at) || it.about != dropped.about);
        }
    }
}

impl Topic {
    /// The topic's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sessions => "sessions",
            Self::Failures => "failures",
            Self::Children => "children",
            Self::Names => "names",
            Self::Tables => "tables",
            Self::Losses => "losses",
            Self::Calls => "calls",
            Self::Errors => "errors",
            Self::Internal => "internal",
        }
    }
}

impl Journal {
    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), rings: Mutex::default() }
    }

    /// When the node started.
    #[must_use]
    pub const fn began(&self) -> Instant {
        self.began
    }

    /// Adds an entry. The texts are formatted under the journal's lock.
    pub fn note(
        &self,
        kind: (Topic, &'static str),
        about: &dyn fmt::Display,
        actor: Option<&AnyPid>,
        why: &dyn fmt::Display,
    ) {
        self.push(kind, about, actor, why, Details::default());
    }

    pub(crate) fn push(
        &self,
        (topic, kind): (Topic, &'static str),
        about: &dyn fmt::Display,
        actor: Option<&AnyPid>,
        why: &dyn fmt::Display,
        details: Details,
    ) {
        let serial = actor.filter(|pid| pid.is_local()).map(AnyPid::serial);
        let mut rings = self.rings.lock();
        let ring = entry_of(&mut rings, topic);
        // Problems are counted where they are reported, because most of them get no entry.
        if details.count == 0 {
            *entry_of(&mut ring.counts, kind) += 1;
        }
        let dropped = match ring.entries.len() {
            ENTRIES_MAX if topic == Topic::Sessions => {
                ring.evict_session_entry();
                None
            }
            ENTRIES_MAX => ring.entries.pop_front(),
            _ => None,
        };
        // Reuse the strings of the evicted entry, so that a crash loop allocates nothing.
        let (about_buffer, why_buffer) =
            dropped.map(|entry| (entry.about, entry.why)).unwrap_or_default();
        let about = format_truncated(about_buffer, about);
        let why = format_truncated(why_buffer, why);
        ring.entries.push_back(Entry { at: Instant::now(), kind, about, serial, why, details });
    }

    /// Returns the entries of all topics, newest first.
    #[must_use]
    pub fn entries(&self) -> Vec<(Topic, Entry)> {
        let mut all = Vec::new();
        for (topic, ring) in &*self.rings.lock() {
            all.extend(ring.entries.iter().rev().map(|entry| (*topic, entry.clone())));
        }
        ordered::sort_by_key(&mut all, |(_, entry)| std::cmp::Reverse(entry.at));
        all
    }

    /// Returns the total number of entries of each kind, including evicted ones.
    #[must_use]
    pub fn counts(&self) -> Vec<(Topic, &'static str, u64)> {
        let mut all = Vec::new();
        for (topic, ring) in &*self.rings.lock() {
            all.extend(ring.counts.iter().map(|(kind, count)| (*topic, *kind, *count)));
        }
        all
    }
}

impl Node {
    /// The journal of recent events on this node.
    #[must_use]
    pub(crate) fn journal(&self) -> &Journal {
        &self.0.journal
    }
}

/// Returns the value of a key in a short list that is sorted by key. A missing key is inserted with the default value.
#[expect(clippy::indexing_slicing, reason = "the place was found or made")]
fn entry_of<K: Ord, V: Default>(list: &mut Vec<(K, V)>, key: K) -> &mut V {
    let at = list.iter().position(|(known, _)| *known == key).unwrap_or_else(|| {
        let at = list.partition_point(|(known, _)| *known < key);
        list.insert(at, (key, V::default()));
        at
    });
    &mut list[at].1
}

/// Formats `text` into a reused buffer, truncated to [`TEXT_BYTES_MAX`]. Formatting stops at the limit.
pub(super) fn format_truncated(mut buffer: String, text: &dyn fmt::Display) -> String {
    struct Bounded(String);

    impl fmt::Write for Bounded {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let end = part.floor_char_boundary(TEXT_BYTES_MAX - '…'.len_utf8() - self.0.len());
            self.0.push_str(part.get(..end).unwrap_or_default());
            if end < part.len() { Err(fmt::Error) } else { Ok(()) }
        }
    }

    buffer.clear();
    let mut bounded = Bounded(buffer);
    if write!(bounded, "{text}").is_err() {
        bounded.0.push('…');
    }
    bounded.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_loop_is_counted_and_pushes_out_no_other_topic() {
        let journal = Journal::new();
        journal.note((Topic::Sessions, "Closed"), &"b@h", None, &"");
        (0..1000).for_each(|at| journal.note((Topic::Failures, "Panic"), &at, None, &""));
        let entries = journal.entries();
        assert_eq!(entries.len(), ENTRIES_MAX + 1);
        assert_eq!((&*entries[0].1.about, &*entries[ENTRIES_MAX].1.about), ("999", "b@h"));
        let counts = [(Topic::Sessions, "Closed", 1), (Topic::Failures, "Panic", 1000)];
        assert_eq!(journal.counts(), counts);
    }

    #[test]
    fn nodes_that_join_and_leave_gracefully_evict_no_unresolved_loss() {
        let journal = Journal::new();
        let note = |kind, peer: &str| journal.note((Topic::Sessions, kind), &peer, None, &"");
        for (kind, peer) in [("Up", "lost"), ("Closed", "lost"), ("Closed", "back"), ("Up", "back")]
        {
            note(kind, peer);
        }
        (0..500).flat_map(|_| ["Up", "Shutdown"]).for_each(|kind| note(kind, "visitor"));
        let mut entries = journal.entries();
        assert_eq!(entries.len(), ENTRIES_MAX);
        entries.retain(|(_, entry)| entry.about != "visitor");
        assert!(
            matches!(&entries[..], [(_, Entry { kind: "Closed", about, .. })] if about == "lost")
        );
    }

    #[test]
    fn counts_are_in_the_order_of_topics_and_kinds() {
        let journal = Journal::new();
        for key in [(Topic::Names, "B"), (Topic::Names, "A"), (Topic::Sessions, "C")] {
            journal.note(key, &"", None, &"");
        }
        assert!(journal.counts().is_sorted());
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let text = format_truncated(
            String::new(),
            &format_args!("{}{}", "é".repeat(100), "é".repeat(100)),
        );
        assert!(text.len() <= TEXT_BYTES_MAX && text.ends_with("é…"), "{text}");
        assert_eq!(format_truncated(text, &"short"), "short");
    }
}
