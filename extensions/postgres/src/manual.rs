//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../../docs/databases.md")]
struct Databases;
