//! The messages that resume a session, and the bytes of a lane on a new connection.

use starlings_transport::internal::fuzzing::{replayed, resumed, resumption_messages};
use starlings_transport::internal::tests::wire::decode;

/// Takes the input as each message, as the start of a new connection, and as the offsets of acknowledgements.
pub fn run(bytes: &[u8]) {
    for message in resumption_messages(bytes) {
        assert!(resumption_messages(&message).contains(&message), "messages must round-trip");
    }

    let whole = resumed(100, bytes, usize::MAX);
    assert_eq!(resumed(100, bytes, 3), whole, "chunking changes no byte");
    assert!(whole.is_none_or(|whole| bytes.ends_with(&whole)), "only a prefix is skipped");

    let acknowledged = decode::<Vec<u64>>(bytes).unwrap_or_default();
    let greatest = acknowledged.iter().max().copied().unwrap_or_default();
    let received = bytes.len().min(usize::try_from(greatest).unwrap_or(usize::MAX));
    let rest = resumed(received, &replayed(bytes, &acknowledged), 5);
    assert_eq!(rest.as_deref(), bytes.get(received..), "a replay has all unacknowledged bytes");
}
