//! The lobby as real processes, with real WebSockets and a real browser.
//!
//! These tests share their helpers with those of Starlings, so leave this folder out when you copy the package.

#![cfg(unix)]

#[expect(dead_code, reason = "the observer's tests use the rest")]
#[path = "../../../../tests/processes/tests/observer/browser.rs"]
mod browser;
#[cfg(target_os = "linux")]
#[path = "../../../../tests/processes/tests/it/discovery/containers.rs"]
mod containers;
#[cfg(target_os = "linux")]
#[expect(dead_code, reason = "the tests of discovery use the rest")]
#[path = "../../../../tests/processes/tests/it/discovery/dnsmasq.rs"]
mod dnsmasq;
#[path = "../../src/local.rs"]
mod local;
#[expect(dead_code, reason = "the observer's tests use the rest")]
#[path = "../../../../tests/processes/tests/observer/programs.rs"]
mod programs;

mod bot;
mod client;
mod cluster;
#[cfg(target_os = "linux")]
mod compose;
mod crowd;
mod faults;
mod haproxy;
mod launcher;
mod metrics;
mod page;
mod proxy;
mod requests;
mod results;

use programs::has;
use starlings_fixtures::http;
use starlings_fixtures::polling::until;
