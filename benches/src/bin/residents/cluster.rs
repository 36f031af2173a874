//! Three host processes, and a node in this process that calls them.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::inspection::Cell;
use starlings::keyed::RebalanceStatus;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};

use crate::Fallible;
use crate::actors::{DurableCounter, Match, ResidentCounter, Tally};

pub const KIND: &str = "matches";
pub const DEADLINE: Duration = Duration::from_secs(120);
const HOSTS: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];

/// What the hosts run. For durable actors, they are also the voters.
#[derive(Serialize, Deserialize)]
pub enum Subject {
    Matches,
    Checkpoints,
    DurableInMemory,
    DurableOnFiles(PathBuf),
}

pub struct Cluster {
    pub client: Node,
    hosts: Vec<Host>,
}

impl Cluster {
    /// Returns once the shards are spread evenly.
    pub async fn start(subject: &Subject) -> Fallible<Self> {
        let mut hosts = Vec::new();
        let client = builder("client@localhost").start().await?;
        for name in HOSTS {
            let host = Host::start(name, subject, &hosts)?;
            connect(&client, &host.contact).await?;
            hosts.push(host);
        }

        until(DEADLINE, async || {
            client.spread(KIND).await;
            let mut kinds = client.kinds().into_iter();
            kinds.any(|kind| {
                kind.nodes.len() == 3 && *kind.rebalance_status() == RebalanceStatus::Even
            })
        })
        .await?;
        Ok(Self { client, hosts })
    }

    pub fn kill_one_host(&mut self) {
        self.hosts.remove(0);
    }

    /// Returns the processor time that the three hosts have used so far.
    pub async fn processor_time(&self) -> Fallible<Duration> {
        let mut total = Duration::ZERO;
        for name in HOSTS {
            let report = self.client.report(&name.parse()?, "node").await?;
            let Some(Cell::Time(time)) = report.cell(0, "cpu") else {
                return Err(format!("{name} does not report its processor time").into());
            };
            total += *time;
        }
        Ok(total)
    }
}

/// A host's process, which is killed when this is dropped.
struct Host {
    process: Child,
    /// The node's name and address, separated by `=`.
    contact: String,
}

impl Host {
    fn start(name: &str, subject: &Subject, earlier: &[Self]) -> Fallible<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["host", name, &serde_json::to_string(subject)?])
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

/// Runs in a host's process.
pub async fn serve(name: &str, subject: Subject, contacts: &[String]) -> Fallible {
    let voters = TablesConfig::voters(HOSTS);
    let builder = match &subject {
        Subject::Matches | Subject::Checkpoints => builder(name),
        Subject::DurableInMemory => builder(name).tables(voters.in_memory()),
        Subject::DurableOnFiles(folder) => {
            builder(name).tables(voters.stored_in(folder.join(name)))
        }
    };
    let node = builder.start().await?;
    for contact in contacts {
        connect(&node, contact).await?;
    }
    node.ready().await;

    let kind = match subject {
        Subject::Matches => Keyed::<Match>::residents().into_child(KIND),
        Subject::Checkpoints => Keyed::<ResidentCounter>::residents()
            .checkpoints::<Tally>()
            .into_child(KIND),
        Subject::DurableInMemory | Subject::DurableOnFiles(_) => {
            Keyed::<DurableCounter>::default().into_child(KIND)
        }
    };
    Supervisor::one_for_one().child(kind).start(&node).await?;
    println!("{}", node.address().ok_or("the node does not listen")?);

    // The input closes when the parent exits.
    tokio::task::spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await??;
    Ok(())
}
