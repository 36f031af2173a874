//! The command `feature-costs`: operations on a small and a large input, each beside a baseline that does without the
//! feature.

mod caches;
mod children;
mod failover;
mod lifecycle;
mod messages;
mod names;
mod order;
mod timing;
mod values;

use std::process::Command;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;

use super::registry::Worker;
use super::remote::{self, SERVER};
use crate::child::{self, Result, Server};
use crate::jobs::median;
use crate::servers::output_of;

const ROUNDS: usize = 5;

const CLIENT: &str = "client@localhost";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Variant {
    Feature,
    Baseline,
}

struct Operation {
    name: &'static str,
    sizes: [u64; 2],
    measure: fn(Variant, u64) -> Result<Duration>,
}

/// Lists an async function as an operation of the same name.
macro_rules! operation {
    ($module:ident::$name:ident, $sizes:expr) => {
        Operation {
            name: stringify!($name),
            sizes: $sizes,
            measure: |variant, size| child::run($module::$name(variant, size)),
        }
    };
}

const OPERATIONS: &[Operation] = &[
    operation!(messages::call_by_name, [1, 1000]),
    operation!(values::cache_put_named, [1, 1000]),
    operation!(values::cache_get_named, [1, 1000]),
    operation!(values::table_put_named, [1, 1000]),
    operation!(values::table_get_named, [1, 1000]),
    operation!(caches::map_put_versioned, [10, 100_000]),
    operation!(caches::open_cache, [100, 100_000]),
    operation!(lifecycle::start_until_joined, [0, 100_000]),
    operation!(lifecycle::shutdown_with_drain, [10, 100_000]),
    operation!(children::child_on, [1, 10_000]),
    operation!(children::evacuate_children, [10, 10_000]),
    operation!(messages::join_then_cast, [1, 10_000]),
    operation!(names::monitor_name, [1, 10_000]),
    operation!(names::newest_wins, [1, 1000]),
    // The callers share the keys evenly, so these are multiples of `CALLERS`.
    operation!(failover::keyed_failover, [64, 12_800]),
];

/// Lets a node take part in `feature-costs`.
pub fn register(builder: NodeBuilder) -> NodeBuilder {
    builder
        .spawnable::<Worker>()
        .spawnable::<messages::Till>()
        .function(children::evacuate)
        .function(names::log_in_all)
}

/// Measures one operation or all, and prints their table.
pub fn run(only: Option<&str>) -> Result<()> {
    let operations = match only {
        Some(name) => std::slice::from_ref(find(name)?),
        None => OPERATIONS,
    };

    println!("| Operation | Sizes | Small | Its baseline | Large | Its baseline |");
    println!("|---|---|---|---|---|---|");
    for operation in operations {
        let [small, large] = operation.sizes;
        println!(
            "| `{}` | {small} and {large} | {} | {} |",
            operation.name,
            compare(operation, small)?,
            compare(operation, large)?
        );
    }
    Ok(())
}

/// Takes one measurement in this process, and prints its seconds.
pub fn run_process(name: &str, variant: &str, size: &str) -> Result<()> {
    let variant = match variant {
        "feature" => Variant::Feature,
        "baseline" => Variant::Baseline,
        _ => return Err("the variant must be `feature` or `baseline`".into()),
    };
    let time = (find(name)?.measure)(variant, size.parse()?)?;
    println!("{}", time.as_secs_f64());
    Ok(())
}

fn find(name: &str) -> Result<&'static Operation> {
    let found = OPERATIONS.iter().find(|operation| operation.name == name);
    found.ok_or_else(|| {
        let names: Vec<_> = OPERATIONS.iter().map(|operation| operation.name).collect();
        format!("no such operation; there are: {}", names.join(", ")).into()
    })
}

/// Returns two cells: the median times of the feature and of its baseline.
fn compare(operation: &Operation, size: u64) -> Result<String> {
    let mut variants = [("feature", Vec::new()), ("baseline", Vec::new())];
    for _ in 0..ROUNDS {
        for (variant, times) in &mut variants {
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["feature-costs", operation.name, variant, &size.to_string()]);
            times.push(output_of(&mut command)?.trim().parse()?);
        }
    }

    let cells = variants.map(|(_, times)| with_unit(median(times).unwrap_or_default()));
    Ok(cells.join(" | "))
}

/// Formats a time with three significant digits.
fn with_unit(seconds: f64) -> String {
    let (value, unit) = match seconds {
        1.0.. => (seconds, "s"),
        1e-3.. => (seconds * 1e3, "ms"),
        1e-6.. => (seconds * 1e6, "µs"),
        _ => (seconds * 1e9, "ns"),
    };
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    format!("{value:.decimals$} {unit}")
}

/// A node in another process, which is killed when this value is dropped.
struct Peer {
    name: NodeId,
    server: Server,
}

impl Peer {
    fn start(name: &str) -> Result<Self> {
        Ok(Self {
            name: name.parse()?,
            server: Server::start_self(&["serve", "starlings", name])?,
        })
    }

    /// Starts a peer, and connects the node to it.
    async fn of(node: &Node, name: &str) -> Result<Self> {
        let peer = Self::start(name)?;
        node.connect_to(name).at(peer.server.address()).await?;
        node.ready().await;
        Ok(peer)
    }
}

/// Starts a node in this process, with one peer.
async fn pair() -> Result<(Node, Peer)> {
    let node = remote::node(CLIENT).await?;
    let peer = Peer::of(&node, SERVER).await?;
    Ok((node, peer))
}

async fn workers(node: &Node, count: u64) -> Result<Vec<Pid<Worker>>> {
    let mut workers = Vec::new();
    for _ in 0..count {
        workers.push(node.spawn::<Worker>(()).await?);
    }
    Ok(workers)
}
