//! Generates sample values of a type until every variant of every enum in it has occurred.

use serde::de::DeserializeOwned;

use super::{Notes, Probe};

/// The maximum number of samples that are generated for one type. Most types need far fewer.
const VALUES_MAX: usize = 512;

/// The strings that are tried, because many types accept only their own format: dates, times, addresses, numbers,
/// versions, ids. Schema fingerprints depend on this list, so it must not change.
pub(super) const TEXTS: [&str; 12] = [
    "a@a",
    "2000-01-01T00:00:00Z",
    "2000-01-01T00:00:00",
    "2000-01-01",
    "00:00:00",
    "http://a.a/",
    "1",
    "1.0.0",
    "127.0.0.1",
    "00000000-0000-0000-0000-000000000000",
    "a",
    "",
];

/// The lengths of the byte strings that are tried, which are typical of ids and hashes.
const LENGTHS: [usize; 6] = [1, 16, 12, 20, 32, 64];

pub(super) const BYTES: &[u8] = &[b'a'; 64];

/// The depth beyond which a sample stops nesting wherever it can. Without it, samples of recursive types would never
/// end.
const DEPTH_MAX: usize = 6;

/// Passes sample values of `T` to `visit`, and returns whether every variant of every enum occurred in one. No part of
/// a sample is the default of its type, so that a round-trip test detects a dropped field.
pub fn make_up_values<T: DeserializeOwned>(mut visit: impl FnMut(&T)) -> bool {
    let should_continue = |value: &T| {
        visit(value);
        true
    };
    let survey = Survey { sample_bool: true, ..Survey::default() };
    survey.run(|probe| T::deserialize(probe).ok(), should_continue).1
}

/// The state of sampling one type, and the findings so far.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Whether any part of the type calls `deserialize_any`, and so needs a self-describing format.
    pub(crate) asks_any: bool,
    pub(crate) enums: Vec<Enum>,
    /// The variants of the current sample: the enum's position in `enums`, and the variant's index.
    chosen: Vec<(usize, usize)>,
    /// Selects the next string and the next length of bytes.
    attempt: usize,
    /// How often the current variants have been retried.
    retries: usize,
    /// Whether the current sample contains a string or bytes.
    has_text: bool,
    /// The value of each `bool`.
    pub(super) sample_bool: bool,
}

/// An enum, as its `Deserialize` describes it.
#[derive(Debug)]
pub(crate) struct Enum {
    pub(crate) name: &'static str,
    pub(crate) variants: &'static [&'static str],
    /// The name of the enum's visitor type, which identifies the enum.
    visitor: &'static str,
    /// Which variants have occurred in a sample.
    seen: Vec<bool>,
    next: usize,
}

impl Survey {
    /// Generates samples and passes them to `should_continue`, until it returns `false` or every variant has occurred. The
    /// returned flag is `true` only in the latter case. A type that rejects its samples cannot be covered completely.
    pub(crate) fn of<V>(
        make_sample: fn(Probe<'_>) -> Option<V>,
        should_continue: impl FnMut(&V) -> bool,
    ) -> (Self, bool) {
        Self::default().run(make_sample, should_continue)
    }

    fn run<V>(
        self,
        make_sample: fn(Probe<'_>) -> Option<V>,
        mut should_continue: impl FnMut(&V) -> bool,
    ) -> (Self, bool) {
        let mut survey = self;
        let mut idle = 0;
        for _ in 0..VALUES_MAX {
            let mut notes = Notes { survey: Some(survey), ..Notes::default() };
            let value = make_sample(Probe { notes: &mut notes, depth: 0 });
            survey = notes.survey.unwrap_or_default();
            if value.is_none() && survey.retry() {
                continue;
            }
            let is_new = value.is_some() && survey.mark_seen();
            survey.retries = 0;
            survey.chosen.clear();
            if value.as_ref().is_some_and(|value| !should_continue(value)) {
                break;
            }
            if value.is_some() && survey.is_done() {
                return (survey, true);
            }
            idle = if is_new { 0 } else { idle + 1 };
            if idle > survey.idle_samples_max() {
                break;
            }
        }
        (survey, false)
    }

    pub(super) fn text(&mut self) -> &'static str {
        self.has_text = true;
        TEXTS.get(self.attempt % TEXTS.len()).copied().unwrap_or_default()
    }

    pub(super) fn bytes(&mut self) -> &'static [u8] {
        self.has_text = true;
        let len = LENGTHS.get(self.attempt / TEXTS.len() % LENGTHS.len());
        len.and_then(|len| BYTES.get(..*len)).unwrap_or_default()
    }

    /// Prepares to generate the same variants with another string or bytes. Returns `false` if there is nothing left to
    /// try.
    fn retry(&mut self) -> bool {
        let has_text = std::mem::take(&mut self.has_text);
        if !has_text || self.retries == TEXTS.len() * LENGTHS.len() {
            return false;
        }
        self.attempt += 1;
        self.retries += 1;
        // Rewind in reverse order, so that the retry picks the same variants.
        while let Some((position, index)) = self.chosen.pop() {
            if let Some(chosen) = self.enums.get_mut(position) {
                chosen.next = index;
            }
        }
        true
    }

    /// Returns the index of the next variant to generate.
    pub(super) fn choose(
        &mut self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: &'static str,
        depth: usize,
    ) -> usize {
        let known = self.enums.iter().position(|known| known.visitor == visitor);
        let position = known.unwrap_or_else(|| {
            let seen = vec![false; variants.len()];
            self.enums.push(Enum { name, variants, visitor, seen, next: 0 });
            self.enums.len() - 1
        });
        let Some(chosen) = self.enums.get_mut(position) else { return 0 };
        let terminating = chosen.seen.iter().position(|seen| *seen).filter(|_| depth > DEPTH_MAX);
        let index = terminating.unwrap_or_else(|| {
            let index = chosen.next;
            chosen.next = (index + 1) % chosen.seen.len().max(1);
            index
        });
        self.chosen.push((position, index));
        index
    }

    /// Records that no variant has this index. Aliases make the list of names longer than the list of variants.
    pub(super) fn note_missing(&mut self, index: usize) {
        let last = self.chosen.last().and_then(|(position, _)| self.enums.get_mut(*position));
        if let Some(last) = last {
            last.seen.truncate(index);
            last.next = 0;
        }
    }

    /// The number of elements that a sequence or an `Option` gets at this depth.
    pub(super) fn len_at(depth: usize) -> usize {
        usize::from(depth <= DEPTH_MAX)
    }

    /// Marks the current sample's variants as seen, and returns whether any of them is new.
    fn mark_seen(&mut self) -> bool {
        let mut is_new = false;
        for (position, index) in &self.chosen {
            let seen = self.enums.get_mut(*position).and_then(|found| found.seen.get_mut(*index));
            is_new |= seen.is_some_and(|seen| !std::mem::replace(seen, true));
        }
        is_new
    }

    fn is_done(&self) -> bool {
        self.enums.iter().all(|found| found.seen.iter().all(|seen| *seen))
    }

    /// How many consecutive samples may add nothing new. This gives each variant two turns.
    fn idle_samples_max(&self) -> usize {
        2 * self.enums.iter().map(|found| found.seen.len()).sum::<usize>()
    }
}
