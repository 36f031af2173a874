//! Earlier names and forms, which released programs still use.

#[doc(hidden)]
pub use crate::{
    DiscoveryError as LookError, DiscoveryStrategy as Strategy, LocalNode as Here,
    NamedNode as Named, StrategyStatus as Looking,
};
