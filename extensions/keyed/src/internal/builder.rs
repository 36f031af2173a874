//! For the node builder.

pub use crate::service::install;
