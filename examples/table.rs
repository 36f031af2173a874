//! A table on disk: write a row, change it in a transaction, and read it after a restart.

use starlings::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = std::env::temp_dir().join(format!("stock-{}.tables", std::process::id()));
    let config = || TablesConfig::alone().stored_in(&file);
    let start = || Node::builder("shop@h").tables(config()).start();

    let node = start().await?;
    let stock = node.open_table::<String, u32>("stock").await?;
    stock.put("tea", &10).await?;
    node.transaction(|tx| {
        let left = tx.get(&stock, "tea")?.and_then(|count| count.checked_sub(3));
        tx.put(&stock, "tea", &left.ok_or(Abort("sold out"))?)
    })
    .await?;
    node.shutdown().await;

    let stock = start().await?.open_table::<String, u32>("stock").await?;
    assert_eq!(stock.get("tea")?, Some(7));
    Ok(std::fs::remove_file(file)?)
}
