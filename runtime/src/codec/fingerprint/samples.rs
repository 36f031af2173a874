//! A search for values that a type accepts, needed to reach the tuple elements that follow it.
//!
//! The candidates and their order are part of the protocol, because a type that accepts one more of them gets a
//! different check.

use super::survey::{BYTES, TEXTS};

/// Strings whose prefixes of every length are tried after [`TEXTS`], for ids and codes that validate their length.
const RUNS: [&str; 3] = [
    "1111111111111111111111111111111111111111111111111111111111111111",
    "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
    "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
];

/// The choices from which sample values are generated. Each attempt replays them. They advance like an odometer, last
/// choice first, because a type usually rejects a string right after reading it.
#[derive(Debug, Clone, Default)]
pub(super) struct Samples {
    choices: Vec<Choice>,
    /// How many choices the current attempt has used.
    used: usize,
}

#[derive(Debug, Clone, Copy)]
struct Choice {
    index: usize,
    count: usize,
}

impl Samples {
    /// Chooses one of `count` candidates.
    pub(super) fn choose(&mut self, count: usize) -> usize {
        if self.used == self.choices.len() {
            self.choices.push(Choice { index: 0, count });
        }
        self.used += 1;
        self.choices.get(self.used - 1).map_or(0, |choice| choice.index)
    }

    pub(super) fn text(&mut self) -> &'static str {
        let index = self.choose(TEXTS.len() + RUNS.len() * RUNS[0].len());
        let text = match index.checked_sub(TEXTS.len()) {
            None => TEXTS.get(index).copied(),
            Some(at) => RUNS.get(at % RUNS.len()).and_then(|run| run.get(..=at / RUNS.len())),
        };
        text.unwrap_or_default()
    }

    pub(super) fn bytes(&mut self) -> &'static [u8] {
        BYTES.get(..=self.choose(BYTES.len())).unwrap_or_default()
    }

    pub(super) fn used(&self) -> usize {
        self.used
    }

    /// Begins another attempt with the same choices.
    pub(super) fn rewind(&mut self) {
        self.used = 0;
    }

    /// Advances the last choice that has another candidate, leaving the first `fixed` choices unchanged. Returns `false`
    /// if there is no such choice.
    pub(super) fn advance(&mut self, fixed: usize) -> bool {
        self.choices.truncate(self.used);
        while self.choices.len() > fixed
            && let Some(Choice { index, count }) = self.choices.pop()
        {
            if index + 1 < count {
                self.choices.push(Choice { index: index + 1, count });
                return true;
            }
        }
        false
    }
}
