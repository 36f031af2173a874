//! The pure decisions of the runtime: no clock, no tasks, no sockets.

pub(crate) mod bonds;
#[cfg(test)]
mod random;
pub(crate) mod routing;
pub(crate) mod supervision;
