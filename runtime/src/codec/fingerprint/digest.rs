//! The hash of a type over all its fields and variants. Each of them is reached by a separate run of `Deserialize`.
//!
//! The hash of a type is that of its word, a space, and the hashes of its parts. The parts are all fields, all variants,
//! the value of an option, the element of a list, the key and value of a map, and the first 64 elements of a tuple.
//!
//! - Borrowed strings and bytes have the words of owned ones.
//! - Each name that serde lists is a part, so an alias repeats its field. A part that is never read, such as the extra
//!   variant that an alias causes, has the empty word.
//! - A struct or enum within itself counts as its word without parts. Where it occurs again later, it has the hash that it
//!   got first.
//! - The first hash of a check has the empty word and two parts: the arguments, and the reply or `unit`. No argument is
//!   `unit`, one is itself, and several are a tuple.
//! - If a tuple element accepts no sample, the later ones have the word `?`, and the node logs a warning.

use xxhash_rust::xxh3::xxh3_64;

use super::Shape;
use super::samples::Samples;
use super::tracer::{Attempt, Found, Step, Tracer};
use crate::ordered::OrdMap;
use crate::panics::catch_panic;

/// The number of times that a type's `Deserialize` may run for one digest. A type needs one run for each field and
/// variant, and about 200 more for each tuple element that validates a string.
const ATTEMPTS_MAX: usize = 1 << 16;

/// The number of attempts to get past the tuple elements that precede one part. It is enough for ten validated strings.
const SAMPLES_MAX: usize = 2048;

/// The number of steps in the longest path that is followed. Recursion through a named type is cut off earlier.
const PATH_LEN_MAX: usize = 128;

/// The hash of a type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) hash: u64,
    /// Whether the hash covers every part of the type.
    pub(super) is_complete: bool,
}

impl Digest {
    pub(super) fn of(shape: &Shape) -> Self {
        summarize(shape)
    }
}

/// The result that a walk builds for a type and for each of its parts.
pub(super) trait Summary: Clone {
    /// Combines a word of a schema with the summaries of its parts.
    fn node(word: &str, parts: &[Self]) -> Self;

    /// The placeholder for a part that is never read. These occur because serde counts each alias as one more variant.
    fn absent() -> Self;

    /// The placeholder for a part that cannot be reached.
    fn hidden() -> Self;

    /// The summary to use when a named type occurs again.
    fn repeated(&self) -> Self {
        self.clone()
    }
}

pub(super) fn summarize<S: Summary>(shape: &Shape) -> S {
    let mut walk = Walk { finder: Finder::new(shape), named: OrdMap::new() };
    walk.digest(&mut Samples::default()).unwrap_or_else(S::absent)
}

impl Summary for Digest {
    fn node(word: &str, parts: &[Self]) -> Self {
        let mut bytes = format!("{word} ").into_bytes();
        bytes.extend(parts.iter().flat_map(|part| part.hash.to_le_bytes()));
        Self { hash: xxh3_64(&bytes), is_complete: parts.iter().all(|part| part.is_complete) }
    }

    fn absent() -> Self {
        Self::node("", &[])
    }

    fn hidden() -> Self {
        Self { is_complete: false, ..Self::node("?", &[]) }
    }
}

/// A depth-first walk over one type.
struct Walk<'a, S> {
    finder: Finder<'a>,
    /// The named types seen so far, by visitor and word. Inside itself, a recursive type is represented by its word
    /// alone.
    named: OrdMap<(&'static str, String), S>,
}

/// Finds out what a type reads at the end of a path.
pub(super) struct Finder<'a> {
    shape: &'a Shape,
    pub(super) path: Vec<Step>,
    attempts: usize,
}

/// The error for a path whose end cannot be reached.
pub(super) struct Hidden;

impl<S: Summary> Walk<'_, S> {
    /// Returns the summary of the part at the end of the path, or `None` if the type reads nothing there. Afterwards,
    /// `samples` holds choices that lead to that part, which are a starting point for the next element of the same
    /// tuple.
    fn digest(&mut self, samples: &mut Samples) -> Option<S> {
        let Ok(attempt) = self.finder.run(samples, &Attempt::default) else {
            return Some(S::hidden());
        };
        let Found { word, parts, visitor } = attempt.found?;
        let word = word.to_string();
        let name = visitor.map(|visitor| (visitor, word.clone()));
        if let Some(name) = &name {
            if let Some(known) = self.named.get(name) {
                return Some(known.repeated());
            }
            self.named.insert(name.clone(), S::node(&word, &[]));
        }
        let mut samples = samples.clone();
        let parts: Vec<_> = (0..parts).map(|part| self.part(part, &mut samples)).collect();
        let digest = S::node(&word, &parts);
        self.named.extend(name.map(|name| (name, digest.clone())));
        Some(digest)
    }

    fn part(&mut self, part: usize, samples: &mut Samples) -> S {
        let by = |is_by_name| {
            self.finder.path.push(Step { part, is_by_name });
            let digest = self.digest(samples);
            self.finder.path.pop();
            digest
        };
        [true, false].into_iter().find_map(by).unwrap_or_else(S::absent)
    }
}

impl<'a> Finder<'a> {
    pub(super) const fn new(shape: &'a Shape) -> Self {
        Self { shape, path: Vec::new(), attempts: 0 }
    }

    /// Runs the type's `Deserialize` along the path, and retries with other samples for as long as they are rejected.
    pub(super) fn run(
        &mut self,
        samples: &mut Samples,
        begin: &dyn Fn() -> Attempt,
    ) -> Result<Attempt, Hidden> {
        for _ in 0..SAMPLES_MAX {
            self.attempts += 1;
            if self.attempts > ATTEMPTS_MAX || self.path.len() > PATH_LEN_MAX {
                break;
            }
            samples.rewind();
            let mut attempt = Attempt { samples: samples.clone(), ..begin() };
            let tracer = Tracer { attempt: &mut attempt, path: &self.path };
            catch_panic(|| (self.shape.trace)(tracer)).map_err(|_| Hidden)?;
            *samples = std::mem::take(&mut attempt.samples);
            match attempt.refused_after {
                Some(kept) if samples.advance(kept) => {}
                Some(_) => break,
                None => return Ok(attempt),
            }
        }
        Err(Hidden)
    }
}
