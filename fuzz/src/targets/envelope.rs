//! The header of an envelope.

/// Decodes the input as an envelope, as a method's additional trailing arguments, and as arguments.
pub fn run(bytes: &[u8]) {
    let _ = starlings_runtime::fuzzing::splits(bytes);
    let mut rest = bytes;
    while !rest.is_empty() && starlings_runtime::take_tail::<Option<String>>(7, &mut rest).is_ok() {
    }
    let _ = starlings_runtime::skip_tails(bytes);
    let _ = starlings_runtime::fuzzing::takes_arguments(bytes);
}
