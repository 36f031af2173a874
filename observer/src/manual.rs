//! The code of the manual, for `cargo test --doc`.

#[doc = include_str!("../../docs/observer.md")]
struct Page;

#[doc = include_str!("../../docs/metrics-and-health.md")]
struct MetricsAndHealth;
