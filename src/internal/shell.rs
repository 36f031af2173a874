//! For the shell.

#![cfg(feature = "net")]

pub use starlings_discovery::internal::builder::split_urls;
#[cfg(feature = "keyed")]
pub use starlings_keyed::internal::shell as control;

#[cfg(feature = "commands")]
pub use crate::commands::server::{
    COMMANDS, CommandServer, CommandServerMethods, Listed, Refusal, Typed,
};
pub use crate::net::connect::{keep_connected, node_at};
pub use crate::net::forgetting::forget_on;
