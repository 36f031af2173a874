//! The steady writer, which shows for how long a step of `large-tables` delays writes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use tokio::task::JoinHandle;

use crate::child;
use crate::subjects::starlings::PATIENCE;
use crate::workload::VALUE_BYTES;

/// The number of rows in the writer's own table. Each write replaces them.
pub const ROWS: u64 = 1;

/// The time between the end of one write and the start of the next.
const PAUSE: Duration = Duration::from_millis(1);

/// How long the writer runs before a step begins.
const LEAD_TIME: Duration = Duration::from_millis(100);

/// What the writer has seen.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Writes {
    pub count: u64,
    pub retries: u64,
    /// The time of the slowest write, with its retries.
    pub longest_ms: f64,
}

pub struct SteadyWriter {
    is_over: Arc<AtomicBool>,
    task: JoinHandle<Result<Writes, TableError>>,
}

#[actor(name = "benches.steady_writer")]
impl SteadyWriter {
    fn init(cx: &mut Cx<Self>) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let task = tokio::spawn(write_until(cx.node().clone(), Arc::clone(&is_over)));
        Self { is_over, task }
    }
    /// Waits for the write in progress, and starts no other. It must be called only once.
    #[call]
    async fn conclude(&mut self) -> Result<Writes, String> {
        self.is_over.store(true, Relaxed);
        match (&mut self.task).await {
            Ok(writes) => writes.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Starts a writer on the node with this name.
pub async fn start(node: &Node, name: &str) -> child::Result<Pid<SteadyWriter>> {
    let place: NodeId = name.parse()?;
    let writer = node.on(&place).spawn::<SteadyWriter>(()).await?;
    tokio::time::sleep(LEAD_TIME).await;
    Ok(writer)
}

pub async fn stop(node: &Node, writer: Pid<SteadyWriter>) -> child::Result<Writes> {
    let writes = writer.conclude().timeout(2 * PATIENCE).await??;
    node.stop(&writer, ExitReason::Normal);
    Ok(writes)
}

/// Puts rows in one transaction, and returns how often it was retried after a timeout. Writing the rows twice does no harm.
pub async fn put_patiently(
    node: &Node,
    table: &Table<u64, Bytes>,
    keys: Range<u64>,
    value: &Bytes,
) -> Result<u64, TableError> {
    let (start, mut retries) = (Instant::now(), 0);
    loop {
        let written =
            node.transaction(|tx| keys.clone().try_for_each(|key| tx.put(table, &key, value)));
        match written.await {
            Ok(()) => return Ok(retries),
            Err(error) if is_timeout(&error) && start.elapsed() < PATIENCE => retries += 1,
            Err(error) => return Err(error),
        }
    }
}

fn is_timeout(error: &TableError) -> bool {
    matches!(
        error,
        TableError::NoQuorum(_) | TableError::Unknown(_) | TableError::Overloaded
    )
}

async fn write_until(node: Node, is_over: Arc<AtomicBool>) -> Result<Writes, TableError> {
    let table = node.open_table::<u64, Bytes>("steady").await?;
    let value = Bytes::from(vec![1_u8; VALUE_BYTES]);
    let mut writes = Writes::default();
    while !is_over.load(Relaxed) {
        let start = Instant::now();
        writes.retries += put_patiently(&node, &table, 0..ROWS, &value).await?;
        writes.longest_ms = writes.longest_ms.max(start.elapsed().as_secs_f64() * 1e3);
        writes.count += 1;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(writes)
}
