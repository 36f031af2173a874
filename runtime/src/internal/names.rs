//! For the registry: process groups, cluster names and their standbys.

use std::fmt;
use std::time::Duration;

use starlings_macros::forward_to;

pub use crate::call::late_calls::is_behind;
pub use crate::call::open_calls::load_of;
pub use crate::codec::Check;
pub use crate::locator::{GroupId, Vacancy};
pub use crate::node::per_thread::LOOKUP_SHARDS;
pub use crate::node::registry::{Candidacy, NameClaim, RegistryPort};
pub use crate::remote::lookup::Broadcast;
use crate::{Actor, AnyPid, BoxFuture, Call, DeadLetterReason, ExitReason, MethodKey, Node, Spawn};

#[forward_to(Node)]
pub trait NodeForNames {
    fn set_registry(&self, registry: &'static dyn RegistryPort);
    fn note_group_member(&self, pid: &AnyPid);
    fn note_name_claim(&self, pid: &AnyPid);
    fn note_replaced(&self, pid: &AnyPid, scope: &str, name: &str);
    fn note_spared(&self, pid: &AnyPid, scope: &str, name: &str);
    fn ends_for_good(&self, pid: &AnyPid) -> bool;
    fn is_exiting(&self, pid: &AnyPid) -> bool;
    fn is_in_actor() -> bool;
    fn until_last_writes(&self) -> impl Future<Output = ()> + Send;
    fn exit_within(&self, pid: &AnyPid, reason: ExitReason, within: Duration);
    fn deliver_to_all(
        &self,
        pids: impl Iterator<Item = AnyPid>,
        key: MethodKey,
        check: Check<'_>,
        payload: &[u8],
    );
    fn note_supervisors_changed(&self, name: &str);
}

#[forward_to(AnyPid)]
pub trait PidForNames {
    fn is_in_own_zone(&self) -> bool;
}

#[forward_to(Call<A, R>)]
pub trait CallForNames<A: Actor, R: Send + 'static> {
    fn time_limit(&self) -> Duration;
}

#[forward_to(DeadLetterReason)]
pub trait DeadLetterReasonForNames {
    fn child_removed() -> Self;
}

#[forward_to(ExitReason)]
pub trait ExitReasonForNames {
    fn after_newer_claim(loser: &AnyPid, why: impl fmt::Display) -> Self;
}

#[forward_to(Spawn<A>)]
pub trait SpawnForNames<A: Actor> {
    fn before_init(
        self,
        admit: impl Fn(&AnyPid) -> BoxFuture<'static, bool> + Send + Sync + 'static,
    ) -> Self;
    fn time_left(&self) -> Duration;
    fn note_waited(&mut self, waited: Duration);
}
