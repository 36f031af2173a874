//! For the builder of `starlings` and the runner: assembling, starting and shutting down a node.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use starlings_macros::forward_to;

use crate::ingress::Ingress;
pub use crate::node::labels::{LabelError, Labels};
pub use crate::node::parts::NodeParts;
pub use crate::node::peers::HiddenNode;
use crate::remote::carrier::Carrier;
use crate::{AnyPid, Counters, Node, SupervisorSpec};

#[forward_to(Node)]
pub trait NodeForBuilder {
    fn ingress(&self) -> Ingress;
    fn set_system(&self, supervisor: &impl AsRef<AnyPid>) -> bool;
    fn set_joining(&self, is_joining: bool);
    fn set_carrier(&self, carrier: Arc<dyn Carrier>) -> bool;
    fn late_phase(&self) -> Option<&'static str>;
    fn end_requests(&self);
    fn limit_shutdown(&self, time: Duration);
    fn begin_shutdown(&self, drain_time: Option<Duration>);
    #[must_use]
    fn drain_with_requests(&self) -> impl Send + 'static;
    fn why_given_up(&self, supervisor: &AnyPid) -> Option<String>;
    fn is_backing_off(&self) -> bool;
}

#[forward_to(Counters)]
pub trait CountersForBuilder {
    fn set_refused_connections(&self, count: Arc<AtomicU64>);
}

#[forward_to(SupervisorSpec)]
pub trait SupervisorSpecForBuilder {
    #[must_use]
    fn backing_off(self) -> Self;
    fn durable_type(&self) -> Option<&'static str>;
}
