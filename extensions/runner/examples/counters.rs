//! An HTTP service of durable counters. With only its environment changed, it runs alone, on voters or on a database.
//!
//! ```sh
//! cargo run -p starlings-runner --example counters &
//! curl -X POST localhost:8080/visits
//! ```
//!
//! `HTTP` sets its address, and `docs/running.md` lists the other variables.

use std::process::ExitCode;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Router, routing::post};
use starlings::prelude::*;
use starlings_runner::Runner;
use tokio::net::TcpListener;

struct Counter(u64);

#[actor(name = "shop.counter")]
impl Counter {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }

    #[call]
    fn add(&mut self, cx: &mut Cx<Self>) -> Result<u64, TableError> {
        self.0 += 1;
        cx.persist(&self.0)?;
        Ok(self.0)
    }

    #[call]
    fn count(&self) -> u64 {
        self.0
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let counters = Keyed::<Counter>::by(|_| ()).into_child("counters");
    let runner = Runner::new("shop").tree(Supervisor::one_for_one().child(counters));
    let service = runner.run(async |node, stop| {
        let address = std::env::var("HTTP").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
        let routes = Router::new().route("/{key}", post(add).get(count)).with_state(node);
        axum::serve(TcpListener::bind(address).await?, routes).with_graceful_shutdown(stop).await
    });
    service.await
}

async fn count(State(node): State<Node>, Path(key): Path<String>) -> (StatusCode, String) {
    match node.keyed::<Counter>("counters").get(&key).count().await {
        Ok(count) => (StatusCode::OK, count.to_string()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    }
}

async fn add(State(node): State<Node>, Path(key): Path<String>) -> (StatusCode, String) {
    match node.keyed::<Counter>("counters").get(&key).add().await {
        Ok(Ok(count)) => (StatusCode::OK, count.to_string()),
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    }
}
