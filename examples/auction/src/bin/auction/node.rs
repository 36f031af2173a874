//! One node of the cluster. The runner reads its settings from the environment, starts it, and shuts it down.

use std::net::SocketAddr;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use auction::{house::House, web};
use axum::serve::ListenerExt as _;
use starlings::Node;
use starlings_runner::Stop;
use tokio::net::TcpListener;

use crate::launcher;

/// The kernel would otherwise buffer megabytes for each client that does not read.
const SEND_BUFFER_BYTES: usize = 32 << 10;

pub async fn run(is_child: bool) -> ExitCode {
    let service = House::runner().run(async |node, stop| {
        tokio::select! {
            outcome = serve(&node, stop) => outcome,
            () = launcher::stopped(), if is_child => Ok(()),
        }
    });
    service.await
}

async fn serve(node: &Node, stop: Stop) -> Result<()> {
    let routes = web::routes(House::new(node).await?);
    let address = std::env::var("HTTP").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
    let listener = TcpListener::bind(&address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    let listener = listener.tap_io(|stream| {
        let _ = stream.set_nodelay(true);
        let _ = socket2::SockRef::from(&*stream).set_send_buffer_size(SEND_BUFFER_BYTES);
    });
    println!("http://{address}");
    let server = axum::serve(listener, routes.into_make_service_with_connect_info::<SocketAddr>());
    Ok(server.with_graceful_shutdown(stop).await?)
}
