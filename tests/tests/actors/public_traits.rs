//! The traits of the central public types. The compiler checks these, and a private field can remove one unnoticed.

use std::error::Error;
use std::fmt::Debug;
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings::actors::{Monitor, MonitorRef, PendingCall};
use starlings::interop::{Guest, Hosted};
use starlings::nodes::{ConnectError, DownReason, NodeInstance};
use starlings::prelude::*;
use starlings::spawning::{On, Spawning};
use starlings::supervision::{ChildError, StartChildError, SupervisorSpec};
use starlings::{
    Backoff, CacheChanged, CacheError, ChildInfo, GroupEvent, GroupsError, NamesError, NodeBuilder,
    RunError, StartNodeError, TaskRef, TimerRef, groups::Groups, names::Names,
};
use starlings_fixtures::assert_bounds;

assert_bounds! {
    [Debug + Send + Sync + 'static]: NodeBuilder;
    [Clone + Debug + Send + Sync + 'static]:
        Node, On, Groups, Names, Cache, ChildSpec, SupervisorSpec, Placement, Backoff;
    [Clone + Debug + Eq + Send + Sync + 'static]:
        ChildInfo, Down, Exit, NodeEvent, GroupEvent, CacheChanged, DownReason, ExitReason;
    [Clone + Debug + Ord + Hash + Send + Sync + 'static]:
        AnyPid, Pid<Supervisor>, NodeId, NodeInstance, MonitorRef, TaskRef, TimerRef;
    [Serialize + DeserializeOwned]:
        AnyPid, NodeId, NodeInstance, MonitorRef, ExitReason, DownReason, ChildInfo, Backoff,
        CallError, RefError, SpawnError, RunError, ChildError, StartChildError;
    [Error + Send + Sync + 'static]:
        CallError, CastError, RefError, SpawnError, RunError, ChildError, StartChildError, StartNodeError,
        ConnectError, GroupsError, NamesError, CacheError;
    [Future + Send + Unpin + 'static]: Monitor, PendingCall<u64>, Spawning<Supervisor>;
    [Send + Unpin]: Guest<u64>;
    [Send + Sync + Unpin + UnwindSafe + RefUnwindSafe]: Hosted<u64>;
}
