//! The trace of a run: a hash of all events, and the text of the latest ones.

use std::collections::VecDeque;
use std::fmt::{self, Write};

/// How many lines a failure report shows: normally, and when a single seed is rerun.
const LINES_MAX: [usize; 2] = [50, 2000];

/// The longest line of a failure report in bytes: normally, and when a single seed is rerun. The hash covers the whole
/// line.
const LINE_BYTES_MAX: [usize; 2] = [400, 4000];

/// The offset basis and prime of FNV-1a, applied here to words of eight bytes.
const FNV: (u64, u64) = (0xcbf2_9ce4_8422_2325, 0x0000_0100_0000_01b3);

/// The record of a run.
#[derive(Debug)]
pub(super) struct Trace {
    hash: u64,
    lines: VecDeque<String>,
    lines_max: usize,
    line_bytes_max: usize,
}

impl Trace {
    pub(super) fn new() -> Self {
        let is_alone = usize::from(std::env::var_os("STARLINGS_SEED").is_some());
        let [lines_max, line_bytes_max] =
            [LINES_MAX, LINE_BYTES_MAX].map(|most| most.get(is_alone).copied().unwrap_or_default());
        Self { hash: FNV.0, lines: VecDeque::new(), lines_max, line_bytes_max }
    }

    /// Adds a line.
    pub(super) fn line(&mut self, line: fmt::Arguments<'_>) {
        let bytes_max = self.line_bytes_max;
        let mut writer = Line { hash: self.hash, text: String::new(), bytes_max };
        // Writing to a `Line` never fails.
        let _ = writer.write_fmt(line);
        let _ = writer.write_char('\n');
        self.hash = writer.hash;
        if self.lines.len() == self.lines_max {
            self.lines.pop_front();
        }
        self.lines.push_back(writer.text);
    }

    pub(super) fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn tail(&self) -> String {
        self.lines.iter().map(|line| format!("  {}\n", line.trim_end())).collect()
    }
}

/// Hashes everything that is written, and keeps only the beginning as text.
struct Line {
    hash: u64,
    text: String,
    bytes_max: usize,
}

impl Write for Line {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        for chunk in part.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word.iter_mut().zip(chunk).for_each(|(to, from)| *to = *from);
            self.hash = (self.hash ^ u64::from_le_bytes(word)).wrapping_mul(FNV.1).rotate_left(23);
        }
        if self.text.len() < self.bytes_max {
            self.text.push_str(part);
        }
        Ok(())
    }
}
