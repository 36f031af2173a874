//! For the tables: saved state, strong names, and the gates and side effects of durable actors.

use std::sync::Arc;
use std::time::Duration;

use starlings_macros::forward_to;

pub use crate::codec::by_name::rename_arguments;
#[cfg(feature = "named-values")]
pub use crate::codec::named::scan::take_named;
pub use crate::codec::parameters::ArgumentMatch;
use crate::diagnostics::dead_letters::Recipient;
pub use crate::hosting::effects::{
    Effects, HoldingEffects, after_commit, catch_handler, holds_effects, refuse_commit,
};
pub use crate::hosting::gate::{Admission, AskGate, Gate, HeldReply};
pub use crate::hosting::kept_store::{KeptChange, KeptMark, KeptRecords, KeptStore, OnKeptChanged};
use crate::node::registry::{RegistryPort, ShardsPort};
pub use crate::node::registry::{STRONG_NAME_WAIT, StrongNamesPort};
pub use crate::remote::sender::after_yield;
pub use crate::routing::detour::{BoxedReply, Detour};
pub use crate::routing::node_refs::without_node_refs;
use crate::routing::reference::Target;
use crate::{
    Actor, AnyPid, Cx, DeadLetterReason, ExitReason, Info, Node, NodeId, RefCall, WireError,
};

#[forward_to(Node)]
pub trait NodeForDurable {
    fn set_strong_names(&self, strong_names: &'static dyn StrongNamesPort);
    fn registry(&self) -> Option<&dyn RegistryPort>;
    fn shards(&self) -> Option<&dyn ShardsPort>;
    fn hosts_of(&self, actor: Recipient<'_>) -> Vec<AnyPid>;
    fn report_dead_letter(&self, to: Recipient<'_>, method: &str, reason: &DeadLetterReason);
    fn kill_for(&self, pid: &AnyPid, reason: ExitReason);
    fn has_lost_node(&self, node: &NodeId) -> bool;
    fn drain_time(&self) -> Duration;
    fn decode_with<T>(&self, decode: impl FnOnce() -> Result<T, WireError>) -> Result<T, String>;
    fn find_stopping_peers(&self) -> impl Future<Output = bool> + Send;
    fn has_stopping_peers(&self) -> bool;
}

#[forward_to(Cx<A>)]
pub trait CxForDurable<A: Actor> {
    fn has_next_event(&mut self) -> bool;
    fn take_next_event(&mut self) -> Option<Info>;
    fn note_method(&self, message: &A::Message);
    fn undo_effects(&self, effects: Effects);
    fn will_be_restarted(&self) -> bool;
    fn has_remote_parent(&self) -> bool;
    fn set_gate(&self, gate: Arc<dyn Gate>);
    fn can_hold_all_replies(&self) -> bool;
    fn gate<G: Gate>(&self) -> Option<Arc<G>>;
}

#[forward_to(RefCall<A, R>)]
pub trait RefCallForDurable<A: Actor, R> {
    fn counted_as(self, method: usize) -> Self;
    fn into_parts(self) -> (Target, A::Message, Duration);
}
