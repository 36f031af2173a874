//! Postgres and Redis as stores, against real servers that the tests start.

#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod bad_input;
mod bank;
mod carts;
mod common;
mod conformance;
mod connections;
mod crowds;
mod durability;
mod durable_actors;
mod failover;
mod formats;
mod jobs;
mod kept_keys;
#[path = "../tables/lock_model.rs"]
mod lock_model;
mod moving;
mod operating;
mod processes;
mod restores;
mod rows;
mod servers;
mod simulated;
mod tls;
mod transactions;
#[cfg(feature = "upgrade")]
mod upgrade;
