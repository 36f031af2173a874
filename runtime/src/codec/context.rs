//! What a decoder needs, and serde cannot pass: the envelope whose memory values may share, the text of an error, and the
//! encoding of a reply.

use std::cell::{Cell, RefCell};
use std::marker::PhantomData;
use std::mem::ManuallyDrop;

use bytes::Bytes;

use crate::codec::WireError;

thread_local! {
    /// The envelope that this thread is decoding, if decoded values may share its memory. A guard empties it, so it
    /// needs no destructor, and works while the thread exits.
    static ENVELOPE: ManuallyDrop<RefCell<Bytes>> =
        const { ManuallyDrop::new(RefCell::new(Bytes::new())) };

    /// See [`explained`].
    static EXPLANATION: Cell<Option<String>> = const { Cell::new(None) };

    /// Whether the reply that this thread is about to decode has names.
    static IS_REPLY_NAMED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn set_reply_named(is_named: bool) {
    IS_REPLY_NAMED.set(is_named);
}

/// Whether the reply that is being decoded has names. The decoder of a reply asks once.
#[inline]
#[must_use]
pub fn is_reply_named() -> bool {
    IS_REPLY_NAMED.replace(false)
}

/// Returns an error for which [`explanation_of`] gives this text. A `WireError` cannot carry it.
#[cold]
pub(crate) fn explained(why: String) -> WireError {
    // On a thread that is exiting, the error keeps its own text.
    let _ = EXPLANATION.try_with(|explanation| explanation.set(Some(why)));
    WireError::SerdeDeCustom
}

#[cold]
pub(crate) fn explanation_of(error: &WireError) -> String {
    match EXPLANATION.try_with(Cell::take) {
        Ok(Some(why)) if *error == WireError::SerdeDeCustom => why,
        Ok(_) | Err(_) => error.to_string(),
    }
}

/// Lets decoded values share the memory of the envelope that this thread is decoding, until it is dropped.
#[derive(Debug)]
pub(crate) struct SharingEnvelope {
    before: Bytes,
    /// Makes the guard `!Send`.
    _thread: PhantomData<*const ()>,
}

pub(crate) fn share_envelope(envelope: Bytes) -> SharingEnvelope {
    let before = ENVELOPE.with(|slot| slot.replace(envelope));
    SharingEnvelope { before, _thread: PhantomData }
}

impl Drop for SharingEnvelope {
    fn drop(&mut self) {
        ENVELOPE.with(|slot| slot.replace(std::mem::take(&mut self.before)));
    }
}

/// Returns `part` as a slice of the current envelope, without copying it. Such a slice keeps the whole envelope in
/// memory, so this returns `None` unless `part` is more than half of the envelope. It also returns `None` if `part`
/// lies outside the envelope.
pub(crate) fn shared_slice(part: &[u8]) -> Option<Bytes> {
    ENVELOPE.with(|slot| {
        let envelope = slot.borrow();
        let all = envelope.as_ptr_range();
        let here = part.as_ptr_range();
        let is_within = all.start <= here.start && here.end <= all.end;
        (is_within && part.len() > envelope.len() / 2).then(|| envelope.slice_ref(part))
    })
}
