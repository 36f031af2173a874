//! The runner: its settings, its services in a simulated world, and real processes.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

#[cfg(unix)]
mod bank;
#[cfg(unix)]
mod common;
#[cfg(unix)]
mod deployments;
#[cfg(unix)]
mod lifecycle;
mod manifests;
#[cfg(unix)]
mod programs;
#[cfg(unix)]
#[expect(dead_code, reason = "these tests need only single servers")]
#[path = "../../../../tests/tests/databases/servers.rs"]
mod servers;
mod settings;
mod simulated;
