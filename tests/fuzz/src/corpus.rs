//! The stored corpus. `corpus/<target>.hex` has one input on each line, in hexadecimal; `#` begins a comment.

use std::fs;
use std::path::PathBuf;

use crate::Target;

/// Returns the path of a target's corpus file.
pub fn file(target: &Target) -> PathBuf {
    let name = format!("{}.hex", target.name);
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name)
}

/// Returns a target's seeds, followed by its stored corpus.
pub fn inputs(target: &Target) -> Vec<Vec<u8>> {
    let kept = fs::read_to_string(file(target)).unwrap_or_default();
    let lines = kept.lines().filter(|line| !line.starts_with('#'));
    (target.seeds)().into_iter().chain(lines.map(bytes)).collect()
}

/// Formats an input as a line of the corpus.
pub fn line(input: &[u8]) -> String {
    input.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(line: &str) -> Vec<u8> {
    let digits = |at| line.get(at..at + 2).and_then(|two| u8::from_str_radix(two, 16).ok());
    let bytes = (0..line.len()).step_by(2).map(digits).collect::<Option<_>>();
    bytes.expect("a line of the corpus is hexadecimal")
}
