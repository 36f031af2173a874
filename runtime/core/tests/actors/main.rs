//! Actors of one node, and of two nodes joined by a bridge in memory.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod aliases;
mod allowed;
mod argument_names;
mod asymmetric_serde;
mod backpressure;
mod bonds;
mod bridge;
mod by_hand;
mod by_name;
mod children;
mod circles;
mod continued;
mod draining;
mod endings;
mod errors;
mod evolve;
mod extensions;
mod fixture;
mod forwarding;
mod functions;
mod generic;
mod given_up;
mod hard_input;
mod idle;
mod interop;
mod lifetimes;
mod link_losses;
mod link_races;
mod link_threads;
mod links;
#[expect(unreachable_pub, reason = "the tests of other packages export it")]
#[path = "../../../../tests/fixtures/src/logging.rs"]
mod logging;
mod logs;
mod lost_casts;
mod messages;
mod method_indices;
mod monitor_races;
mod monitors;
mod named;
mod node_events;
mod order;
mod overflow;
mod panics;
mod peer_limits;
mod phases;
mod pids;
mod planned_child;
mod puppet;
mod remote;
mod resources;
mod spawn_asked;
mod spawn_at_once;
mod spawn_failures;
mod spawn_losses;
mod spawn_request;
mod spawning;
mod states;
mod streams;
mod supervision;
mod tasks;
mod timers;
mod traces;
mod waits;
