//! An envelope in its encoded form.
//!
//! The first large [`Bytes`] in an envelope is not copied, but shared with the sender until it is written. That saves
//! the time of the copy, and half of the memory. The memory of such a `Bytes` must not change until then. The writer
//! drops it outside of our locks, and a panic in that drop is logged.
//!
//! Envelopes that wait in the queue of a peer are always copied, and so are the arguments of spawns and functions,
//! and those that are sent by name.

use std::ops::Range;

use bytes::Bytes;

use crate::codec::{Refused, WireError, append_bytes};
use crate::panics::discard;

/// The minimum length in bytes at which a [`Bytes`] is shared instead of copied. A shorter one is copied into the
/// lane's buffer anyway, and sharing it until then is no faster.
pub(super) const SHARED_BYTES_MIN: usize = if cfg!(starlings_fuzz) { 16 } else { 64 << 10 };

/// The minimum length in bytes at which `take` moves the buffer out. Shorter contents are copied instead, because
/// reusing the buffer for the next envelope saves more than the copy costs.
const MOVED_BYTES_MIN: usize = 4 << 10;

/// The largest capacity in bytes that `clear` retains for the next envelope. It is enough for two short envelopes.
const CAPACITY_BYTES_MAX: usize = 128 << 10;

/// The buffer that holds an encoded message for another node. One large [`Bytes`] value in it can be shared with the
/// sender instead of copied.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Envelope {
    copied: Vec<u8>,
    shared: Option<Shared>,
    /// Why a value could not be encoded, until the sender takes the text. A `WireError` cannot carry it.
    refusal: Option<Box<str>>,
    /// See [`Envelope::is_cast`].
    is_cast: bool,
    /// See [`Envelope::is_request`].
    is_request: bool,
    /// See [`Envelope::is_owed`].
    is_owed: bool,
    /// See [`Envelope::is_background`].
    is_background: bool,
}

/// Memory that belongs to the program. Dropping it may run the program's code.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Shared {
    /// The offset in `copied` at which these bytes belong.
    at: usize,
    bytes: Bytes,
}

impl Drop for Shared {
    fn drop(&mut self) {
        discard(std::mem::take(&mut self.bytes));
    }
}

impl Envelope {
    /// The length of the envelope in bytes.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        match &self.shared {
            Some(shared) => self.copied.len() + shared.bytes.len(),
            None => self.copied.len(),
        }
    }

    /// Whether the envelope is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether this is a cast of the program, which counts towards
    /// [`Outlet::unconfirmed_casts`](crate::remote::carrier::Outlet::unconfirmed_casts).
    #[must_use]
    #[inline]
    pub(crate) const fn is_cast(&self) -> bool {
        self.is_cast
    }

    /// Marks this as a cast of the program, until it is cleared.
    #[inline]
    pub(crate) const fn set_cast(&mut self, is_cast: bool) {
        self.is_cast = is_cast;
    }

    /// Whether this can wait for a busy lane: see [`OutletError::Busy`](crate::remote::carrier::OutletError::Busy).
    #[must_use]
    #[inline]
    pub(crate) const fn is_request(&self) -> bool {
        self.is_request
    }

    #[inline]
    pub(crate) const fn set_request(&mut self, is_request: bool) {
        self.is_request = is_request;
    }

    /// Whether a shutdown waits for its delivery: see [`Outlet::backlog`](crate::remote::carrier::Outlet::backlog).
    #[must_use]
    #[inline]
    pub(crate) const fn is_owed(&self) -> bool {
        self.is_owed
    }

    /// Marks this as owed, until it is cleared.
    #[inline]
    pub(crate) const fn set_owed(&mut self, is_owed: bool) {
        self.is_owed = is_owed;
    }

    /// Whether this is replication traffic that its sender repeats if it is refused. It must not take the room of casts.
    #[must_use]
    #[inline]
    pub(crate) const fn is_background(&self) -> bool {
        self.is_background
    }

    /// Marks this as replication traffic, until it is cleared.
    #[inline]
    pub(crate) const fn set_background(&mut self, is_background: bool) {
        self.is_background = is_background;
    }

    /// Returns the buffer at the end of the envelope, to which you can append bytes.
    #[inline]
    pub fn end(&mut self) -> &mut Vec<u8> {
        &mut self.copied
    }

    /// Appends bytes without copying them, unless they are short or the envelope already shares another `Bytes`.
    #[inline]
    pub fn append_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN || self.shared.is_some() {
            append_bytes(bytes, &mut self.copied);
        } else {
            self.shared = Some(Shared { at: self.copied.len(), bytes: bytes.clone() });
        }
    }

    /// Appends a copy of the whole envelope to `out`.
    #[inline]
    pub fn copy_to(&self, out: &mut Vec<u8>) {
        match &self.shared {
            None => append_bytes(&self.copied, out),
            Some(_) => {
                for part in self.range(0..self.len()) {
                    append_bytes(part, out);
                }
            }
        }
    }

    /// Returns a range of the envelope's bytes as three slices, some of which may be empty. The range may extend beyond
    /// the end.
    #[must_use]
    pub fn range(&self, range: Range<usize>) -> [&[u8]; 3] {
        let mut parts: [&[u8]; 3] = match &self.shared {
            Some(shared) => {
                let (before, after) = self.copied.split_at(shared.at);
                [before, &shared.bytes, after]
            }
            None => [&self.copied, &[], &[]],
        };

        // Cut each part down to its overlap with the range.
        let mut offset = 0;
        for part in &mut parts {
            let start = range.start.saturating_sub(offset).min(part.len());
            let end = range.end.saturating_sub(offset).min(part.len());
            offset += part.len();
            *part = part.get(start..end).unwrap_or_default();
        }
        parts
    }

    /// Records why a value could not be encoded, and converts the reason to a `WireError`.
    #[cold]
    pub(crate) fn refuse(&mut self, refused: Refused) -> WireError {
        self.refusal = Some(refused.to_string().into());
        refused.into()
    }

    /// Returns the recorded reason why encoding failed, or else the text of `error`.
    #[cold]
    pub(crate) fn take_refusal(&mut self, error: &WireError) -> String {
        match self.refusal.take() {
            Some(refusal) => refusal.into(),
            None => error.to_string(),
        }
    }

    /// Takes the contents, and leaves this envelope empty.
    #[must_use]
    pub fn take(&mut self) -> Self {
        if self.shared.is_none() || self.copied.len() >= MOVED_BYTES_MIN {
            return std::mem::take(self);
        }

        let copied = self.copied.as_slice().to_vec();
        self.copied.clear();
        Self { copied, shared: self.shared.take(), refusal: None, ..*self }
    }

    /// Empties the envelope for reuse.
    #[inline]
    pub fn clear(&mut self) {
        self.copied.clear();
        self.is_cast = false;
        self.is_request = false;
        self.is_owed = false;
        self.is_background = false;
        if self.shared.is_some() || self.copied.capacity() > CAPACITY_BYTES_MAX {
            *self = Self::default();
        }
    }
}

impl From<Vec<u8>> for Envelope {
    fn from(copied: Vec<u8>) -> Self {
        Self { copied, ..Self::default() }
    }
}

impl From<Envelope> for Vec<u8> {
    fn from(envelope: Envelope) -> Self {
        if envelope.shared.is_none() {
            return envelope.copied;
        }

        let mut bytes = Self::with_capacity(envelope.len());
        envelope.copy_to(&mut bytes);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long() -> Bytes {
        (0..=u8::MAX).cycle().take(SHARED_BYTES_MIN).collect()
    }

    /// Goal: shared bytes keep the position at which they were appended, however the envelope is read.
    #[test]
    fn shared_bytes_keep_their_place() {
        let first = long();
        let second = long();
        let mut envelope = Envelope::from(vec![1, 2, 3]);
        envelope.append_shared(&first);
        envelope.end().push(4);
        envelope.append_shared(&second);
        assert!(envelope.shared.is_some() && envelope.copied.len() == 4 + second.len());
        let whole = [&[1, 2, 3][..], &first, &[4], &second].concat();
        assert_eq!((envelope.len(), Vec::from(envelope.clone())), (whole.len(), whole.clone()));
        for cut in [0, 1, 3, 4, 2000, whole.len() - 1, whole.len()] {
            let before = envelope.range(0..cut);
            let after = envelope.range(cut..usize::MAX);
            assert_eq!([before.concat(), after.concat()], [&whole[..cut], &whole[cut..]]);
        }
        assert_eq!(Vec::from(envelope.take()), whole);
        assert!(envelope.is_empty());
    }
}
