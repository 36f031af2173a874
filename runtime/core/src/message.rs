//! Messages to actors: casts, calls and their replies, and the mailbox.

pub(crate) mod call;
pub(crate) mod erased;
pub(crate) mod mailbox;
pub(crate) mod queue;
pub(crate) mod recipient;
pub(crate) mod reply;
pub(crate) mod sending;
pub(crate) mod stream;
pub(crate) mod trace;
pub(crate) mod unmarked;
pub(crate) mod waiting_cast;
