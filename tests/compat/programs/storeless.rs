//! A service without a store, with a declared cache whose writes the connected nodes confirm.

use std::time::Duration;

use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings_runner::{Runner, Settings};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    assert!(Settings::parse_without_store("lobby", [("STARLINGS_STORE", "memory")]).is_err());

    let lobby = Runner::new("lobby").without_store().configure(|node| node.cache("sessions"));
    let node = lobby.start_on(Node::builder("lobby@compat")).await?;
    let sessions = node.cache("sessions")?;
    sessions.put("token", "ada")?;
    sessions.confirm(Confirm::Connected, Duration::from_secs(60)).await?;

    assert!(matches!(node.open_table::<u8, u8>("prices").await, Err(TableError::NoTables(_))));
    node.shutdown().await;
    Ok(())
}
