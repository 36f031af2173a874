//! The header of an envelope.

use starlings_runtime::internal::simulator::{Comparison, Definition};

/// Decodes the input as an envelope, as the definition of a method, and as arguments.
pub fn run(bytes: &[u8]) {
    let _ = starlings_runtime::internal::fuzzing::splits(bytes);
    if let Some(definition) = Definition::decode(bytes) {
        let _ = Comparison::of_arguments(&definition, &definition);
    }
    let _ = starlings_runtime::internal::fuzzing::takes_arguments(bytes);
}
