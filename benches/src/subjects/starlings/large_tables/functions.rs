//! The remote functions that the nodes of `large-tables` run.

use std::path::Path;

use bytes::Bytes;
use starlings::NodeBuilder;
use starlings::prelude::*;

use super::ROW_BYTES;
use super::writer::{SteadyWriter, put_patiently};
use crate::subjects::starlings::files;
use crate::subjects::starlings::tables::VOTERS;

const TABLE: &str = "large";

/// The name of the backup's file.
const BACKUP: &str = "backup";

/// The number of rows in one transaction of the load.
const BATCH_LEN: u64 = 1000;

/// Lets a node take part in `large-tables`.
pub fn register(builder: NodeBuilder) -> NodeBuilder {
    builder
        .spawnable::<SteadyWriter>()
        .function(connect_peer)
        .function(await_quorum)
        .function(await_voters)
        .function(find_leader)
        .function(load_rows)
        .function(count_rows)
        .function(clear_rows)
        .function(write_backup)
        .function(restore_backup)
}

#[remote(name = "benches.connect_peer")]
pub async fn connect_peer(node: &Node, peer: String, address: String) -> Result<(), String> {
    let connected = node.connect_to(peer).at(address).await;
    connected.map_err(|error| error.to_string())
}

#[remote(name = "benches.await_quorum")]
pub async fn await_quorum(node: &Node) -> Result<(), TableError> {
    node.tables().ready().await
}

#[remote(name = "benches.await_voters")]
pub async fn await_voters(node: &Node) -> Result<(), TableError> {
    node.tables().all_voters_ready().await
}

/// Waits until there is a leader, and returns its name.
#[remote(name = "benches.find_leader")]
pub async fn find_leader(node: &Node) -> Result<String, TableError> {
    let tables = node.tables();
    loop {
        tables.ready().await?;
        if let Some(leader) = tables.voters().leader {
            return Ok(leader.to_string());
        }
    }
}

/// Fills the table in key order, and returns the number of retries.
#[remote(name = "benches.load_rows")]
pub async fn load_rows(node: &Node, rows: u64) -> Result<u64, TableError> {
    let table = node.open_table::<u64, Bytes>(TABLE).await?;
    let value = Bytes::from(vec![1_u8; ROW_BYTES]);
    let mut retries = 0;
    for batch in 0..rows.div_ceil(BATCH_LEN) {
        let first = batch * BATCH_LEN;
        let keys = first..rows.min(first + BATCH_LEN);
        retries += put_patiently(node, &table, keys, &value).await?;
    }
    Ok(retries)
}

/// Waits until the node's replica is up to date, and counts the rows of the table.
#[remote(name = "benches.count_rows")]
pub async fn count_rows(node: &Node) -> Result<u64, TableError> {
    node.tables().ready().await?;
    let table = node.open_table::<u64, Bytes>(TABLE).await?;
    let stats = table.snapshot()?.stats();
    Ok(stats.rows as u64)
}

#[remote(name = "benches.clear_rows")]
pub async fn clear_rows(node: &Node) -> Result<(), TableError> {
    let table = node.open_table::<u64, Bytes>(TABLE).await?;
    table.clear().await
}

/// Returns the number of rows in the backup.
#[remote(name = "benches.write_backup")]
pub async fn write_backup(node: &Node, folder: String) -> Result<u64, TableError> {
    let backup = Path::new(&folder).join(BACKUP);
    let summary = node.tables().backup(backup).await?;
    Ok(summary.rows)
}

/// Makes the file of the first voter from the backup, and returns the number of its rows.
#[remote(name = "benches.restore_backup")]
pub async fn restore_backup(folder: String) -> Result<u64, TableError> {
    let (voter, folder) = (VOTERS[0], Path::new(&folder));
    let config = files::config(voter, folder);
    let summary = config.restore(voter, folder.join(BACKUP)).await?;
    Ok(summary.rows)
}
