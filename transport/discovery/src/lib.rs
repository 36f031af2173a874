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
pub mod proto;

mod contacts;
mod finder;
#[cfg(starlings_fuzz)]
#[doc(hidden)]
pub mod fuzzing;
mod interfaces;
mod ipv6;
mod mapper;
mod mesh;
mod strategy;
#[cfg(test)]
mod testing;

pub use contacts::{contacts, meet_members};
pub use finder::{Discovery, StrategyStatus};
pub use interfaces::is_local;
pub use ipv6::Ipv4Listener;
pub use mapper::{Locator, Mapper, NAMES_PORT, NAMES_PURPOSE, NamedNode, names_at};
pub use mesh::mesh;
#[cfg(feature = "dns")]
pub use strategy::DnsQuery;
pub use strategy::{
    DiscoveryError, DiscoveryStrategy, Dns, Hosts, LocalNode, Machine, Multicast, PURPOSE,
    UrlError, parse, split_urls,
};
#[cfg(feature = "kubernetes")]
pub use strategy::{Kubernetes, Rancher};
