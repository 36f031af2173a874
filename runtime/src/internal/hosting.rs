//! For keyed actors: starting, draining and handing off instances, and routing messages to them. Cluster singletons share
//! the handoff and the routing.

use std::sync::Arc;
use std::time::Duration;

use starlings_macros::forward_to;

pub use crate::actor::HoldsKey;
pub use crate::actor::changes::Changes;
pub use crate::actor::start_and_exit::QueuedStart;
use crate::diagnostics::dead_letters::Recipient;
pub use crate::hosting::final_exit::FinalExit;
pub use crate::hosting::handoff::{Encoded, Handoff};
pub use crate::hosting::keyed_start::{Hosted, Notice, OnStart};
pub use crate::interface::expected_type;
pub use crate::locator::relay::{HostRequest, RelayedCall};
pub use crate::locator::{CAST_WAIT_MAX, Location, Locator, Namespace, Need, Retry, RouteChanges};
pub use crate::node::registry::ShardsPort;
pub use crate::proto::supervision::{LastOwner, Sight, Standing, Turns};
pub use crate::proto::timeouts::{INTRODUCTION_MAX, OWNER_WAIT_MAX};
pub use crate::routing::address::{Address, AddressSpace};
use crate::{
    Actor, AnyPid, Call, Cx, DeadLetterReason, Event, ExitReason, Node, Ref, Referable, Referent,
    SpawnError,
};

#[forward_to(Node)]
pub trait NodeForHosting {
    fn set_shards(&self, shards: &'static dyn ShardsPort);
    fn queue_start(&self, pid: &AnyPid) -> Option<QueuedStart>;
    fn drop_backlog(&self, to: Recipient<'_>, chunk: &Encoded, reason: &DeadLetterReason);
    fn set_final_exit(&self, pid: &AnyPid, final_exit: FinalExit);
    fn has_children(&self, pid: &AnyPid) -> bool;
    fn has_lost_conflict(&self, instance: &AnyPid) -> bool;
    fn start_hosted<A: Actor>(
        &self,
        args: impl FnOnce() -> A::Args,
        hosted: Hosted,
    ) -> Option<AnyPid>;
    fn kill_hosted(&self, pid: &AnyPid);
    fn drain_hosted(&self, pid: &AnyPid, terminate_time: Duration);
    fn stop_hosted(&self, pid: &AnyPid);
    fn start_wait_max(&self) -> Option<Duration>;
    fn notify_lazily(&self, pid: &AnyPid, event: impl Event, is_urgent: &dyn Fn() -> bool);
    fn is_draining(&self) -> bool;
    fn address_space<A: Actor>(
        &self,
        namespace: Namespace,
        locator: impl FnOnce() -> Arc<dyn Locator>,
    ) -> AddressSpace;
    fn flush_routers(&self) -> impl Future<Output = ()> + Send;
    fn finish_casts_to_keys(&self, host: &AnyPid, kind: &str) -> impl Future<Output = ()> + Send;
}

#[forward_to(AnyPid)]
pub trait PidForHosting {
    fn changes(&self) -> Option<Changes>;
    fn is_on_stopping_node(&self) -> bool;
}

#[forward_to(Call<A, R>)]
pub trait CallForHosting<A: Actor, R: Send + 'static> {
    fn retried_after_no_proc(self) -> Self;
}

#[forward_to(Cx<A>)]
pub trait CxForHosting<A: Actor> {
    fn lasting_name(&self) -> Option<(Arc<str>, Arc<str>)>;
    fn host_pid(&self) -> Option<AnyPid>;
}

#[forward_to(DeadLetterReason)]
pub trait DeadLetterReasonForHosting {
    fn no_resident() -> Self;
}

#[forward_to(ExitReason)]
pub trait ExitReasonForHosting {
    const NO_RESIDENT: &'static str;
    fn is_caused_by_passivation(&self) -> bool;
    fn advice_on_restart(&self) -> Option<&'static str>;
}

#[forward_to(Ref<A>)]
pub trait RefForHosting<A: ?Sized + Referent<Actor: Referable>> {
    fn from_address(address: Address) -> Self;
}

#[forward_to(SpawnError)]
pub trait SpawnErrorForHosting {
    fn is_no_resident(&self) -> bool;
}
