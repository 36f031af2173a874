//! Detects the `Ref`s of local names and of children in a value that is being encoded.
//!
//! Such a `Ref` depends on one node, so a durable message, which outlives any node, must not contain one.

use std::cell::Cell;

thread_local! {
    /// How many such `Ref`s this thread has encoded. serde cannot pass a context.
    static ENCODED_COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Runs an encoder, and fails if it has encoded the `Ref` of a local name or a child.
///
/// # Errors
/// That, or the encoder's own error.
pub fn without_node_refs<T>(encode: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let count_before = ENCODED_COUNT.get();
    let encoded = encode()?;
    if ENCODED_COUNT.get() != count_before {
        let why = "the `Ref` of a local name or a child depends on one node: give the actor a cluster name or a key";
        return Err(why.to_owned());
    }
    Ok(encoded)
}

pub(super) fn note_encoded() {
    ENCODED_COUNT.set(ENCODED_COUNT.get() + 1);
}
