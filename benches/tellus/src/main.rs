//! The two-node workloads for tellus: `measure BENCH SUBJECT COUNT`, and `serve SUBJECT` for the other process.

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

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use child::{
    CALLERS, LARGE_BYTES, PAGE_BYTES, SMALL_BYTES, by_all, check, payload, rate, serve_at, weight,
};
use cost::Meter;
use figure::Figure;
use own_program::Task;
use rustls::crypto::{CryptoProvider, ring};
use serde::{Deserialize, Serialize};
use tellus::cluster::transport::QuicTransport;
use tellus::cluster::{self, EndpointConfig, Key, Manifest, receptionist};
use tellus::{Actor, ActorContext, ActorRef, ActorSystem, Control, Incoming, ReplyTo, Untimed};
use tokio::time::{sleep, timeout};

/// The name under which the server's actor is registered.
const SINK: &str = "sink";

/// The largest frame. A payload of 1 MiB does not fit in the default of 1 MiB.
const FRAME_BYTES_MAX: NonZeroUsize = NonZeroUsize::new(2 << 20).unwrap();

/// The most casts in one batch. Two batches fit in the default outbound queue of 8,192 messages.
const BATCH_LEN_MAX: u64 = 4_000;

/// The most payload in one batch. Larger batches are no faster, and need more memory.
const BATCH_BYTES_MAX: u64 = 1 << 20;

/// How long the nodes may take to meet, and how long a call may take.
const DEADLINE: Duration = Duration::from_secs(30);

fn main() -> ExitCode {
    own_program::main(|_| serve(), measure)
}

#[derive(Serialize, Deserialize)]
enum SinkMessage {
    Put(#[serde(with = "serde_bytes")] Vec<u8>),
    Get(ReplyTo<u64>),
}

impl Manifest for SinkMessage {
    const MANIFEST: &'static str = "sink";
}

/// Sums the weights of the payloads that it receives.
struct Sink;

impl Actor for Sink {
    type Message = SinkMessage;
    type Timers = Untimed;
    type State = u64;
    type Error = Infallible;

    fn init(&self, _: &ActorContext<SinkMessage>) -> Result<u64, Infallible> {
        Ok(0)
    }

    fn receive(
        &self,
        _: &ActorContext<SinkMessage>,
        incoming: Incoming<SinkMessage>,
        mut sum: u64,
    ) -> Result<Control<u64>, Infallible> {
        let Incoming::Message(message) = incoming else {
            unreachable!("the sink watches no actor")
        };
        match message {
            SinkMessage::Put(payload) => sum += weight(&payload),
            SinkMessage::Get(caller) => caller.reply(sum),
        }
        Ok(Control::Continue(sum))
    }
}

/// Starts this process's node, and returns its address.
///
/// The transport for development differs from that for production only in its handshake, which verifies no certificate.
fn start_node() -> child::Result<SocketAddr> {
    #[expect(deprecated, reason = "Starlings uses the same provider")]
    let provider = CryptoProvider {
        cipher_suites: vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256],
        ..ring::default_provider()
    };
    let installed = provider.install_default();
    installed.map_err(|_| "another crypto provider is installed")?;

    let transport = QuicTransport::dev((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = transport.local_addr()?;
    let mut config = EndpointConfig::new(address);
    config.max_frame_size = FRAME_BYTES_MAX;
    cluster::start_endpoint(config, transport)?;
    Ok(address)
}

async fn serve() -> child::Result<()> {
    let address = start_node()?;
    cluster::form()?;
    let system = ActorSystem::new(Sink);
    cluster::register(&Key::new(SINK), system.root())?;
    serve_at(address).await
}

async fn measure(task: Task) -> child::Result<Figure> {
    start_node()?;
    let sink = timeout(DEADLINE, find_sink(task.address.parse()?)).await??;
    let Task { count, server, .. } = task;
    match &*task.bench {
        "remote_cast_64" => cast(&sink, server, SMALL_BYTES, count).await,
        "remote_cast_4k" => {
            let figure = cast(&sink, server, PAGE_BYTES, count).await?;
            Ok(figure.times(PAGE_BYTES))
        }
        "remote_cast_1m" => {
            let figure = cast(&sink, server, LARGE_BYTES, count).await?;
            Ok(figure.times(LARGE_BYTES))
        }
        "remote_call" => call(&sink, server, 1, count).await,
        "remote_call_64" => call(&sink, server, CALLERS, count).await,
        bench => Err(format!("{bench} is not measured for {}", task.subject).into()),
    }
}

/// Joins the server's cluster, and returns the server's actor once it has answered a call.
async fn find_sink(server: SocketAddr) -> child::Result<ActorRef<SinkMessage>> {
    cluster::join(&[server]).await?;
    loop {
        if let Some(sink) = receptionist::lookup_at(&Key::new(SINK), server)?.pop() {
            get(&sink).await?;
            return Ok(sink);
        }
        sleep(Duration::from_millis(10)).await;
    }
}

async fn get(sink: &ActorRef<SinkMessage>) -> child::Result<u64> {
    Ok(sink.ask(DEADLINE, SinkMessage::Get).await?)
}

/// tellus has no backpressure, and drops what its outbound queue cannot hold. The sender therefore confirms each batch
/// with a call, and sends the next batch before it waits for the reply, so that the connection is never idle.
async fn cast(
    sink: &ActorRef<SinkMessage>,
    server: u32,
    bytes: u32,
    count: u64,
) -> child::Result<Figure> {
    let payload = payload(bytes);
    let batch_len = BATCH_LEN_MAX.min(BATCH_BYTES_MAX / u64::from(bytes));
    let meter = Meter::start(server)?;
    let start = Instant::now();

    let mut unsent = count;
    while unsent > 0 {
        let len = batch_len.min(unsent);
        let send_batch = async {
            for _ in 0..len {
                sink.tell(SinkMessage::Put(payload.clone()));
            }
        };
        let (confirmed, ()) = tokio::join!(biased; get(sink), send_batch);
        confirmed?;
        unsent -= len;
    }

    let sum = get(sink).await?;
    let rate = rate(count, start);
    let figure = meter.stop(rate.into(), count)?;
    check("the sum", sum, count * weight(&payload))?;
    Ok(figure)
}

async fn call(
    sink: &ActorRef<SinkMessage>,
    server: u32,
    callers: u64,
    count: u64,
) -> child::Result<Figure> {
    let payload = payload(SMALL_BYTES);
    sink.tell(SinkMessage::Put(payload.clone()));
    let meter = Meter::start(server)?;
    let start = Instant::now();
    let sum = by_all(callers, count, |each| total(sink.clone(), each)).await?;
    let rate = rate(count, start);
    let figure = meter.stop(rate.into(), count)?;
    check("the sum", sum, count * weight(&payload))?;
    Ok(figure)
}

/// The sum of the answers to `count` calls.
async fn total(sink: ActorRef<SinkMessage>, count: u64) -> child::Result<u64> {
    let mut sum = 0;
    for _ in 0..count {
        sum += get(&sink).await?;
    }
    Ok(sum)
}
