//! One port that shows a Starlings node and its cluster: a page for people, metrics for Prometheus, and three probes.
//!
//! ```
//! use starlings::prelude::*;
//! use starlings_observer::Observer;
//!
//! # async fn doc(node: Node) -> Result<(), Box<dyn std::error::Error>> {
//! let observing = Observer::new("127.0.0.1:9911").start(&node).await?;
//! println!("{}", observing.url());
//! # Ok(()) }
//! ```
//!
//! | Path | Gives | To |
//! |---|---|---|
//! | `/` | the page, without data | callers of this machine; all, if the token was set |
//! | `/api/report` | the reports of all nodes as JSON | the same, with the token |
//! | `/metrics` | this node, in Prometheus' text format | all |
//! | `/health/startup`, `/health/live`, `/health/ready` | 200 or 503, and why | all |
//!
//! Nothing can be changed through it. It runs on a thread of its own, and so answers while the program blocks.
//!
//! ```text
//!   server ──▶ routes ──▶ access
//!                ├──────▶ page                 one file
//!                ├──────▶ api, metrics ──▶ answers ──▶ the reports of the nodes
//!                └──────▶ health               a beat, and the program's checks
//! ```

mod access;
mod answers;
mod api;
mod health;
#[cfg(doctest)]
mod manual;
mod metrics;
mod observer;
mod outside;
mod page;
mod routes;
mod server;

pub use observer::{Observer, ObserverError, Observing};
