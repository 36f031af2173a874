//! Conservation of messages to keyed actors, and of work in planned stops. `starlings-conservation` has the method.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod keys;
mod stops;
