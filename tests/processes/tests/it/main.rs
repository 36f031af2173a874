//! Tests with real processes, sockets, files or threads. Those that run in virtual time are in `tests/tests` and `tests/extensions`.
//!
//! Nothing here sleeps: every wait is for a condition, with a deadline.

mod automatic;
mod backpressure;
mod bad_input;
mod blocked;
mod bonds;
mod cache_commands;
mod cache_threads;
mod command_line;
mod cookies;
mod discovery;
mod durable;
mod encryption;
mod failover_race;
mod farm;
mod faults;
mod flags;
mod freed;
mod functions;
mod gateway;
mod gossip;
mod idle;
mod logs;
mod long_bytes;
mod many;
mod mesh;
mod nodes;
mod order;
mod pipes;
mod placed;
mod released;
mod replaced;
mod rolling;
mod scopes;
mod scripts;
mod seed;
mod service;
mod services;
mod shell;
mod shell_reports;
mod sizes;
mod starts;
mod terminal;
mod texts;
mod two_builds;
mod variables;

use starlings_processes::binary;
