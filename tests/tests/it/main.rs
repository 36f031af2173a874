//! Real processes of the `starlings` program, driven through their pipes.
//!
//! Nothing here sleeps: every wait is for a condition, with a deadline.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests are tests too; an answer of another form fails them"
)]

mod automatic;
mod backpressure;
mod bad_input;
mod blocked;
mod bonds;
mod caches;
mod clock_back;
mod conflicts;
mod cookies;
mod cooperative;
mod deprecated;
mod discovery;
mod durable;
mod exit_visibility;
mod failover;
mod farm;
mod faults;
mod flags;
mod freed;
mod functions;
mod gossip;
mod groups;
mod hand_on;
mod heartbeats;
mod idle;
mod keyed;
mod leaving;
mod logs;
mod long_bytes;
mod many;
mod mesh;
mod named;
mod names;
mod network;
mod nodes;
mod order;
mod pipes;
mod placed;
mod released;
mod reports;
mod resources;
mod rolling;
mod routing;
mod schemas;
mod scopes;
mod scripts;
mod seed;
mod service;
mod services;
mod shell;
mod simulated;
mod sizes;
mod standby;
mod starts;
mod terminal;
mod texts;
mod versions;

use starlings_tests::binary;
