//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../../docs/schema-lock.md")]
struct SchemaLock;

#[doc = include_str!("../../../docs/testing-your-program.md")]
struct TestingYourProgram;
