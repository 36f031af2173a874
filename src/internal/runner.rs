//! For the runner, which reads a node's settings and decides when it is ready.

use starlings_runtime::internal::forward_to;

use crate::NodeBuilder;
pub use crate::labels::LabelsVariable;
#[cfg(feature = "net")]
pub use crate::net::joining::check_address;
#[cfg(feature = "net")]
pub use crate::variables::{KNOWN, PREFIX, UnknownVariable};
#[cfg(feature = "reports")]
pub use crate::working::latch::note_held_back;

/// Whether this build has a part that uses a store if its node has one. Keyed actors record their kept keys there.
pub const CAN_USE_STORE: bool = cfg!(any(feature = "tables", feature = "keyed"));

#[forward_to(NodeBuilder)]
pub trait NodeBuilderForRunner {
    fn has_store(&self) -> bool;
    fn remedy_for_no_tables(self, remedy: &'static str) -> Self;
    fn labels_variable(self, text: &str) -> Self;
}
