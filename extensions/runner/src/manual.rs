//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../../docs/running.md")]
struct Running;
