//! Gives a starting node its tables and its database, and connects the actors' persistence to them.

use std::sync::Arc;

use starlings_replication::Driver;
use starlings_runtime::internal::durable::KeptStore;
use starlings_runtime::internal::services::{NodeForServices, Phase};
use starlings_runtime::{ChildSpec, Node};

use crate::config::TablesConfig;
use crate::database::Database;
use crate::error::TableError;
use crate::kept_keys::in_database::KeptInDatabase;
use crate::kept_keys::{KeptKeys, KeptSubscribers};
use crate::replica::successors::DeathListener;
use crate::service::{Storage, Tables};
use crate::store::Store;

/// Opens the tables of a starting node, and returns the children that run them. Add these, in order, to the supervisor
/// of the node's own services.
///
/// # Errors
/// `BadList`, `NoTables` or `Storage`; nothing is left open.
pub async fn children(node: &Node, config: TablesConfig) -> Result<Vec<ChildSpec>, TableError> {
    let list = config.list()?;
    node.on_phase(Phase::Peers, "tables", |node| {
        Box::pin(crate::replica::shutdown::stay_for_peers(node))
    });
    let configured = |storage| {
        let subscribers: Arc<KeptSubscribers> = node.extension(KeptSubscribers::default);
        let tables = Tables::new(node, list.clone(), storage, Some(subscribers));
        node.follow(Arc::new(DeathListener(tables.downgrade())));
        node.extension::<Arc<dyn KeptStore>>(|| Arc::new(KeptKeys(tables.clone())));
        if config.forbids_bootstrap {
            tables.driver().apply(|state, _, _| state.forbid_bootstrap());
        }
        if let Some(count) = config.replicas_max {
            tables.driver().apply(|state, _, _| state.limit_replicas(count));
        }
        tables
    };
    #[cfg(feature = "durable")]
    if let Some(path) = config.path.clone() {
        let (file, saved) = crate::file::File::load(path, node, &list).await?;
        let storage = Storage::File { file: Arc::clone(&file), saved: saved.map(Box::new) };
        let tables = node.extension(|| configured(storage));
        return Ok(vec![crate::file::child(Tables::clone(&tables), file), server(&tables)]);
    }
    config.check_in_memory()?;
    Ok(vec![server(&node.extension(|| configured(Storage::Memory)))])
}

/// Makes a starting node keep its saved state, locks and strong names in a store. Add the child to the supervisor of the node's
/// own services.
#[must_use]
pub fn install_store(node: &Node, store: Arc<dyn Store>) -> ChildSpec {
    let (database, session) = Database::install(node, store);
    // This takes the place of the tables' record, which is installed later.
    node.extension::<Arc<dyn KeptStore>>(|| {
        Arc::new(KeptInDatabase { node: node.clone(), database, takes_states: Arc::default() })
    });
    crate::durable::report::add(node);
    session
}

fn server(tables: &Tables) -> ChildSpec {
    let tables = tables.clone();
    Driver::child("tables", move |node| {
        crate::replica::voters::add_reports(node);
        crate::durable::report::add(node);
        Arc::clone(tables.driver())
    })
}
