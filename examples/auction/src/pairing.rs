//! Checks that the accounts and the saved states belong together, since Postgres can hold only the latter.
//!
//! The first start writes one id to both stores, and later starts compare the two copies. Without this check, a new
//! account could read the mail of an old one with the same name.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;

use crate::error::Error;

/// The name of the table and of the keyed actor type, and the key of the id in each.
pub const PAIRING: &str = "pairing";
/// The table has this key once a node has found the id in its store. Nodes that start later only compare the ids.
const COPIED: &str = "copied";
const MISMATCH: &str = "the data folder and the database do not belong together: give all nodes the \
    Postgres setting that they had before, if any, or use a new folder and an empty database";
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Writes the id, because only an actor can save a state.
#[derive(Default, Serialize, Deserialize)]
pub struct Pairing(Option<u64>);

#[actor(name = "auction.pairing", durable = Strict)]
impl Pairing {
    #[call]
    fn save_if_absent(&mut self, id: u64) {
        self.0.get_or_insert(id);
    }
}

/// Waits until both stores have answered, and fails if they do not belong together.
pub async fn check(node: &Node) -> anyhow::Result<()> {
    let child = Keyed::<Pairing>::default().shards(1).into_child(PAIRING);
    Supervisor::one_for_one().child(child).start(node).await?;
    loop {
        match ids_match(node).await {
            Ok(true) => return Ok(()),
            Ok(false) => anyhow::bail!(MISMATCH),
            Err(error) if is_outage(&error) => eprintln!("{} is waiting: {error}", node.name()),
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// At the first start, also writes the ids.
async fn ids_match(node: &Node) -> Result<bool, Error> {
    let table: Table<String, u64> = node.open_table(PAIRING).await?;
    let tables = node.tables();
    let new_id = node.unix_time().as_nanos() as u64;
    let choosing = tables.transaction(|tx| {
        let id = tx.get(&table, PAIRING)?.unwrap_or(new_id);
        tx.put(&table, PAIRING, &id).map(|()| id)
    });
    let id = choosing.await?;
    let kind = node.keyed::<Pairing>(PAIRING);
    if table.fetch(COPIED).await?.is_none() {
        kind.get(PAIRING).save_if_absent(id).await?;
    }
    if kind.saved::<u64>().get(PAIRING).await? != Some(id) {
        return Ok(false);
    }
    table.put(COPIED, &id).await?;
    Ok(true)
}

fn is_outage(error: &Error) -> bool {
    use TableError::{Forgotten, NoQuorum, Unknown};
    matches!(error, Error::Call(_) | Error::Store(NoQuorum(_) | Unknown(_) | Forgotten))
}
