//! Values of a type, made up one after the other until each variant of each enum in it was there.

use std::any::type_name;

use serde::de::DeserializeOwned;

use super::{Notes, Probe};

/// Values that are made up of one type. Most types are done long before. Count.
const VALUES_MAX: usize = 512;

/// Texts that are tried, as many types take only their own: dates, times, addresses, numbers, versions, ids.
/// Checks depend on this list, so it does not change.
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

/// Lengths of bytes that are tried, as those of ids and hashes. Bytes.
const LENGTHS: [usize; 6] = [1, 16, 12, 20, 32, 64];

pub(super) const BYTES: &[u8] = &[b'a'; 64];

/// How deep a value goes where it could end: types that hold themselves have no others. Count.
const DEPTH_MAX: usize = 6;

/// Passes made-up values of `T` to `visit`, and returns whether each variant of each enum was part of one. No part of a
/// value is the default of its type, so that a part that gets lost is noticed.
pub fn make_up_values<T: DeserializeOwned>(mut visit: impl FnMut(&T)) -> bool {
    let fits = |value: &T| {
        visit(value);
        true
    };
    let survey = Survey { made_up_bool: true, ..Survey::default() };
    survey.run(|probe| T::deserialize(probe).ok(), fits).1
}

/// What was seen of a type.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Whether something in it decodes only from formats that say what follows: `deserialize_any`.
    pub(crate) asks_any: bool,
    pub(crate) enums: Vec<Enum>,
    /// The variants of the value that is being made up: the place of the enum, and the index.
    chosen: Vec<(usize, usize)>,
    /// Which text and which length are next, and how often they were changed for the same variants.
    attempt: usize,
    retries: usize,
    /// Whether the value has a text or bytes in it.
    has_text: bool,
    /// The value of each `bool`.
    pub(super) made_up_bool: bool,
}

/// An enum, as its `Deserialize` describes it.
#[derive(Debug)]
pub(crate) struct Enum {
    pub(crate) name: &'static str,
    pub(crate) variants: &'static [&'static str],
    /// The type that visits it, which is that of no other enum.
    visitor: &'static str,
    /// Which variants have been part of a value.
    built: Vec<bool>,
    next: usize,
}

impl Survey {
    /// Has values made up and hands them to `fits`, until that is false or each variant was there: then it is
    /// `true`. Of a type that refuses what is made up for it, not all can be seen.
    pub(crate) fn of<V>(
        made_up: fn(Probe<'_>) -> Option<V>,
        fits: impl FnMut(&V) -> bool,
    ) -> (Self, bool) {
        Self::default().run(made_up, fits)
    }

    fn run<V>(
        self,
        made_up: fn(Probe<'_>) -> Option<V>,
        mut fits: impl FnMut(&V) -> bool,
    ) -> (Self, bool) {
        let (mut survey, mut idle) = (self, 0);
        for _ in 0..VALUES_MAX {
            let mut notes = Notes { survey: Some(survey), ..Notes::default() };
            let value = made_up(Probe { notes: &mut notes, depth: 0 });
            survey = notes.survey.unwrap_or_default();
            if value.is_none() && survey.retry() {
                continue;
            }
            let is_new = value.is_some() && survey.note_built();
            survey.retries = 0;
            survey.chosen.clear();
            if value.as_ref().is_some_and(|value| !fits(value)) {
                break;
            }
            if value.is_some() && survey.is_done() {
                return (survey, true);
            }
            idle = if is_new { 0 } else { idle + 1 };
            if idle > survey.patience() {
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

    /// Has the same variants made up with another text, or bytes, unless all were tried.
    fn retry(&mut self) -> bool {
        let has_text = std::mem::take(&mut self.has_text);
        if !has_text || self.retries == TEXTS.len() * LENGTHS.len() {
            return false;
        }
        (self.attempt, self.retries) = (self.attempt + 1, self.retries + 1);
        // The first choice of each enum last: the others follow from it.
        while let Some((place, index)) = self.chosen.pop() {
            if let Some(chosen) = self.enums.get_mut(place) {
                chosen.next = index;
            }
        }
        true
    }

    /// The variant that is next.
    pub(super) fn choose<V>(
        &mut self,
        name: &'static str,
        variants: &'static [&'static str],
        depth: usize,
    ) -> usize {
        let visitor = type_name::<V>();
        let known = self.enums.iter().position(|known| known.visitor == visitor);
        let place = known.unwrap_or_else(|| {
            let built = vec![false; variants.len()];
            self.enums.push(Enum { name, variants, visitor, built, next: 0 });
            self.enums.len() - 1
        });
        let Some(chosen) = self.enums.get_mut(place) else { return 0 };
        let ends = chosen.built.iter().position(|built| *built).filter(|_| depth > DEPTH_MAX);
        let index = ends.unwrap_or_else(|| {
            let index = chosen.next;
            chosen.next = (index + 1) % chosen.built.len().max(1);
            index
        });
        self.chosen.push((place, index));
        index
    }

    /// There are fewer variants than names, as some have several: none has this index.
    pub(super) fn note_missing(&mut self, index: usize) {
        let last = self.chosen.last().and_then(|(place, _)| self.enums.get_mut(*place));
        if let Some(last) = last {
            last.built.truncate(index);
            last.next = 0;
        }
    }

    /// How many elements a sequence has there, or an `Option`.
    pub(super) fn len_at(depth: usize) -> usize {
        usize::from(depth <= DEPTH_MAX)
    }

    /// Whether a variant was part of a value for the first time.
    fn note_built(&mut self) -> bool {
        let mut is_new = false;
        for (place, index) in &self.chosen {
            let built = self.enums.get_mut(*place).and_then(|found| found.built.get_mut(*index));
            is_new |= built.is_some_and(|built| !std::mem::replace(built, true));
        }
        is_new
    }

    fn is_done(&self) -> bool {
        self.enums.iter().all(|found| found.built.iter().all(|built| *built))
    }

    /// How many values may fail one after the other: each variant has its turn twice.
    fn patience(&self) -> usize {
        2 * self.enums.iter().map(|found| found.built.len()).sum::<usize>()
    }
}
