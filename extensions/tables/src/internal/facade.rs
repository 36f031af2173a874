//! For the crate `starlings`, which starts a node's tables and offers their shortcuts.

use std::error::Error;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use starlings_runtime::internal::forward_to;
use starlings_runtime::{Node, NodeId};

use crate::database::GossipMembers;
pub use crate::durable::control::Control;
pub use crate::lock::{HeldStrongNames, install_strong_names};
pub use crate::service::NoTables;
pub use crate::start::{children, install_store};
pub use crate::state::{StateHosts, custody_child};
use crate::{SavedStates, Tables, TablesConfig};

#[forward_to(Tables)]
pub trait TablesForFacade {
    fn of(node: &Node) -> Tables;
    fn try_store(
        &self,
        gossip: Option<GossipMembers>,
    ) -> impl Future<Output = Result<bool, Box<dyn Error + Send + Sync>>> + Send;
}

#[forward_to(TablesConfig)]
pub trait TablesConfigForFacade {
    fn has_voters_besides(&self, node: &NodeId) -> bool;
}

#[forward_to(SavedStates<T>)]
pub trait SavedStatesForFacade<T: DeserializeOwned> {
    fn with_hosts(self, hosts: Arc<dyn StateHosts>) -> SavedStates<T>;
}
