//! The lifecycle of an actor: spawning it, starting it, the task in which it runs, its exit, and its shared record.

pub(crate) mod activity;
pub(crate) mod actor_task;
pub(crate) mod arrival;
pub(crate) mod awaiting;
pub(crate) mod backlog;
pub(crate) mod cell;
mod closing;
pub(crate) mod core;
pub(crate) mod crash_history;
mod deadlocks;
pub(crate) mod draining;
pub(crate) mod effects;
pub(crate) mod ending;
pub(crate) mod family;
pub(crate) mod gate;
pub(crate) mod handoff;
pub(crate) mod hosted;
pub(crate) mod hosting;
mod leftovers;
pub(crate) mod postponed;
pub(crate) mod requeue;
pub(crate) mod slice;
pub(crate) mod spawn;
pub(crate) mod spawn_reply;
mod stand_in;
pub(crate) mod turn;
