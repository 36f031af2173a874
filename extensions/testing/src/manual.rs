//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../../docs/upgrades.md")]
struct Upgrades;

#[doc = include_str!("../../../docs/testing-your-program.md")]
struct TestingYourProgram;
