//! Starts one of the three nodes that `tests/databases/processes.rs` runs. `.ci/upgrade` also builds this file against the previous
//! release.

use std::error::Error;
use std::path::Path;

use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;

/// Why a node exits.
pub type Failure = Box<dyn Error + Send + Sync>;

/// Starts the node from the arguments `NUMBER STORE ADDRESS...`, where the store is a folder or a Postgres URL.
///
/// # Errors
/// Fails if the arguments are wrong, or if the store refuses this build.
pub async fn start() -> Result<Node, Failure> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [number, store, addresses @ ..] = &args[..] else { return Err("bad usage".into()) };
    let own: usize = number.parse()?;

    let name = |number: usize| format!("n{number}@test");
    let mut builder = Node::builder(&name(own)).cookie("the cookie of the trio").port_mapper(None);
    for (number, address) in addresses.iter().cloned().enumerate() {
        builder = if number == own {
            builder.listen(address)
        } else {
            builder.keep_connected(name(number), address)
        };
    }
    if store.starts_with("postgres:") {
        let postgres = Postgres::new(store)?;
        postgres.migrate().await?;
        builder = builder.store(postgres.clone()).jobs_in(postgres);
    } else {
        let voters = TablesConfig::voters((0..addresses.len()).map(name));
        builder = builder.tables(voters.stored_in(Path::new(store).join(name(own))));
    }

    let node = builder.start().await?;
    node.ready().await;
    node.tables().ready().await?;
    Ok(node)
}
