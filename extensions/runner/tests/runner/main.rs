//! The runner in real processes. The tests of its settings and those in virtual time are in `tests/extensions`.

#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod bank;
mod check;
mod common;
mod deployments;
mod encryption;
mod lifecycle;
mod observer;
mod procedures;
mod programs;
mod recovery;
#[expect(dead_code, reason = "these tests need only single servers")]
#[path = "../../../../tests/processes/tests/databases/servers.rs"]
mod servers;
#[path = "../../../../tests/extensions/tests/operations/runner/shop.rs"]
mod shop;
mod site;
mod storeless;
