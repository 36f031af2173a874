//! Runs a Starlings service: its settings, the order of its start, its probes, and its graceful shutdown.
//!
//! Begin with [`Runner`]. The manual's page "Running a service" is the guide, and lists the environment variables.
//!
//! | Feature | Adds |
//! |---|---|
//! | `postgres`, `redis` | that database as the store |
//! | `jobs` | with `postgres`, keeps jobs and reminders in the database too |
//! | `tls` | TLS between nodes, and `rediss://` |
//!
//! ```text
//!   runner ──▶ process                the logger, signals and the exit status
//!     ├──────▶ settings ──▶ setup     from variables to a node builder, with `database`
//!     └──────▶ service ──▶ waiting    from a started node to its shutdown
//! ```

mod database;
#[cfg(doctest)]
mod manual;
mod node_calls;
mod process;
mod runner;
mod service;
mod settings;
mod setup;
mod stop;
mod waiting;

pub use runner::Runner;
pub use settings::{Settings, SettingsError};
pub use stop::Stop;

/// The outcome of a step whose error is only shown.
type Fallible<T = ()> = Result<T, Box<dyn std::error::Error>>;
