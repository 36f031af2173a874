//! Starts one of the three nodes that `tests/databases/processes.rs` runs. `.ci/upgrade` also builds this file against the previous
//! release.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use starlings::nodes::MembershipConfig;
use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;

/// How long a node waits to hear of a peer. A seed that has not answered is tried again after 5 s.
const GOSSIP_WAIT: Duration = Duration::from_secs(60);

/// Why a node exits.
pub type Failure = Box<dyn Error + Send + Sync>;

/// Starts the node from the arguments `NUMBER STORE ADDRESS...`, where the store is a folder or a Postgres URL.
/// If `TRIO_GOSSIP` is set, the node learns of its peers only by gossip.
///
/// # Errors
/// Fails if the arguments are wrong, or if the store refuses this build.
pub async fn start() -> Result<Node, Failure> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [number, store, addresses @ ..] = &args[..] else { return Err("bad usage".into()) };
    let own: usize = number.parse()?;

    let name = |number: usize| format!("n{number}@test");
    let mut builder = Node::builder(&name(own)).cookie("the cookie of the trio").port_mapper(None);
    builder = builder.listen(addresses.get(own).ok_or("bad usage")?.clone());
    let peers = addresses.iter().cloned().enumerate().filter(|(number, _)| *number != own);
    let has_gossip = std::env::var_os("TRIO_GOSSIP").is_some();
    if has_gossip {
        builder = builder.gossip(MembershipConfig::new(peers.map(|(_, address)| address)));
    } else {
        for (number, address) in peers {
            builder = builder.keep_connected(name(number), address);
        }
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
    if has_gossip {
        // Only gossip can tell this node at which address a name is.
        for peer in (0..addresses.len()).filter(|number| *number != own).map(name) {
            until(GOSSIP_WAIT, async || node.connect_to(&peer).await.is_ok()).await?;
        }
    }
    node.ready().await;
    node.tables().ready().await?;
    Ok(node)
}
