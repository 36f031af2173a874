//! Earlier names and forms, which released programs still use.
//!
//! A deprecated `use` produces no warning, and a type alias has no constructor. So the alias provides the type, and a
//! glob import provides the constructor of the same name, for expressions and patterns.
//!
//! Enums and traits keep their earlier names through a plain `use`, without a warning: a program cannot import variants
//! through a type alias, and a trait has no alias. So do types that a release exported from two crates: an alias is a
//! separate item, which would be ambiguous in a program that imports both crates by glob.

#[cfg(feature = "reports")]
use starlings_runtime::{CallError, Node, NodeId, Pid};
#[cfg(feature = "net")]
use {crate::net::HeartbeatError, crate::node_ext::NodeExt as _, std::time::Duration};

mod constructors {
    #[cfg(feature = "net")]
    pub use starlings_discovery::LookError;
    #[cfg(feature = "registry")]
    pub use starlings_registry::Full;
}

#[cfg(any(feature = "net", feature = "registry"))]
pub use constructors::*;
#[cfg(feature = "net")]
pub use starlings_discovery::DiscoveryStrategy as Strategy;
#[cfg(feature = "net")]
pub use starlings_discovery::proto::places::DiscoveredNode as Place;
#[cfg(feature = "keyed")]
pub use starlings_keyed::RebalanceStatus as Evening;
pub use starlings_runtime::Escaped as Plain;
#[cfg(feature = "tables")]
pub use starlings_tables::{HaltReason as Halt, NoQuorumCause as Cause, PendingWrite as Unsettled};

/// The earlier name of [`LocalNode`](crate::discovery::LocalNode).
#[doc(hidden)]
#[cfg(feature = "net")]
#[deprecated = "renamed to `LocalNode`"]
pub type Here = starlings_discovery::LocalNode;

/// The earlier name of [`DiscoveryError`](crate::discovery::DiscoveryError).
#[doc(hidden)]
#[cfg(feature = "net")]
#[deprecated = "renamed to `DiscoveryError`"]
pub type LookError = starlings_discovery::DiscoveryError;

/// The earlier name of [`StrategyStatus`](crate::discovery::StrategyStatus).
#[doc(hidden)]
#[cfg(feature = "net")]
#[deprecated = "renamed to `StrategyStatus`"]
pub type Looking = starlings_discovery::StrategyStatus;

/// The earlier name of [`NamedNode`](crate::discovery::NamedNode).
#[doc(hidden)]
#[cfg(feature = "net")]
#[deprecated = "renamed to `NamedNode`"]
pub type Named = starlings_discovery::NamedNode;

/// The earlier name of [`Claim`](crate::names::Claim).
#[doc(hidden)]
#[cfg(feature = "registry")]
#[deprecated = "renamed to `Claim`"]
pub type Claiming = starlings_registry::Claim;

/// The earlier name of [`TooManyFacts`](crate::names::TooManyFacts).
#[doc(hidden)]
#[cfg(feature = "registry")]
#[deprecated = "renamed to `TooManyFacts`"]
pub type Full = starlings_registry::TooManyFacts;

/// The address of a node.
#[cfg(feature = "net")]
#[deprecated = "use the method `address` of the node"]
#[must_use]
pub fn address(node: &Node) -> Option<String> {
    node.address()
}

/// Changes the heartbeat of a node.
///
/// # Errors
/// Any [`HeartbeatError`]; nothing has changed.
#[cfg(feature = "net")]
#[deprecated = "use the method `set_heartbeat` of the node"]
pub fn set_heartbeat(
    node: &Node,
    interval: Duration,
    missed_max: u32,
) -> Result<(), HeartbeatError> {
    node.set_heartbeat(interval, missed_max)
}

/// The inspector of a node.
///
/// # Errors
/// There is no session with that node, or it has no inspector.
#[cfg(feature = "reports")]
#[deprecated = "use `node.report` with the reports `actor`, `tree`, `node` and `sessions`"]
#[expect(deprecated, reason = "it returns the deprecated inspector")]
pub async fn inspector(
    node: &Node,
    of: &NodeId,
) -> Result<Pid<crate::inspector::Inspector>, CallError> {
    crate::inspector::inspector(node, of).await
}
