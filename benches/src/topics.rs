//! The command `topics`: fan-out beside NATS, and the other figures of topics and presence.

mod fanout;
mod nats;
mod sizes;
mod speeds;

use std::process::Command;

use starlings::prelude::*;

use crate::child::{self, Result};
use crate::jobs::median;
use crate::servers::{has_program, output_of};

const WORKLOADS: [&str; 6] = [
    "fanout",
    "wake",
    "throughput",
    "stalled",
    "memory",
    "presence",
];

const ROUNDS: usize = 5;

const EVENT_BYTES: u32 = 64;

/// Runs one workload or all, each in fresh processes.
pub fn run(only: Option<&str>) -> Result<()> {
    if only.is_some_and(|name| !WORKLOADS.contains(&name)) {
        return Err(format!("no such workload; there are: {}", WORKLOADS.join(", ")).into());
    }
    for name in WORKLOADS
        .into_iter()
        .filter(|name| only.is_none_or(|only| only == *name))
    {
        match name {
            "fanout" => compare_fanout()?,
            _ => print!("{}", output_of_process(name)?),
        }
    }
    Ok(())
}

/// Runs a process that this command has started.
pub fn run_process(role: &[&str]) -> Result<()> {
    match *role {
        ["starlings"] => child::run(fanout::publish()).map(|rate| println!("{rate}")),
        ["starlings", number] => child::run(fanout::subscribe(number.parse()?)),
        ["nats"] => nats::publish().map(|rate| println!("{rate}")),
        ["nats", number, address] => nats::subscribe(number.parse()?, address),
        ["wake"] => child::run(speeds::wake()),
        ["throughput"] => child::run(speeds::throughput()),
        ["throughput", address] => child::run(speeds::publish_to(address.to_owned())),
        ["stalled"] => child::run(speeds::stalled()),
        ["memory"] => child::run(sizes::memory()),
        ["presence"] => child::run(sizes::presence()),
        _ => Err(format!("there is no role {role:?}").into()),
    }
}

fn output_of_process(role: &str) -> Result<String> {
    output_of(Command::new(std::env::current_exe()?).args(["topics-process", role]))
}

fn compare_fanout() -> Result<()> {
    let mut subjects = vec![("starlings", Vec::new())];
    match has_program("nats-server") {
        true => subjects.push(("nats", Vec::new())),
        false => eprintln!("NATS is not installed, and is left out"),
    }
    for _ in 0..ROUNDS {
        for (name, rates) in &mut subjects {
            rates.push(output_of_process(name)?.trim().parse()?);
        }
    }
    for (name, rates) in subjects {
        eprintln!("{name}: {rates:.0?}");
        let rate = median(rates).unwrap_or_default();
        println!("fanout, {name}: {rate:.0} deliveries a second");
    }
    Ok(())
}

async fn start(name: &str) -> Result<Node> {
    let builder = Node::builder(name).cookie("benches").listen("127.0.0.1:0");
    Ok(builder.port_mapper(None).start().await?)
}
