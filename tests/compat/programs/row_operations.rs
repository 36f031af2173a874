//! The operations on single rows, the removal of whole tables, and the range reads of transactions.

use starlings::prelude::*;
use starlings::tables::Versioned;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@h").start().await?;
    assert!(node.tables().has_replica());
    let counts: Table<(String, u8), i64> = node.open_table("counts").await?;
    let key = ("tea".to_owned(), 1);
    assert!(counts.put_if_absent(&key, &1).await?);
    assert_eq!(counts.add(&key, 2).await?, 3);
    assert_eq!(counts.update(&key, |count| count.map(|count| count * 2)).await?, Some(6));
    let Versioned { value, version, .. } = counts.fetch_versioned(&key).await?.ok_or("no row")?;
    assert!(counts.compare_and_set(&key, version, &(value + 1)).await?);
    assert!(matches!(counts.add(&key, i64::MAX).await, Err(TableError::Overflow(_))));

    let by_count = counts.index("by_count", |count| *count)?;
    by_count.build().await?;
    assert_eq!(by_count.fresh().await?.get(&7)?.len(), 1);
    let tables = node.tables();
    let found = tables.try_transaction(|tx| {
        let by_key =
            [tx.prefix(&counts, "tea")?, tx.starts_with(&counts, "t")?, tx.last(&counts, .., 1)?];
        Ok::<_, Box<dyn std::error::Error>>(
            by_key.concat().len() + tx.find_range(&by_count, 7..)?.len(),
        )
    });
    assert_eq!(found.await?, 4);

    assert_eq!(counts.take(&key).await?, Some(7));
    assert_eq!(counts.fetch(&key).await?, None);
    counts.clear().await?;
    assert!(tables.clear("counts").await? && tables.drop_table("counts").await?);
    Ok(())
}
