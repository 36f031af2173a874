//! The stored value of a durable actor: its state, and its [ledger](super::ledger) unless that is empty.
//!
//! Without a ledger, the value is what `persist` writes. With one, it has a form of its own, which earlier releases refuse to load.
//!
//! A wrapper would not do: an earlier build could read it as a struct whose fields all have defaults, and overwrite the
//! outbox.

use serde_bytes::Bytes;
use starlings_runtime::internal::services::{Form, NAMED_FORM};

use super::wire::encode;
use crate::proto::row::{NAMED_WITH_LEDGER, POSITIONAL_WITH_LEDGER};
use crate::transaction::Encoded;

pub(crate) struct Parts<'a> {
    pub(crate) state: Option<(&'a [u8], Form)>,
    pub(crate) ledger: &'a [u8],
}

pub(crate) const fn has_ledger(form: Form) -> bool {
    matches!(form, POSITIONAL_WITH_LEDGER | NAMED_WITH_LEDGER)
}

/// A value that is damaged counts as a state, which no type can read.
pub(crate) fn split(bytes: &[u8], form: Form) -> Parts<'_> {
    match has_ledger(form).then(|| postcard::take_from_bytes::<Option<(&[u8], Form)>>(bytes)) {
        Some(Ok((state, ledger))) => Parts { state, ledger },
        Some(Err(_)) | None => Parts { state: Some((bytes, form)), ledger: &[] },
    }
}

/// Returns `None` if there is nothing to store.
pub(crate) fn join(state: Option<&Encoded>, ledger: &[u8]) -> Option<Encoded> {
    if ledger.is_empty() {
        return state.cloned();
    }
    let mut bytes = encode(&state.map(|(bytes, form)| (Bytes::new(bytes), form)));
    bytes.extend_from_slice(ledger);
    let is_named = state.is_none_or(|(_, form)| *form == NAMED_FORM);
    Some((bytes, if is_named { NAMED_WITH_LEDGER } else { POSITIONAL_WITH_LEDGER }))
}

/// The value with neither a state nor a ledger.
pub(crate) fn blank() -> Encoded {
    (encode(&None::<()>), NAMED_WITH_LEDGER)
}

pub(crate) fn is_blank(bytes: &[u8], form: Form) -> bool {
    matches!(split(bytes, form), Parts { state: None, ledger: [] })
}
