//! Measures the CPU time and network bytes of messages, in both processes of a two-node workload.

use std::process::{self, Command};

use crate::child::Result;
use crate::figure::Figure;

/// The user and system CPU time of all threads of both processes, in seconds per million messages.
pub const CPU: &str = "cpu_s_per_million";

/// The TCP payload in both directions, in bytes per message. It includes the headers and tags of TLS records.
pub const WIRE: &str = "wire_bytes";

/// Counts costs from `start` to `stop`. Call both outside the timed section.
pub struct Meter {
    client: u32,
    server: u32,
    cpu_nanos: u64,
    /// `None` if this machine has no `ss`.
    wire_bytes: Option<u64>,
}

impl Meter {
    /// Starts metering this process and its server.
    pub fn start(server: u32) -> Result<Self> {
        Self::start_of(process::id(), server)
    }

    pub fn start_of(client: u32, server: u32) -> Result<Self> {
        Ok(Self {
            client,
            server,
            wire_bytes: wire_bytes(client),
            // Read the CPU time last, so that it excludes running `ss`.
            cpu_nanos: cpu_nanos(client)? + cpu_nanos(server)?,
        })
    }

    /// Adds the cost of each of `count` messages to the figure.
    pub fn stop(self, figure: Figure, count: u64) -> Result<Figure> {
        let cpu_nanos = cpu_nanos(self.client)? + cpu_nanos(self.server)? - self.cpu_nanos;
        let figure = figure.beside(CPU, cpu_nanos as f64 / 1e3 / count as f64);
        let wire_bytes = self.wire_bytes.zip(wire_bytes(self.client));
        Ok(match wire_bytes {
            // A subject that uses QUIC has no TCP socket.
            None | Some((_, 0)) => figure,
            Some((before, after)) => figure.beside(WIRE, (after - before) as f64 / count as f64),
        })
    }
}

/// Returns the CPU time that a process's threads have used so far. It omits threads that have exited, but the measured
/// runtimes keep theirs. `/proc/PID/stat` is too coarse, because it counts in steps of 10 ms.
pub fn cpu_nanos(process: u32) -> Result<u64> {
    let mut nanos = 0;
    for thread in std::fs::read_dir(format!("/proc/{process}/task"))? {
        let schedstat = std::fs::read_to_string(thread?.path().join("schedstat"))?;
        let taken = schedstat.split(' ').next().ok_or("an empty schedstat")?;
        nanos += taken.parse::<u64>()?;
    }
    Ok(nanos)
}

/// Returns the bytes that a process's open TCP sockets have sent and received. The kernel counts them for each socket, so
/// other traffic on the machine is excluded.
pub fn wire_bytes(process: u32) -> Option<u64> {
    let output = Command::new("ss").arg("-tinpHO").output().ok()?;
    let listed = String::from_utf8(output.stdout).ok()?;
    let owner = format!("pid={process},");
    let sockets = listed.lines().filter(|socket| socket.contains(&owner));
    let counts = sockets.flat_map(str::split_whitespace).filter_map(|word| {
        let count = word.strip_prefix("bytes_acked:");
        count.or_else(|| word.strip_prefix("bytes_received:"))
    });
    counts.map(|count| count.parse::<u64>().ok()).sum()
}
