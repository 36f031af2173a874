//! A game lobby. `lobby [PORT]` starts three nodes on this machine, and `lobby node` runs one.

mod connection;
mod game;
mod launcher;
mod local;
mod protocol;
mod web;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use starlings::prelude::*;
use starlings_runner::{Runner, Stop};
use tokio::net::TcpListener;

use crate::game::{MATCHES, Match, Progress, RESULTS};
use crate::web::SESSIONS;

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let argument = std::env::args().nth(1).unwrap_or_else(|| "3000".to_owned());
    if argument == "node" {
        return Ok(lobby().run(serve).await);
    }

    launcher::run(argument.parse().context("usage: lobby [PORT], or lobby node")?).await?;
    Ok(ExitCode::SUCCESS)
}

fn lobby() -> Runner {
    let matches = Keyed::<Match>::residents().checkpoints::<Progress>().into_child(MATCHES);
    Runner::new("lobby")
        .without_store()
        .configure(|node| node.cache(SESSIONS).cache(RESULTS))
        .tree(Supervisor::one_for_one().child(matches))
}

async fn serve(node: Node, stop: Stop) -> Result<()> {
    let address = std::env::var("HTTP").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
    let listener = TcpListener::bind(&address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    println!("{}, process {}, serves http://{address}", node.name(), std::process::id());
    Ok(axum::serve(listener, web::routes(node)).with_graceful_shutdown(stop).await?)
}
