//! Links and monitors as actors see them. `proto::bonds` decides what they do.

pub(crate) mod monitor;
pub(crate) mod signal;
