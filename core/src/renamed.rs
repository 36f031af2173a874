//! Deprecated names of types, which existing programs still use.
//!
//! A deprecated `use` produces no warning, and a type alias has no constructor. So the alias provides the type, and a
//! glob import provides the constructor of the same name, for expressions and patterns.
//!
//! Enums and traits keep their earlier names through a plain `use`, without a warning: a program cannot import variants
//! through a type alias, and a trait has no alias.

mod constructors {
    #[cfg(feature = "net")]
    pub use starlings_discovery::LookError;
    #[cfg(feature = "registry")]
    pub use starlings_registry::Full;
    pub use starlings_runtime::Plain;
}

pub use constructors::*;
#[cfg(feature = "net")]
pub use starlings_discovery::DiscoveryStrategy as Strategy;
#[cfg(feature = "keyed")]
pub use starlings_keyed::RebalanceStatus as Evening;
#[cfg(feature = "tables")]
pub use starlings_tables::{HaltReason as Halt, NoQuorumCause as Cause};

/// The earlier name of [`LocalNode`](crate::discovery::LocalNode).
#[cfg(feature = "net")]
#[deprecated = "renamed to `LocalNode`"]
pub type Here = starlings_discovery::LocalNode;

/// The earlier name of [`DiscoveryError`](crate::discovery::DiscoveryError).
#[cfg(feature = "net")]
#[deprecated = "renamed to `DiscoveryError`"]
pub type LookError = starlings_discovery::DiscoveryError;

/// The earlier name of [`StrategyStatus`](crate::discovery::StrategyStatus).
#[cfg(feature = "net")]
#[deprecated = "renamed to `StrategyStatus`"]
pub type Looking = starlings_discovery::StrategyStatus;

/// The earlier name of [`NamedNode`](crate::discovery::NamedNode).
#[cfg(feature = "net")]
#[deprecated = "renamed to `NamedNode`"]
pub type Named = starlings_discovery::NamedNode;

/// The earlier name of [`Claim`](crate::names::Claim).
#[cfg(feature = "registry")]
#[deprecated = "renamed to `Claim`"]
pub type Claiming = starlings_registry::Claim;

/// The earlier name of [`TooManyFacts`](crate::names::TooManyFacts).
#[cfg(feature = "registry")]
#[deprecated = "renamed to `TooManyFacts`"]
pub type Full = starlings_registry::TooManyFacts;

/// The earlier name of [`DiscoveredNode`](crate::discovery::DiscoveredNode).
#[cfg(feature = "net")]
#[deprecated = "renamed to `DiscoveredNode`"]
pub type Place = starlings_discovery::proto::places::DiscoveredNode;

/// The earlier name of [`PendingWrite`](crate::tables::PendingWrite).
#[cfg(feature = "tables")]
#[deprecated = "renamed to `PendingWrite`"]
pub type Unsettled = starlings_tables::PendingWrite;

/// The earlier name of [`Escaped`](crate::inspection::Escaped).
#[deprecated = "renamed to `Escaped`"]
pub type Plain<T> = starlings_runtime::Escaped<T>;
