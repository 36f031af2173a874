//! The check of a method, in the form in which it is compared and sent. It is a second fingerprint beside the method's
//! key.

use super::{put_varint, take_varint};

/// The first byte of an envelope that begins with a check: the variant index of `Header::Fingerprint`.
const FINGERPRINT: u8 = 27;

/// A hash of 8 bytes over all fields of a method's arguments and reply.
///
/// It is empty if the key covers all fields, or if the actor is written by hand.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Check<'a>(pub &'a [u8]);

impl<'a> Check<'a> {
    /// Whether the two checks are equal, or one of them is empty.
    #[inline]
    #[must_use]
    pub fn agrees_with(self, other: Check<'_>) -> bool {
        self.0.iter().zip(other.0).all(|(own, other)| own == other)
    }

    /// Begins an envelope with this check, unless it is empty.
    #[inline]
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            out.push(FINGERPRINT);
            put_varint(self.0.len() as u64, out);
            out.extend_from_slice(self.0);
        }
    }

    /// Splits an envelope into its check and the rest. An envelope with a malformed check is returned whole, and
    /// fails to decode.
    #[inline]
    pub(crate) fn split(envelope: &'a [u8]) -> (Self, &'a [u8]) {
        let split = || {
            let (len, rest) = take_varint(envelope.strip_prefix(&[FINGERPRINT])?)?;
            let (check, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
            (!check.is_empty()).then_some((Self(check), rest))
        };
        split().unwrap_or((Self(&[]), envelope))
    }
}
