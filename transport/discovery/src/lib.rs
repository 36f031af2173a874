//! How nodes find each other.
//!
//! ```text
//!   strategies      where nodes may be: a list, DNS, multicast, Kubernetes, or a custom source
//!       │ places
//!   proto::places   decides which addresses to probe and which nodes to connect to, and when
//!       │
//!     finder        the actor that carries this out, through the transport's address book
//!
//!     mapper        the port mapper: two nodes of a machine serve the names of all its nodes
//!     mesh          connects the peers of a node with each other
//!     contacts      with gossip, connects a node to the members that need its facts
//! ```
//!
//! A strategy only reports where nodes may be. The transport dials them, and keeps them connected.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

#[doc(hidden)]
pub mod internal;

mod proto;

#[cfg(feature = "gossip")]
mod contacts;
mod finder;
#[cfg(starlings_fuzz)]
mod fuzzing;
mod interfaces;
mod ipv6;
mod mapper;
mod mesh;
mod strategy;
#[cfg(test)]
mod testing;

pub use finder::StrategyStatus;
pub use mapper::{NAMES_PORT, NamedNode, names_at};
pub use proto::places::DiscoveredNode;
#[cfg(feature = "dns")]
pub use strategy::DnsQuery;
pub use strategy::{
    DiscoveryError, DiscoveryStrategy, Dns, Hosts, LocalNode, Machine, Multicast, UrlError,
};
#[cfg(feature = "kubernetes")]
pub use strategy::{Kubernetes, Rancher};
