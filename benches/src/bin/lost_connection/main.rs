//! Measures what a reset connection and a killed peer cost, with sessions that resume and with sessions that do not.
//!
//! The program fails if a reset has any effect on a session that resumes, other than a delay.

#[path = "../../child.rs"]
#[expect(dead_code, reason = "the other helpers are for throughput")]
mod child;
mod proxy;

use std::ops::Range;
use std::time::{Duration, Instant};

use starlings::nodes::{NodeBuilder, Recovery};
use starlings::prelude::*;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use child::{Result, Server};
use proxy::Proxy;

const SERVER: &str = "server@localhost";
const RESETS: usize = 50;
const KILLS: usize = 20;

/// The casts of one round. The reset comes after the first half.
const CASTS: u64 = 1_000;

/// Lets a node finish what it does after it has connected, and lets a monitor fire.
const SETTLING_TIME: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Counter {
    total: u64,
    next_number: u64,
}

#[actor(name = "bench.counter")]
impl Counter {
    fn init() -> Self {
        Self::default()
    }

    #[cast]
    fn add(&mut self, number: u64) {
        assert!(number >= self.next_number, "a cast is repeated or late");
        self.next_number = number + 1;
        self.total += 1;
    }

    #[call]
    fn total(&self) -> u64 {
        self.total
    }
}

#[derive(Default)]
struct Costs {
    lost_casts: u64,
    failed_calls: u64,
    fired_monitors: u64,
    /// The times from a reset until the reply to the next call.
    replies: Vec<Duration>,
    /// The times from a kill until a monitor fires.
    detections: Vec<Duration>,
}

/// A new node in this process, and a counter on the server.
struct Client {
    node: Node,
    server: NodeId,
    address: String,
    counter: Pid<Counter>,
}

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [] => child::run(compare()),
        [command, advertised @ ..] if command == "serve" => {
            child::run(serve(advertised.first().cloned()))
        }
        _ => Err("usage: lost_connection".into()),
    }
}

async fn compare() -> Result<()> {
    println!(
        "| Recovery | Casts lost | Calls failed | Monitors fired | Reply after a reset | Kill noticed after |"
    );
    println!("|---|---|---|---|---|---|");
    for recovery in [Recovery::Resume, Recovery::Off] {
        let mut costs = Costs::default();
        for _ in 0..RESETS {
            reset_connection(recovery, &mut costs).await?;
        }
        for _ in 0..KILLS {
            costs.detections.push(kill_server(recovery).await?);
        }

        println!(
            "| `{recovery:?}` | {} | {} | {} | {} | {} |",
            costs.lost_casts,
            costs.failed_calls,
            costs.fired_monitors,
            median_and_longest(costs.replies),
            median_and_longest(costs.detections),
        );
        if recovery == Recovery::Resume {
            let effects = costs.lost_casts + costs.failed_calls + costs.fired_monitors;
            child::check("the number of losses", effects, 0)?;
        }
    }
    Ok(())
}

/// Resets the connection in the middle of a series of casts, and then makes a call.
async fn reset_connection(recovery: Recovery, costs: &mut Costs) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let front = listener.local_addr()?.to_string();
    let server = Server::start_self(&["serve", &front])?;
    let proxy = Proxy::start(listener, server.address());
    let client = Client::start(recovery, front).await?;
    let monitor = client.node.monitor(&client.counter);
    sleep(SETTLING_TIME).await;

    client.cast(0..CASTS / 2);
    let start = Instant::now();
    proxy.reset().await;
    client.cast(CASTS / 2..CASTS);
    match client.counter.total().await {
        Ok(_) => costs.replies.push(start.elapsed()),
        Err(_) => costs.failed_calls += 1,
    }

    if timeout(SETTLING_TIME, monitor).await.is_ok() {
        costs.fired_monitors += 1;
        sleep(SETTLING_TIME).await;
        let reconnect = client.node.connect_to(&client.server);
        reconnect.at(client.address.clone()).await?;
    }
    costs.lost_casts += CASTS - client.counter.total().await?;
    client.node.shutdown().await;
    Ok(())
}

/// Returns the time from a kill of the server until a monitor fires. There is no proxy, which would hide the kill.
async fn kill_server(recovery: Recovery) -> Result<Duration> {
    let mut server = Server::start_self(&["serve"])?;
    let client = Client::start(recovery, server.address()).await?;
    let monitor = client.node.monitor(&client.counter);
    sleep(SETTLING_TIME).await;

    let start = Instant::now();
    server.kill()?;
    monitor.await;
    let time = start.elapsed();

    client.node.shutdown().await;
    Ok(time)
}

impl Client {
    async fn start(recovery: Recovery, address: String) -> Result<Self> {
        let node = builder("client@localhost")
            .recovery(recovery)
            .start()
            .await?;
        let server: NodeId = SERVER.parse()?;
        node.connect_to(&server).at(address.clone()).await?;

        let counter = node.on(&server).spawn::<Counter>(()).await?;
        Ok(Self {
            node,
            server,
            address,
            counter,
        })
    }

    fn cast(&self, numbers: Range<u64>) {
        for number in numbers {
            // A refused cast counts as lost.
            let _ = self.counter.add(number);
        }
    }
}

async fn serve(advertised: Option<String>) -> Result<()> {
    let mut builder = builder(SERVER).listen("127.0.0.1:0").spawnable::<Counter>();
    if let Some(address) = advertised {
        builder = builder.advertise(&address);
    }
    let node = builder.start().await?;
    child::serve_at(node.address().ok_or("the node does not listen")?).await
}

fn builder(name: &str) -> NodeBuilder {
    Node::builder(name)
        .cookie("the cookie of a benchmark")
        .port_mapper(None)
}

fn median_and_longest(mut times: Vec<Duration>) -> String {
    times.sort();
    let Some(longest) = times.last() else {
        return String::new();
    };

    let millis = |time: &Duration| time.as_secs_f64() * 1e3;
    let median = &times[times.len() / 2];
    format!("{:.1} / {:.1} ms", millis(median), millis(longest))
}
