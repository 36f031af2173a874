//! The auction house as real processes, with a real browser and a real PostgreSQL server.
//!
//! These tests share their helpers with those of Starlings, so leave this folder out when you copy the package.

#![cfg(unix)]

#[expect(dead_code, reason = "the observer's tests use the rest")]
#[path = "../../../../tests/processes/tests/observer/browser.rs"]
mod browser;
#[expect(dead_code, reason = "the observer's tests use the rest")]
#[path = "../../../../tests/processes/tests/observer/programs.rs"]
mod programs;
#[expect(dead_code, reason = "the tests of the databases use the rest")]
#[path = "../../../../tests/processes/tests/databases/servers.rs"]
mod servers;

mod client;
mod cluster;
mod faults;
mod launcher;
mod load;
mod page;
mod requests;
mod tab;

use programs::has;
use starlings_fixtures::http;
use starlings_fixtures::polling::until;
use starlings_fixtures::{DEADLINE, free_address};
