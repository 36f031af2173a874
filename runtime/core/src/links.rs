//! Links and monitors as actors see them. `proto::links` decides what they do.

pub(crate) mod monitor;
pub(crate) mod signal;
