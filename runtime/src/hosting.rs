//! What keyed actors, singletons and saved state need from the runtime: handoff, inherited casts, gates and deferred effects.

pub(crate) mod backlog;
pub(crate) mod crash_history;
pub(crate) mod effects;
pub(crate) mod final_exit;
pub(crate) mod finished;
pub(crate) mod gate;
pub(crate) mod handoff;
pub(crate) mod kept_store;
pub(crate) mod keyed_start;
mod stand_in;
pub(crate) mod succession;
