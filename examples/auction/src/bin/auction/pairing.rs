//! Checks that the accounts and the saved states belong together, since Postgres can hold only the latter.
//!
//! The first start records the name of the store in the data folder, and later starts compare it. Without this check, a node
//! could save auctions where no other node finds them, and a new account could read the mail of an old one with the same name.

use anyhow::{Result, bail};
use auction::auction::{Auction, KIND};
use auction::lot::Lot;
use auction::mail::{MAIL_LOGS, Mail, MailLog};
use starlings::prelude::*;

/// The name of the table, and its only key.
const PAIRING: &str = "pairing";
const MISMATCH: &str = "the data folder and the store do not belong together";

/// `store` names the place where this node saves states.
pub async fn check(node: &Node, store: &str) -> Result<()> {
    loop {
        node.tables().ready().await?;
        match pair(node, store).await {
            Ok(Some(paired)) if paired == store => return Ok(()),
            Ok(Some(paired)) => bail!("{MISMATCH}: the cluster uses {paired}, and not {store}"),
            Ok(None) => bail!("{MISMATCH}: the folder is new, but {store} is not empty"),
            Err(TableError::NoQuorum(_) | TableError::Unknown(_) | TableError::Forgotten) => {
                eprintln!("{} is waiting for its stores to answer", node.name());
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns the name that the folder has recorded. A new folder records `store`, unless that store is in use.
async fn pair(node: &Node, store: &str) -> Result<Option<String>, TableError> {
    // No node saves a state before the name is recorded, so these reads must come first.
    let lots = node.keyed::<Auction>(KIND).saved::<Lot>().first(.., 1).await?;
    let logs = node.keyed::<MailLog>(MAIL_LOGS).saved::<Vec<Mail>>().first(.., 1).await?;
    let table: Table<String, String> = node.open_table(PAIRING).await?;
    if lots.is_empty() && logs.is_empty() {
        table.put_if_absent(PAIRING, &store.to_owned()).await?;
    }
    table.fetch(PAIRING).await
}
