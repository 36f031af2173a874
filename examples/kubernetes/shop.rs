//! The program that the pods in `shop.yaml` run. An actor on any pod can serve a request, and a rolling update loses
//! none.
//!
//! It needs the crate `starlings-runner`, with the feature `store`, or `postgres` for `postgres.yaml`.
//! The manifests hold its settings.

use std::process::ExitCode;

use axum::{Router, extract::State, http::StatusCode, routing::get};
use starlings::Pick;
use starlings::prelude::*;
use starlings_runner::Runner;
use tokio::net::TcpListener;

struct Clerk;

#[actor(name = "shop.clerk")]
impl Clerk {
    fn init() -> Self {
        Self
    }

    #[call]
    fn serve(&self, cx: &mut Cx<Self>) -> String {
        format!("served by {}", cx.node().name())
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let clerk = spec::<Clerk>(()).group("clerks");
    let runner = Runner::new("shop").tree(Supervisor::one_for_one().child(clerk));
    let service = runner.run(async |node, stop| {
        let address = std::env::var("HTTP").unwrap_or_else(|_| "0.0.0.0:8080".to_owned());
        let routes = Router::new().route("/", get(answer)).with_state(node);
        axum::serve(TcpListener::bind(address).await?, routes).with_graceful_shutdown(stop).await
    });
    service.await
}

async fn answer(State(node): State<Node>) -> (StatusCode, String) {
    let clerks = node.groups().get::<Clerk>("clerks", Pick::RoundRobin);
    match clerks.serve().await {
        Ok(text) => (StatusCode::OK, format!("{text}\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}
