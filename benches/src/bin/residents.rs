//! Starts 5,000 and then 50,000 residents on three host processes, kills one host, and waits until all run again.
//!
//! This process only sends the requests. The program fails if a start among 50,000 costs more than twice as much as one
//! among 5,000, or if a resident does not run again.

use std::error::Error;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use starlings::inspection::Query;
use starlings::keyed::RebalanceStatus;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

type Fallible<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const KIND: &str = "matches";
const CALLERS: usize = 64;
const DEADLINE: Duration = Duration::from_secs(120);

struct Match(usize);

#[actor(name = "bench.match")]
impl Match {
    fn init(number: usize) -> Self {
        Self(number)
    }

    #[call]
    fn number(&self) -> usize {
        self.0
    }
}

/// A host's process, which is killed when this is dropped.
struct Host {
    process: Child,
    /// The node's name and address, separated by `=`.
    contact: String,
}

impl Host {
    fn start(name: &str, earlier: &[Self]) -> Fallible<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["host", name])
            .args(earlier.iter().map(|host| &host.contact));
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;

        let mut address = String::new();
        BufReader::new(process.stdout.take().ok_or("no output")?).read_line(&mut address)?;
        Ok(Self {
            process,
            contact: format!("{name}={}", address.trim()),
        })
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn builder(name: &str) -> NodeBuilder {
    Node::builder(name)
        .listen("127.0.0.1:0")
        .cookie("the cookie of a benchmark")
        .port_mapper(None)
}

async fn connect(node: &Node, contact: &str) -> Fallible {
    let (name, address) = contact
        .split_once('=')
        .ok_or("a contact must be NAME=ADDRESS")?;
    node.connect_to(&name.parse::<NodeId>()?)
        .at(address.to_owned())
        .await?;
    Ok(())
}

async fn serve(name: &str, contacts: &[String]) -> Fallible {
    let node = builder(name).start().await?;
    for contact in contacts {
        connect(&node, contact).await?;
    }
    node.ready().await;
    let matches = Keyed::<Match>::residents().into_child(KIND);
    Supervisor::one_for_one()
        .child(matches)
        .start(&node)
        .await?;
    println!("{}", node.address().ok_or("the node does not listen")?);

    // The input closes when the parent exits.
    tokio::task::spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await??;
    Ok(())
}

/// Waits until the hosts that answer run this many residents. It sends no message to a resident, which could start it.
async fn until_running(node: &Node, total: usize) -> Fallible {
    let began = Instant::now();
    loop {
        let stats = node.kind_stats(KIND).await;
        let actors: u64 = stats
            .iter()
            .flat_map(|(_, stats)| stats)
            .map(|stats| stats.actors)
            .sum();
        let mut running = 0;
        // The report is too costly to poll, so it waits until all instances exist.
        if actors == total as u64 {
            for (host, _) in &stats {
                let query = Query::new("residents").filter("running").limit(1);
                running += node
                    .report(host, query)
                    .await
                    .map_or(0, |report| report.total);
            }
        }

        if running == total as u64 {
            return Ok(());
        }
        if began.elapsed() > DEADLINE {
            return Err(format!("{actors} of {total} residents exist, and {running} run").into());
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the time per start.
async fn measure(total: usize) -> Fallible<Duration> {
    let mut hosts = Vec::new();
    let node = builder("client@localhost").start().await?;
    for name in ["a@localhost", "b@localhost", "c@localhost"] {
        let host = Host::start(name, &hosts)?;
        connect(&node, &host.contact).await?;
        hosts.push(host);
    }
    until(DEADLINE, async || {
        node.spread(KIND).await;
        let mut kinds = node.kinds().into_iter();
        kinds.any(|kind| kind.nodes.len() == 3 && *kind.rebalance_status() == RebalanceStatus::Even)
    })
    .await?;

    let matches = node.keyed::<Match>(KIND);
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for first in 0..CALLERS {
        let matches = matches.clone();
        callers.spawn(async move {
            for number in (first..total).step_by(CALLERS) {
                matches.start(&format!("m{number}"), number).await?;
            }
            Fallible::Ok(())
        });
    }
    callers.join_all().await.into_iter().collect::<Fallible>()?;
    let per_start = began.elapsed() / u32::try_from(total)?;
    until_running(&node, total).await?;

    let began = Instant::now();
    drop(hosts.remove(0));
    until_running(&node, total).await?;
    let recovery = began.elapsed();

    let began = Instant::now();
    assert_eq!(matches.list().await?.len(), total);
    let listing = began.elapsed();
    for number in (0..total).step_by(97) {
        assert_eq!(matches.get(format!("m{number}")).number().await?, number);
    }

    println!(
        "{total} residents: {per_start:.1?} per start, all run {recovery:.2?} after a kill, `list` takes {listing:.1?}"
    );
    node.shutdown().await;
    Ok(per_start)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Fallible {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [role, name, contacts @ ..] = &args[..]
        && role == "host"
    {
        return serve(name, contacts).await;
    }

    let few = measure(5_000).await?;
    let many = measure(50_000).await?;
    let ratio = many.as_secs_f64() / few.as_secs_f64();
    println!("a start among 50,000 costs {ratio:.2} times as much as one among 5,000");
    if ratio > 2.0 {
        return Err("the ratio must be at most 2".into());
    }
    Ok(())
}
