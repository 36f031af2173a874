//! Helpers for the processes that take measurements. They are independent of the subject.

use std::error::Error;
use std::fmt::Display;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// All Rust subjects use this allocator. glibc's returns memory to the system whenever a message queue is drained and
/// requests it again for the next, which costs a page fault for each message of 4 KiB.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The number of runtime worker threads in each process, for every subject.
pub const WORKERS: usize = 2;

/// The payload sizes of `remote_cast_64`, `remote_cast_4k` and `remote_cast_1m`. `remote_stream_64` uses the first too.
pub const SMALL_BYTES: u32 = 64;
pub const PAGE_BYTES: u32 = 4 << 10;
pub const LARGE_BYTES: u32 = 1 << 20;

/// How many callers `remote_call_64` has.
pub const CALLERS: u64 = 64;

/// Builds the payload that every subject sends to the other process.
pub fn payload(bytes: u32) -> Vec<u8> {
    vec![1; bytes as usize]
}

/// The amount that a payload adds to the receiver's sum: its length plus its first byte.
pub fn weight(payload: &[u8]) -> u64 {
    payload.len() as u64 + payload.first().map_or(0, |first| u64::from(*first))
}

/// Runs a task on a worker thread of a new runtime, so that senders run where a real program's tasks would.
pub fn run<T: Send + 'static>(task: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(WORKERS).enable_all().build()?;
    runtime.block_on(async { tokio::spawn(task).await? })
}

/// Splits `count` operations among `callers` tasks, and returns the sum of their results.
pub async fn by_all<F>(callers: u64, count: u64, one: impl Fn(u64) -> F) -> Result<u64>
where
    F: Future<Output = Result<u64>> + Send + 'static,
{
    let callers = (0..callers).map(|_| tokio::spawn(one(count / callers)));
    let mut sum = 0;
    for caller in callers.collect::<Vec<_>>() {
        sum += caller.await??;
    }
    Ok(sum)
}

/// Returns the operations per second since `start`.
pub fn rate(count: u64, start: Instant) -> f64 {
    count as f64 / start.elapsed().as_secs_f64()
}

/// Fails unless the subject has done the work.
pub fn check<T: PartialEq + Display>(what: &str, found: T, expected: T) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(format!("{what} is {found}, expected {expected}").into())
}

/// The other process of a two-node workload. It is killed when this value is dropped, and exits when this process does,
/// because that closes its standard input.
pub struct Server {
    child: Child,
    address: String,
}

impl Server {
    /// Starts this program again, as a server.
    pub fn start_self(args: &[&str]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(args);
        Self::start(&mut command)
    }

    /// Starts a server and waits for the line with its address.
    pub fn start(command: &mut Command) -> Result<Self> {
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut server = Self {
            child,
            address: String::new(),
        };
        let stdout = server.child.stdout.take().ok_or("no standard output")?;
        BufReader::new(stdout).read_line(&mut server.address)?;
        server.address.truncate(server.address.trim_end().len());
        if server.address.is_empty() {
            return Err("the server ended before it was ready".into());
        }
        Ok(server)
    }

    /// Kills the server with SIGKILL, so that it cannot say goodbye and the kernel closes its sockets.
    pub fn kill(&mut self) -> Result<()> {
        Ok(self.child.kill()?)
    }

    /// The server's process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The address that the server printed when it was ready.
    pub fn address(&self) -> String {
        self.address.clone()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The server may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The server's side: prints its address, and runs until the parent process is gone.
pub async fn serve_at(address: impl Display) -> Result<()> {
    println!("{address}");
    std::io::stdout().flush()?;
    let until_closed = || std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    tokio::task::spawn_blocking(until_closed).await??;
    Ok(())
}
