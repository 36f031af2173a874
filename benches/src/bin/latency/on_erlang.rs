//! Runs `erlang/bench_latency.erl`, and reads the times that it prints.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;
use std::time::Duration;

use crate::child::{Result, Server};
use crate::erlang_nodes::{Code, Distribution, Epmd, NO_SPINNING};
use crate::samples::{OPERATIONS, Pace, REPEATS, SETTLING_TIME, Samples};

const SOURCES: [&str; 2] = [
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_latency.erl"),
];

/// Starts three nodes, and asks the client for one series of times after another.
pub fn measure() -> Result<Samples> {
    let code = Code::compile(&SOURCES)?;
    let epmd = Epmd::start(&code, Distribution::Tcp)?;
    let node = |name, expression: &str| {
        let mut node = epmd.node(name);
        node.args(NO_SPINNING).args(["-eval", expression]);
        node
    };
    let _servers = [
        Server::start(&mut node("server@localhost", "bench:serve()."))?,
        Server::start(&mut node("server2@localhost", "bench:serve()."))?,
    ];

    let run = format!("bench_latency:run({}).", SETTLING_TIME.as_millis());
    let mut client = node("client@localhost", &run)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut requests = client.stdin.take().ok_or("no standard input")?;
    let mut answers = BufReader::new(client.stdout.take().ok_or("no standard output")?).lines();

    let mut samples = Samples::default();
    let series = OPERATIONS
        .into_iter()
        .flat_map(|operation| Pace::ALL.map(|pace| (operation, pace)));
    for (operation, pace) in series {
        let pause_ms = pace.pause().as_millis();
        writeln!(requests, "{{{operation}, {pause_ms}, {REPEATS}}}.")?;
        let answer = answers.next().ok_or("erl has exited")??;
        for nanos in answer.split_whitespace() {
            let nanos = nanos.parse().map_err(|_| format!("erl printed {answer}"))?;
            samples.add(operation, pace, Duration::from_nanos(nanos));
        }
    }

    drop(requests);
    let status = client.wait()?;
    if !status.success() {
        return Err(format!("erl ended with {status}").into());
    }
    Ok(samples)
}
