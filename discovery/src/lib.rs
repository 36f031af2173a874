//! How nodes find each other.
//!
//! ```text
//!   strategies      where nodes may be: a list, the DNS, the network, Kubernetes, or the program's own
//!       │ places
//!   proto::places   who is asked for its name, and connected with, and when
//!       │
//!     finder        the actor that does so, through the transport's address book
//!
//!     mapper        the names of a machine: two of its nodes serve them all
//!     mesh          connects the peers of a node with each other
//!     contacts      with gossip, connects a node with those that its facts are for
//! ```
//!
//! A strategy only says where nodes may be. The transport dials them, and keeps them connected.

pub mod proto;

mod contacts;
mod finder;
#[cfg(starlings_fuzz)]
#[doc(hidden)]
pub mod fuzzing;
mod interfaces;
mod mapper;
mod mesh;
mod strategy;

pub use contacts::contacts;
pub use finder::{Discovery, StrategyStatus};
pub use interfaces::is_local;
pub use mapper::{Locator, Mapper, NAMES_PORT, NAMES_PURPOSE, NamedNode, names_at};
pub use mesh::mesh;
#[cfg(feature = "dns")]
pub use strategy::DnsQuery;
pub use strategy::{
    DiscoveryError, Dns, Hosts, LocalNode, Machine, Multicast, PURPOSE, Strategy, UrlError, parse,
};
#[cfg(feature = "kubernetes")]
pub use strategy::{Kubernetes, Rancher};

// The earlier names.
#[doc(hidden)]
pub use {
    DiscoveryError as LookError, LocalNode as Here, NamedNode as Named, StrategyStatus as Looking,
};
