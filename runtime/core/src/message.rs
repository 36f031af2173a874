//! Messages to actors: casts, calls and their replies, and the mailbox.

pub(crate) mod erased;
pub(crate) mod recipient;
pub(crate) mod sending;
pub(crate) mod waiting_cast;
