//! Runs `erlang/bench_failover.erl`, and kills the owner's process when the client is ready.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::child::{Result, Server, check};
use crate::erlang_nodes::{Code, Distribution, Epmd, NO_SPINNING};
use crate::{CLIENT, Failover, OWNER, Role, SETTLING_TIME, STANDBY};

pub const SOURCES: [&str; 2] = [
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench.erl"),
    concat!(env!("CARGO_MANIFEST_DIR"), "/erlang/bench_failover.erl"),
];

/// The client reads the wall clock when it has its answer, so the time does not include its report to this process.
pub fn fail_over(code: &Code, distribution: Distribution, role: Role) -> Result<Failover> {
    let epmd = Epmd::start(code, distribution)?;
    let node = |name, expression: &str| {
        let mut node = epmd.node(name);
        node.args(NO_SPINNING).args(["-eval", expression]);
        node
    };
    let mut owner = Server::start(&mut node(OWNER, "bench:serve()."))?;
    let _standby = Server::start(&mut node(STANDBY, "bench:serve()."))?;

    let run = format!(
        "bench_failover:run({}, {}).",
        role.name(),
        SETTLING_TIME.as_millis()
    );
    let mut client = node(CLIENT, &run)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut input = client.stdin.take().ok_or("no standard input")?;
    let mut lines = BufReader::new(client.stdout.take().ok_or("no standard output")?).lines();
    let ready = lines.next().ok_or("erl has exited")??;
    check("the first line", ready.as_str(), "ready")?;

    let killed = SystemTime::now();
    owner.kill()?;
    input.write_all(b"killed\n")?;
    let report = lines.next().ok_or("erl has exited")??;

    let status = client.wait()?;
    if !status.success() {
        return Err(format!("erl ended with {status}: {report}").into());
    }
    let (nanos, failed_calls) = report.split_once(' ').ok_or("erl has printed no time")?;
    let answered = UNIX_EPOCH + Duration::from_nanos(nanos.parse()?);
    Ok(Failover {
        time: answered.duration_since(killed)?,
        failed_calls: failed_calls.parse()?,
    })
}
