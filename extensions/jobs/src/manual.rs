//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../../docs/jobs.md")]
struct Jobs;

#[doc = include_str!("../../../docs/durable-actors.md")]
struct DurableActors;
