//! For `starlings-testing`: simulated nodes and the schema lock.

use starlings_runtime::DuplicateType;
use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::forward_to;

use crate::NodeBuilder;
pub use crate::if_tables;
#[cfg(feature = "net")]
pub use crate::net::options::NodeSimulation;

#[forward_to(NodeBuilder)]
pub trait NodeBuilderForTesting {
    #[cfg(feature = "net")]
    fn simulated(self, simulation: NodeSimulation) -> Self;
    #[cfg(feature = "net")]
    fn without_simulated_peers(self) -> Self;
    fn add_types_to(&self, parts: &mut NodeParts) -> Result<(), DuplicateType>;
    fn has_named_values(&self) -> bool;
}

/// Expands to the first block if this crate has the feature `tables`, and otherwise to the second.
///
/// The test crate thereby follows the program's features. A feature of its own could disagree with them.
#[cfg(feature = "tables")]
#[doc(hidden)]
#[macro_export]
macro_rules! if_tables {
    ({ $($with:tt)* } $(else { $($without:tt)* })?) => { $($with)* };
}

#[cfg(not(feature = "tables"))]
#[doc(hidden)]
#[macro_export]
macro_rules! if_tables {
    ({ $($with:tt)* } $(else { $($without:tt)* })?) => { $($($without)*)? };
}
