//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../../docs/stores.md")]
struct Stores;
