//! Erlang/OTP, if it is installed. Its workloads are defined in `erlang/`.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::child::{Result, Server, check};
use crate::cost::Meter;
use crate::erlang_nodes::{Code, Distribution, Epmd, NO_SPINNING, erl};
use crate::figure::Figure;
use crate::workload::{Bench, WORKLOADS};

const SOURCES: [&str; 8] = [
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_bulk.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_child.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_monitors.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_registry.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_supervision.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_tables.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_timers.erl"),
];

pub fn measure(bench: Bench, count: u64, distribution: Distribution) -> Result<Figure> {
    let workload = WORKLOADS.iter().find(|workload| workload.bench == bench);
    let name = workload.ok_or("not a workload")?.name;
    let code = Code::compile(&SOURCES)?;
    let run = format!("bench:run({name}, {count}).");
    if bench.is_of_registry() || bench.is_of_tables() {
        let epmd = Epmd::start(&code, distribution)?;
        let start = |name| Server::start(epmd.node(name).args(["-eval", "bench:serve()."]));
        let _servers = [start("server@localhost")?, start("server2@localhost")?];
        let mut client = epmd.node("client@localhost");
        return figure(client.args(["-eval", &run]));
    }
    if !bench.is_remote() {
        let mut erl = erl(&code.folder);
        if bench == Bench::TimersFire {
            // This workload measures CPU time, so schedulers must not busy-wait.
            erl.args(NO_SPINNING);
        }
        return figure(erl.args(["-eval", &run]));
    }
    let epmd = Epmd::start(&code, distribution)?;
    let mut serving = epmd.node("server@localhost");
    let mut server = Server::start(serving.args(["-eval", "bench:serve()."]))?;
    let mut client = epmd.node("client@localhost");
    client.args(["-eval", &run]);
    if bench == Bench::MonitorStorm {
        return Ok(seconds_since_kill(&mut client, &mut server)?.into());
    }
    if bench == Bench::LatencyUnderBulk {
        return figure(&mut client);
    }
    metered(&mut client, &server, count)
}

/// The client reports when it is ready and when it is done, and waits for an answer each time, so that this process can
/// read its costs.
fn metered(client: &mut Command, server: &Server, count: u64) -> Result<Figure> {
    let client = client.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut client = client.spawn()?;
    let mut stdin = client.stdin.take().ok_or("no standard input")?;
    let mut stdout = BufReader::new(client.stdout.take().ok_or("no standard output")?);
    let mut printed = String::new();
    stdout.read_line(&mut printed)?;
    check("the first line", printed.trim(), "ready")?;
    let meter = Meter::start_of(client.id(), server.id())?;
    stdin.write_all(b"go\n")?;
    printed.clear();
    stdout.read_line(&mut printed)?;
    let figure = meter.stop(Figure::parse(&printed)?, count)?;
    drop(stdin);
    let status = client.wait()?;
    if !status.success() {
        return Err(format!("erl ended with {status}").into());
    }
    Ok(figure)
}

/// Kills the server once the client reports that all monitors are installed. The client then prints the wall-clock time
/// at which the last monitor fired. The client does not kill the server itself, because it would first have to start a
/// program.
fn seconds_since_kill(client: &mut Command, server: &mut Server) -> Result<f64> {
    let client = client.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut client = client.spawn()?;
    let mut stdout = BufReader::new(client.stdout.take().ok_or("no standard output")?);
    let mut printed = String::new();
    stdout.read_line(&mut printed)?;
    let killed = SystemTime::now().duration_since(UNIX_EPOCH)?;
    server.kill()?;
    stdout.read_to_string(&mut printed)?;
    let status = client.wait()?;
    if !status.success() {
        return Err(format!("erl ended with {status}").into());
    }
    let ended = printed
        .strip_prefix("watching\n")
        .ok_or("the client did not watch")?;
    Ok(ended.trim().parse::<f64>()? / 1e6 - killed.as_secs_f64())
}

fn figure(erl: &mut Command) -> Result<Figure> {
    let output = erl.stdin(Stdio::null()).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("erl ended with {}", output.status).into());
    }
    Figure::parse(&String::from_utf8(output.stdout)?)
}
