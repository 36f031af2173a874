//! **Starlings**: a lightweight actor system. Pids work from every node. Actors are spawned on any node,
//! supervised like OTP services, and found by name or by group; a CRDT cache is shared by all nodes.
//!
//! ```
//! use starlings::prelude::*;
//!
//! struct Counter(i64);
//!
//! #[actor(name = "shop.counter")]
//! impl Counter {
//!     fn init(start: i64) -> Self {
//!         Self(start)
//!     }
//!
//!     #[cast]
//!     fn add(&mut self, k: i64) {
//!         self.0 += k;
//!     }
//!
//!     #[call]
//!     fn get(&self) -> i64 {
//!         self.0
//!     }
//! }
//!
//! # async fn doc() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::builder("a@localhost").spawnable::<Counter>().start().await?;
//! let counter = node.spawn::<Counter>(40).await?;
//! counter.add(2)?;
//! assert_eq!(counter.get().await?, 42);
//! # Ok(()) }
//! # tokio::runtime::Runtime::new().unwrap().block_on(doc()).unwrap();
//! ```
//!
//! [`prelude`] is what programs import; the modules below hold everything by topic. Their items can also be
//! imported from the root of the crate, but for those of [`pipe`], [`discovery`], [`interop`] and [`by_hand`].
//!
//! | to | see |
//! |---|---|
//! | write actors and send to them | [`actors`], [`timers`] |
//! | start them on another node, or run a function there | [`spawning`] |
//! | restart them | [`supervision`] |
//! | start a node and connect it | [`nodes`], [`pipe`], [`discovery`] |
//! | find actors | [`names`], [`groups`] |
//! | run one actor for each key | [`keyed`] |
//! | share data | [`caches`] |
//! | agree on data, take locks, save state | [`tables`] |
//! | look into a node | [`inspection`] |
//! | use actors written for ractor | [`interop`] |
//! | write an actor without the macro | [`by_hand`] |
//!
//! The manual is in the folder `docs` of the package; it begins at `getting-started.md`.
//!
//! # Features
//!
//! None is on by default, and a cluster over TCP needs none.
//!
//! | feature | adds |
//! |---|---|
//! | `tls` | `TlsPipe` and `Credentials` in [`pipe`]: TLS 1.3 between nodes |
//! | `quic` | `QuicPipe`, and all of `tls` |
//! | `websocket` | `WebSocketPipe`; with `tls` also `wss://` |
//! | `lz4` | `NodeBuilder::compress`: compression of long frames |
//! | `durable` | `stored_in`: [`caches`] and [`tables`] on disc |
//! | `dns` | `DnsQuery` in [`discovery`]: SRV records, and DNS servers of one's choice |
//! | `kubernetes` | `Kubernetes` and `Rancher` in [`discovery`] |
//! | `commands` | the module `commands`: the actors and commands of a program in the shell |
//! | `async-trait` | ractor's feature of this name, for programs that use it: see [`interop`] |

#[cfg(feature = "commands")]
pub mod commands;
pub mod pipe;

mod builder;
mod connect;
mod finding;
mod inspector;
#[cfg(doctest)]
mod manual;
mod node_ext;
mod renamed;
mod reports;
mod system;
mod topics;
mod until;

#[doc(hidden)]
pub use starlings_runtime as runtime;
pub use starlings_runtime::interop;
pub use topics::*;

pub use starlings_runtime::{Node, actor, remote};
pub use until::{NeverTrue, until};

#[doc(hidden)]
#[expect(deprecated, reason = "programs import them from here")]
pub use node_ext::{address, inspector, set_heartbeat};

// The items of the modules, for programs that import them from the root. Without `no_inline`, rustdoc lists them all.
#[doc(hidden, no_inline)]
pub use {
    actors::*,
    caches::*,
    groups::*,
    inspection::{
        ActorInfo, Counters, Counts, Holding, Inspector, InspectorMethods, NodeStats, Plain,
        TreeNode,
    },
    keyed::*,
    names::*,
    nodes::*,
    spawning::*,
    supervision::*,
    timers::*,
};

/// What programs import: `use starlings::prelude::*;`
pub mod prelude {
    pub use crate::actors::{
        AnyPid, CallError, CastError, Cx, Down, Exit, ExitReason, Pid, Reply, Result,
    };
    pub use crate::caches::{Cache, OpenCaches};
    pub use crate::keyed::{Keyed, KeyedActors};
    pub use crate::names::Registry;
    pub use crate::nodes::{NodeEvent, NodeExt, NodeId, StartNode};
    pub use crate::spawning::SpawnError;
    pub use crate::supervision::{
        ChildSpec, Placement, Supervisor, SupervisorMethods, spec, spec_on,
    };
    pub use crate::tables::{Abort, SaveState, Table, TableError, TablesConfig};
    pub use crate::{Node, actor, remote};
}
