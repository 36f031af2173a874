//! Messages to actors: sending them through a pid, and erasing their types.

pub(crate) mod erased;
pub(crate) mod recipient;
pub(crate) mod sending;
pub(crate) mod waiting_for_room;
