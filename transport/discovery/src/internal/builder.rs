//! For the node builder, which runs discovery, and for the runner, which checks its settings.

use std::sync::Arc;

use starlings_runtime::NodeInstance;
use starlings_runtime::internal::forward_to;
use starlings_transport::internal::discovery::Seal;

use crate::LocalNode;
#[cfg(feature = "gossip")]
pub use crate::contacts::{contacts, meet_members};
pub use crate::finder::Discovery;
pub use crate::interfaces::is_local;
pub use crate::ipv6::Ipv4Listener;
pub use crate::mapper::{Locator, Mapper, NAMES_PURPOSE};
pub use crate::mesh::mesh;
pub use crate::strategy::{PURPOSE, parse, split_urls};

#[forward_to(LocalNode)]
pub trait LocalNodeForBuilder {
    fn new(
        node: NodeInstance,
        address: Option<String>,
        seal: Seal,
        mapper: Option<Arc<Mapper>>,
    ) -> Self;
}
