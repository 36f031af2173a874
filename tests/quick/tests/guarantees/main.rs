//! The features whose tests prove the guarantees of `docs/guarantees.md` on whole nodes, and a test of each further part.

mod busy_connection;
mod caches;
mod children;
mod deaths;
mod deliveries;
mod durable;
mod exit_visibility;
mod failover;
mod groups;
mod heartbeats;
mod jobs;
mod keyed;
mod mesh;
mod names;
mod observer;
mod pauses;
mod peers;
mod residents;
mod runner;
mod saved_state;
mod sessions;
mod standby;
mod tables;
mod topics;
