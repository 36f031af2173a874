//! For the runner, which reads a node's settings and decides when it is ready.

use starlings_runtime::internal::forward_to;

use crate::NodeBuilder;
pub use crate::labels::LabelsVariable;
#[cfg(feature = "net")]
pub use crate::net::joining::check_address;
#[cfg(feature = "reports")]
pub use crate::working::latch::note_held_back;

#[forward_to(NodeBuilder)]
pub trait NodeBuilderForRunner {
    #[cfg(feature = "tables")]
    fn has_store(&self) -> bool;
    fn labels_variable(self, text: &str) -> Self;
}
