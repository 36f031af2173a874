//! For `starlings-testing`: simulated nodes and the schema lock.

use starlings_runtime::DuplicateType;
use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::forward_to;

use crate::NodeBuilder;
#[cfg(feature = "net")]
pub use crate::net::options::NodeSimulation;

#[forward_to(NodeBuilder)]
pub trait NodeBuilderForTesting {
    #[cfg(feature = "net")]
    fn simulated(self, simulation: NodeSimulation) -> Self;
    fn add_types_to(&self, parts: &mut NodeParts) -> Result<(), DuplicateType>;
    fn has_named_values(&self) -> bool;
}
