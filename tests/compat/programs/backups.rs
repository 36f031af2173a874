//! Backing up and restoring tables, and following a table as a stream.

use starlings::prelude::*;
use starlings::tables::{
    BackupSummary, TableChange, TableChanges, TableChangesError, verify_backup,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = std::env::temp_dir().join(format!("starlings-backups-{}", std::process::id()));
    std::fs::create_dir(&folder)?;
    let backup = folder.join("backup");

    let node = Node::builder("a@compat").tables(["a@compat"]).start().await?;
    let stock: Table<String, u32> = node.open_table("stock").await?;
    let (snapshot, mut changes): (_, TableChanges<String, u32>) = stock.changes(..)?;
    stock.put("tea", &7).await?;
    let change: Result<_, TableChangesError> = changes.next().await.ok_or("no change")?;
    let TableChange { key, value, version, .. } = change?;
    assert!(key == "tea" && value == Some(7) && version > snapshot.stats().version);
    let summary = node.tables().backup(&backup).await?;
    let BackupSummary { version: backed_up, tables, rows, saved_states, bytes, .. } = summary;
    assert!(backed_up >= version && (tables, rows, saved_states) == (1, 1, 0) && bytes > 0);
    node.shutdown().await;
    match changes.next().await {
        None => {}
        Some(Err(TableChangesError::Reformed | TableChangesError::Table(_))) | Some(_) => {
            panic!("the stream has not ended")
        }
    }
    assert_eq!(verify_backup(&backup).await?, summary);

    let config = TablesConfig::voters(["b@compat"]).stored_in(folder.join("tables"));
    assert!(matches!(config.restore("b@compat", &backup).await, Err(TableError::Backup { .. })));
    config.restore_from_other_cluster("b@compat", &backup).await?;
    let node = Node::builder("b@compat").tables(config).start().await?;
    assert_eq!(node.open_table::<String, u32>("stock").await?.fresh().await?.get("tea")?, Some(7));
    node.shutdown().await;
    Ok(std::fs::remove_dir_all(folder)?)
}
