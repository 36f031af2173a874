//! A job queue on three voters, with five workers in another network namespace, while each process is killed in turn.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use starlings_fixtures::skip;
use tokio::time::Instant;

use super::namespaces::{ADDRESSES, Namespaces};

/// The number of jobs. `STARLINGS_JOBS` overrides it.
const JOBS: u64 = if cfg!(starlings_long) { 100_000 } else { 2000 };

/// The processes by their numbers, in the order in which they are killed. The numbers 0 to 2 are the voters.
const VICTIMS: [usize; 8] = [0, 3, 4, 1, 5, 6, 2, 7];

/// How long a tenth of the jobs may take. Far above what they take on a busy machine.
const DEADLINE: Duration = Duration::from_secs(300);

/// A `job-node`, which is killed when this is dropped.
struct Process(Child);

impl Process {
    /// Asks a voter for its count, sum and jobs left, until they satisfy `fits`.
    fn until(&mut self, fits: impl Fn([u64; 3]) -> bool) -> [u64; 3] {
        let deadline = Instant::now() + DEADLINE;
        loop {
            writeln!(self.0.stdin.as_mut().unwrap()).unwrap();
            let mut line = String::new();
            BufReader::new(self.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
            let progress = serde_json::from_str(&line).unwrap();
            if fits(progress) {
                return progress;
            }
            assert!(Instant::now() < deadline, "the jobs are stuck at {progress:?}");
            std::thread::park_timeout(Duration::from_millis(50));
        }
    }

    fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

// promise: job.finish
#[test]
fn the_sum_is_exact_although_every_process_is_killed() {
    let namespaces = match Namespaces::new("jobs") {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(format!("no network namespaces here: {why}")),
    };
    let jobs = std::env::var("STARLINGS_JOBS").map_or(JOBS, |it| it.parse().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let start = |number: usize| {
        let end = usize::from(number >= 3);
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespaces.names[end], env!("CARGO_BIN_EXE_job-node")]);
        command.args([&number.to_string(), ADDRESSES[end], ADDRESSES[0]]);
        command.arg(folder.path()).arg(jobs.to_string());
        Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    };
    let mut processes: Vec<_> = (0..VICTIMS.len()).map(start).collect();
    for (tenths, victim) in (1..).zip(VICTIMS) {
        processes[0].until(|[count, ..]| count >= jobs * tenths / 10);
        processes[victim].kill();
        processes[victim] = start(victim);
    }
    for voter in &mut processes[..3] {
        let progress = voter.until(|[count, _, left]| count >= jobs && left == 0);
        assert_eq!(progress, [jobs, jobs * (jobs + 1) / 2, 0]);
    }
}
