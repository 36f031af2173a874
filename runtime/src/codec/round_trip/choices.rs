//! The choices that a value makes: its variants, and whether each `Option`, sequence or map is non-empty.
//!
//! Apart from these choices, all values of a type have the same structure. So if each of a value's choices has survived
//! the round trip before, the value survives it too.

use std::sync::atomic::{AtomicU64, Ordering};

use xxhash_rust::xxh3::xxh3_64;

use crate::codec::Observer;

/// The size of the bit set, in words of 64 bits. For a type with 20 choices, about one new choice in 200 is mistaken
/// for a known one.
const WORDS: usize = 64;

/// The choice that every value makes, just by existing.
const WHOLE: u64 = 1;

/// The choice that an `Option`, a sequence or a map is non-empty.
const FILLED: u64 = 2;

/// A bit set of the hashes of the choices that have survived the round trip.
#[derive(Debug)]
pub(super) struct Known([AtomicU64; WORDS]);

impl Default for Known {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; WORDS])
    }
}

impl Known {
    /// Returns the word and the bit for a choice. It uses the upper bits of the hash, which are the best mixed.
    fn bit(&self, choice: u64) -> Option<(&AtomicU64, u64)> {
        let word = usize::try_from(choice >> 58).ok().and_then(|word| self.0.get(word))?;
        Some((word, 1 << ((choice >> 52) & 63)))
    }
}

/// The choices of one value.
#[derive(Debug)]
pub(super) struct Choices<'a> {
    /// The known choices of the type, if any are tracked.
    known: Option<&'a Known>,
    /// Whether to add this value's choices to `known`.
    adds: bool,
    position: u64,
    /// Whether all choices so far were already known.
    pub(super) are_known: bool,
    /// The variants that were not known.
    pub(super) variants: Vec<ChosenVariant>,
}

/// A variant that occurs in a value, as its `Serialize` describes it.
#[derive(Debug)]
pub(super) struct ChosenVariant {
    pub(super) enum_name: &'static str,
    pub(super) index: u32,
    pub(super) name: &'static str,
}

impl<'a> Choices<'a> {
    pub(super) fn of(known: Option<&'a Known>) -> Self {
        Self::new(known, false)
    }

    /// Like `of`, but also adds the value's choices to `known`.
    pub(super) fn added_to(known: Option<&'a Known>) -> Self {
        Self::new(known, true)
    }

    fn new(known: Option<&'a Known>, adds: bool) -> Self {
        let mut choices = Self { known, adds, position: 0, are_known: true, variants: Vec::new() };
        choices.note(WHOLE);
        choices
    }

    /// Records a choice, and returns whether it was already known.
    fn note(&mut self, choice: u64) -> bool {
        let Some((word, bit)) = self.known.and_then(|known| known.bit(choice)) else {
            self.are_known = false;
            return false;
        };
        let before = if self.adds {
            word.fetch_or(bit, Ordering::Relaxed)
        } else {
            word.load(Ordering::Relaxed)
        };
        let is_known = before & bit != 0;
        self.are_known &= is_known;
        is_known
    }
}

impl Observer for &mut Choices<'_> {
    fn named(&mut self, name: &'static str) -> u64 {
        // This ignores the enclosing position. Otherwise, a recursive type would have infinitely many positions.
        xxh3_64(name.as_bytes())
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn part(&mut self, position: u64, number: u64) {
        self.position = mixed(position, number);
    }

    fn filled(&mut self) {
        self.position = mixed(self.position, FILLED);
        self.note(self.position);
    }

    fn variant(&mut self, name: &'static str, index: u32, variant: &'static str) {
        let chosen = mixed(xxh3_64(name.as_bytes()), u64::from(index));
        if !self.note(mixed(self.position, chosen)) {
            self.variants.push(ChosenVariant { enum_name: name, index, name: variant });
        }
        self.position = chosen;
    }
}

/// Combines two numbers into a hash. Knuth's multiplier spreads adjacent values apart.
fn mixed(first: u64, second: u64) -> u64 {
    (first.rotate_left(26) ^ second).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
