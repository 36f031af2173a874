//! An HTTP server that monitors a Starlings node and its cluster, with a dashboard, Prometheus metrics and three health
//! probes on one port.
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
//! | Path | Response | Available to |
//! |---|---|---|
//! | `/` | the dashboard page, without data | clients on this machine; all clients if a token was set |
//! | `/api/report` | the reports of all nodes as JSON | the same clients, if they send the token |
//! | `/metrics` | this node's metrics, in Prometheus' text format | all clients |
//! | `/health/startup`, `/health/live`, `/health/ready` | 200 or 503, with the reason | all clients |
//!
//! The server is read-only. It runs on its own thread, so it responds even while the program is blocked.
//!
//! ```text
//!   server ──▶ routes ──▶ access
//!                ├──────▶ page                 one file
//!                ├──────▶ api, metrics ──▶ answers ──▶ the reports of the nodes
//!                └──────▶ health               a heartbeat, and the program's checks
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
