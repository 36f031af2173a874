//! The auction house as real processes, with a real browser and a real PostgreSQL server.
//!
//! These tests share their helpers with those of Starlings, so leave this folder out when you copy the package.

#![cfg(unix)]

// The shared helpers call `skip` and `free_address` of `starlings_tests`.
extern crate self as starlings_tests;

#[expect(dead_code, reason = "the observer's tests use the rest")]
#[path = "../../../../tests/tests/observer/browser.rs"]
mod browser;
#[path = "../../../../tests/tests/observer/http.rs"]
mod http;
#[path = "../../../../tests/fixtures/src/ports.rs"]
mod ports;
#[expect(dead_code, reason = "the observer's tests use the rest")]
#[path = "../../../../tests/tests/observer/programs.rs"]
mod programs;
#[expect(dead_code, reason = "the tests of the databases use the rest")]
#[path = "../../../../tests/tests/databases/servers.rs"]
mod servers;
#[path = "../../../../tests/fixtures/src/skipping.rs"]
mod skipping;

mod client;
mod cluster;
mod faults;
mod launcher;
mod load;
mod page;
mod requests;
mod tab;

use ports::free_address;
use programs::{self as common, DEADLINE, has, until};
use skipping::skip;
