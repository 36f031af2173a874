//! For the reports, the metrics and the shell's commands: reading the state of a node.

use starlings_macros::forward_to;

pub use crate::diagnostics::handler_runs::HandlerRuns;
pub use crate::diagnostics::problems::ProblemSummary;
pub use crate::diagnostics::timings::{BUCKET_BOUNDS, TimingSummary};
pub use crate::node::inspect::{AwaitedCall, Seen};
use crate::node::labels::Labels;
pub use crate::remote::invoking::Invoker;
use crate::{AnyPid, ChildInfo, Node, NodeId, Origin, Pid, Supervisor};

#[forward_to(Node)]
pub trait NodeForInspection {
    fn read_timings(&self) -> Vec<TimingSummary>;
    fn each_actor(&self, visit: impl FnMut(Seen<'_>));
    fn visit_actor<T>(&self, serial: u64, visit: impl FnOnce(Seen<'_>) -> T) -> Option<T>;
    fn paused_on(&self, peer: &NodeId) -> usize;
    fn answers_awaited(&self) -> usize;
    fn unsupervised_owners(&self) -> Vec<AnyPid>;
    fn supervisor_owned_by(&self, owner: &AnyPid) -> Option<AnyPid>;
    fn own_labels(&self) -> &Labels;
    fn binding<T>(&self, from: &Origin, decode: impl FnOnce() -> T) -> T;
}

#[forward_to(Pid<Supervisor>)]
pub trait SupervisorForInspection {
    fn children_by_id(&self) -> impl Future<Output = Option<Vec<ChildInfo>>> + Send;
}
