//! The two-node workloads for ractor_cluster: `measure BENCH SUBJECT COUNT`, and `serve SUBJECT` for the
//! other process. The subject is `ractor_cluster` or `ractor_cluster_tls`.

#[path = "../../src/child.rs"]
#[allow(dead_code, reason = "the other program uses the rest")]
mod child;
#[path = "../../src/cost.rs"]
mod cost;
#[path = "../../src/figure.rs"]
#[allow(dead_code, reason = "the other program uses the rest")]
mod figure;
#[path = "../../src/own_program.rs"]
mod own_program;
#[path = "../../src/subjects/starlings/hosted/sink.rs"]
mod sink;
mod tls;
#[path = "../../src/under_bulk.rs"]
mod under_bulk;

use std::net::{Ipv4Addr, TcpListener};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use child::{LARGE_BYTES, PAGE_BYTES, SMALL_BYTES, payload, serve_at};
use figure::Figure;
use own_program::Task;
use ractor::{Actor, ActorRef, RpcReplyPort, pg};
use ractor_cluster::{
    IncomingEncryptionMode, NodeServer, NodeServerMessage, RactorClusterMessage, client_connect,
    client_connect_enc,
};
use sink::{Sink, call, call_64, cast, get, put};
use under_bulk::{Actors, BULK_BYTES};

const COOKIE: &str = "benches";

/// The subject whose nodes connect with TLS.
const WITH_TLS: &str = "ractor_cluster_tls";

/// The group that the server's actor joins: the one way to find it from the other node.
const SINKS: &str = "sinks";

/// The group of the one that long messages go to.
const BULK_SINKS: &str = "bulk sinks";

/// The largest frame. Bytes. The default is less than a payload of 100 MB.
const FRAME_BYTES_MAX: u64 = 128 << 20;

/// How long the nodes may take to know each other.
const MEETING_MAX: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    own_program::main(serve, measure)
}

#[derive(RactorClusterMessage)]
pub enum SinkMessage {
    Put(Vec<u8>),
    #[rpc]
    Get(RpcReplyPort<u64>),
}

async fn node(
    name: &str,
    port: u16,
    encryption: IncomingEncryptionMode,
) -> child::Result<ActorRef<NodeServerMessage>> {
    let (name, host) = (name.to_owned(), "localhost".to_owned());
    let server = NodeServer::new(port, COOKIE.to_owned(), name, host, Some(encryption), None);
    let server = server
        .with_listen_addr(Ipv4Addr::LOCALHOST.into())
        .with_max_inbound_frame_size(FRAME_BYTES_MAX);
    let (server, _) = Actor::spawn(None, server, ()).await?;
    Ok(server)
}

/// With TLS, the server prints its certificate after its address.
async fn serve(subject: String) -> child::Result<()> {
    // The port is free again when the listener is dropped, and seldom taken at once.
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    for group in [SINKS, BULK_SINKS] {
        let (sink, _) = Actor::spawn(None, Sink, ()).await?;
        pg::join(group.to_owned(), vec![sink.get_cell()]);
    }

    if subject == WITH_TLS {
        let listener = tls::listener()?;
        let encryption = IncomingEncryptionMode::Tls(listener.acceptor);
        node("server", address.port(), encryption).await?;
        serve_at(format!("{address} {}", listener.certificate)).await
    } else {
        node("server", address.port(), IncomingEncryptionMode::Raw).await?;
        serve_at(address).await
    }
}

async fn measure(task: Task) -> child::Result<Figure> {
    let Task {
        bench,
        subject,
        count,
        address,
        server,
    } = task;
    // No node connects to the client.
    let node = node("client", 0, IncomingEncryptionMode::Raw).await?;
    if subject == WITH_TLS {
        let (address, certificate) = address.split_once(' ').ok_or("no certificate")?;
        let connector = tls::connector(certificate)?;
        client_connect_enc(&node, address, connector, tls::HOST.try_into()?).await?;
    } else {
        client_connect(&node, address).await?;
    }

    let sink = find_sink(SINKS).await?;
    match &*bench {
        "remote_cast_64" => cast(&sink, server, SMALL_BYTES, count).await,
        "remote_cast_4k" => {
            let figure = cast(&sink, server, PAGE_BYTES, count).await?;
            Ok(figure.times(PAGE_BYTES))
        }
        "remote_cast_1m" => {
            let figure = cast(&sink, server, LARGE_BYTES, count).await?;
            Ok(figure.times(LARGE_BYTES))
        }
        "remote_call" => call(&sink, server, count).await,
        "remote_call_64" => call_64(&sink, server, count).await,
        "latency_under_bulk" => latency(sink, server, count).await,
        _ => Err(format!("{bench} is not measured for {subject}").into()),
    }
}

async fn find_sink(group: &str) -> child::Result<ActorRef<SinkMessage>> {
    let start = Instant::now();
    while start.elapsed() < MEETING_MAX {
        if let Some(sink) = pg::get_members(&group.to_owned()).pop() {
            return Ok(sink.into());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Err("the server's actor was not found".into())
}

/// The two actors of `latency_under_bulk`.
struct Sinks {
    called: ActorRef<SinkMessage>,
    bulk: ActorRef<SinkMessage>,
    payload: Vec<u8>,
}

impl Actors for Sinks {
    async fn call(&self) -> child::Result<u64> {
        get(&self.called).await
    }

    /// One at a time: the node would take any number of them into memory.
    async fn send(&self) -> child::Result<()> {
        put(&self.bulk, self.payload.clone())?;
        self.sum_of_bulk().await.map(drop)
    }

    async fn sum_of_bulk(&self) -> child::Result<u64> {
        get(&self.bulk).await
    }
}

async fn latency(called: ActorRef<SinkMessage>, server: u32, count: u64) -> child::Result<Figure> {
    put(&called, payload(SMALL_BYTES))?;
    let bulk = find_sink(BULK_SINKS).await?;
    let payload = payload(BULK_BYTES);
    let sinks = Sinks {
        called,
        bulk,
        payload,
    };
    under_bulk::latency(sinks, server, count).await
}
