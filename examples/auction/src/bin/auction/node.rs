//! One node of the cluster, from its configuration to its graceful shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use auction::{house::House, web};
use axum::serve::ListenerExt as _;
use starlings::{nodes::NodeBuilder, prelude::*};
use starlings_jobs::JobsIn as _;
use starlings_observer::Observer;
use starlings_postgres::Postgres;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::options::{NODES, Options};
use crate::{cookie, launcher};

/// How long a node still accepts requests after its readiness probe has begun to fail. Raise it for your load balancer.
const WITHDRAW_TIME: Duration = Duration::from_millis(200);
/// The time for requests in progress. It also ends the wait for a client that never reads.
const REQUESTS_TIME: Duration = Duration::from_secs(3);
const DRAIN_TIME: Duration = Duration::from_secs(5);
const SHUTDOWN_TIME: Duration = Duration::from_secs(15);
/// The kernel would otherwise buffer megabytes for each client that does not read.
const SEND_BUFFER_BYTES: usize = 32 << 10;

pub async fn run(options: &Options, index: usize, stop: impl Future<Output = ()>) -> Result<()> {
    let node = builder(options, index).await?.start().await?;
    let outcome = serve_until(&node, options, index, stop).await;
    // The node takes no more HTTP requests, so hand this node's actors to the other nodes.
    node.shutdown_within(SHUTDOWN_TIME).await;
    outcome
}

async fn serve_until(
    node: &Node,
    options: &Options,
    index: usize,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let has_house = {
        let node = node.clone();
        move || node.whereis("house").is_some()
    };
    let observer = Observer::new(format!("127.0.0.1:{}", options.port + 3 + index as u16));
    let observer = observer.ready("house", has_house).start(node).await?;
    let (stopper, stopping) = watch::channel(());
    let stop_requests = async {
        tokio::select! {
            () = stop => {}
            () = launcher::stopped(), if options.is_child => {}
        }
        observer.withdraw(WITHDRAW_TIME).await;
        drop(stopper);
        tokio::time::sleep(REQUESTS_TIME).await;
    };
    tokio::select! {
        outcome = serve(node, options, index, observer.url(), stopping) => outcome,
        () = stop_requests => Ok(()),
    }
}

async fn builder(options: &Options, index: usize) -> Result<NodeBuilder> {
    let names = NODES.map(|name| format!("{name}@localhost"));
    let address = |index| format!("127.0.0.1:{}", options.port + 6 + index as u16);
    let file = options.data.join(format!("{}.tables", NODES[index]));
    let cookie = cookie::read_or_create(&options.data);
    let mut builder = Node::builder(&names[index])
        .cookie(cookie.with_context(|| format!("cannot use {}", options.data.display()))?)
        .listen(address(index))
        .port_mapper(None)
        .tables(TablesConfig::voters(names.clone()).stored_in(file))
        .named_values()
        .drain_within(DRAIN_TIME);
    for peer in (0..names.len()).filter(|peer| *peer != index) {
        builder = builder.keep_connected(&names[peer], address(peer));
    }
    if let Some(url) = &options.postgres {
        let postgres = Postgres::new(url)?;
        postgres.migrate().await?;
        builder = builder.store(postgres.clone()).jobs_in(postgres);
    }
    Ok(builder)
}

async fn serve(
    node: &Node,
    options: &Options,
    index: usize,
    observer_url: String,
    mut stopping: watch::Receiver<()>,
) -> Result<()> {
    let gave_up = node.monitor(&House::start_actors(node).await?);
    let routes = web::routes(House::new(node).await?, stopping.clone());

    let address = SocketAddr::new(options.host, options.port + index as u16);
    let listener = TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    let listener = listener.tap_io(|stream| {
        let _ = stream.set_nodelay(true);
        let _ = socket2::SockRef::from(&*stream).set_send_buffer_size(SEND_BUFFER_BYTES);
    });
    let (name, pid) = (NODES[index], std::process::id());
    println!("node {name}, process {pid}: http://{address}  observer: {observer_url}");
    let server = axum::serve(listener, routes.into_make_service_with_connect_info::<SocketAddr>());
    tokio::select! {
        served = server.with_graceful_shutdown(async move { drop(stopping.changed().await) }) => Ok(served?),
        down = gave_up => Err(anyhow!("the supervisor has given up: {}", down.reason)),
    }
}
