//! Values are stored with their names, old ones are converted, and their type changes. Text keys are found by their start.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::tables::{TableRows, TableStats, TextKey};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[derive(Serialize, Deserialize)]
struct Page {
    title: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct CountedPage {
    visits: Option<u64>,
    title: String,
}

fn count_below<K: TextKey>(pages: &Table<K, Page>, folder: &str) -> Outcome<usize> {
    let rows: TableRows<K, Page> = pages.starts_with(folder)?;
    Ok(rows.count())
}

#[tokio::main]
async fn main() -> Outcome {
    let node = Node::builder("a@h").named_values().start().await?;
    let pages: Table<String, Page> = node.open_table("pages").await?;
    let by_title = pages.index("title", |page| page.title.clone())?;
    by_title.build().await?;
    for (path, title) in [("/docs/actors", "Actors"), ("/docs/tables", "Tables"), ("/news", "News")]
    {
        pages.put(path, &Page { title: title.to_owned() }).await?;
    }
    assert_eq!(count_below(&pages, "/docs/")?, 2);
    assert_eq!(pages.snapshot()?.starts_with("/n").count(), 1);
    assert_eq!(by_title.starts_with("Ta")?.rev().count(), 1);

    let converted: usize = tokio::spawn(async move { pages.rewrite().await }).await??;
    assert_eq!(converted, 0);
    let counted: Table<String, CountedPage> = node.open_table("pages").await?;
    assert_eq!(counted.fresh().await?.stats().rows_without_names, 0);
    let news = || CountedPage { visits: None, title: "News".to_owned() };
    assert_eq!(counted.get("/news")?, Some(news()));

    let tables = node.tables();
    let states = tokio::spawn(async move {
        let carts = tables.rewrite_keyed_states::<Vec<u64>>("carts").await?;
        tables.rewrite_singleton_state::<Page>("editor").await.map(|editor| carts + editor)
    });
    assert_eq!(states.await??, 0);
    let stats: TableStats = node.tables().saved_state_stats()?;
    assert_eq!(stats.rows_without_names, 0);

    node.shutdown().await;
    Ok(())
}
