//! The runtime's pure state machines, which use no clock, tasks or sockets.

pub(crate) mod backoff;
pub(crate) mod lease;
pub(crate) mod links;
pub(crate) mod places;
#[cfg(test)]
mod random;
pub(crate) mod retry;
pub(crate) mod routing;
pub(crate) mod splitmix;
pub(crate) mod stop;
pub(crate) mod supervision;
pub(crate) mod timeouts;
