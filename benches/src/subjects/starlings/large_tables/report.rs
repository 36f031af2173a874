//! Reads the memory of a process, and prints one line for each step of `large-tables`.

use std::time::Duration;

use super::writer::Writes;
use crate::child::Result;

/// Observes the resident memory of one process during a step.
pub struct Gauge {
    process: u32,
    before_bytes: u64,
}

impl Gauge {
    /// Makes the kernel forget the earlier peak of a running process.
    pub fn reset(process: u32) -> Result<Self> {
        /// The command for `clear_refs` that sets `VmHWM` to the current resident memory.
        const RESET_PEAK: &str = "5";
        std::fs::write(format!("/proc/{process}/clear_refs"), RESET_PEAK)?;
        let before_bytes = status_bytes(process, "VmRSS:")?;
        Ok(Self {
            process,
            before_bytes,
        })
    }

    /// For a process that the step has started.
    pub fn since_start(process: u32) -> Self {
        Self {
            process,
            before_bytes: 0,
        }
    }
}

pub fn print_head() {
    println!(
        "{:<16} {:>10} {:>10} {:>10} {:>10} {:>14} {:>8} {:>8}",
        "step", "time", "before", "peak", "after", "longest write", "writes", "retries"
    );
}

pub fn print_step(
    name: &str,
    time: Duration,
    gauge: &Gauge,
    writes: Option<&Writes>,
) -> Result<()> {
    let after = status_bytes(gauge.process, "VmRSS:")?;
    let peak = status_bytes(gauge.process, "VmHWM:")?;
    let [before, peak, after] = [gauge.before_bytes, peak, after].map(|bytes| bytes / 1_000_000);
    let writes = writes.map_or_else(String::new, |writes| {
        let Writes {
            count,
            retries,
            longest_ms,
        } = writes;
        format!(" {longest_ms:>11.1} ms {count:>8} {retries:>8}")
    });
    let seconds = time.as_secs_f64();
    println!("{name:<16} {seconds:>8.3} s {before:>7} MB {peak:>7} MB {after:>7} MB{writes}");
    Ok(())
}

/// Reads a size from the status of a process, which gives it in units of 1,024 bytes.
fn status_bytes(process: u32, label: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(label));
    let size = line.and_then(|line| line.split_whitespace().next());
    let size =
        size.ok_or_else(|| format!("the status of process {process} has no line {label}"))?;
    Ok(size.parse::<u64>()? * 1024)
}
