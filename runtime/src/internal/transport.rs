//! For the transport: a [`Carrier`] and its [`Outlet`]s send, and [`Ingress`] and [`SessionIngress`] receive.

use starlings_macros::forward_to;

pub use crate::codec::append_bytes;
pub use crate::ingress::batch::Batch;
pub use crate::ingress::{Ingress, ProtocolViolation, SessionIngress};
use crate::platform::Platform;
pub use crate::proto::lease::LeaseTerms;
pub use crate::remote::carrier::{Backlog, Carrier, Outlet, OutletError, SessionInfo, Urgency};
pub use crate::remote::lookup::encode_cast;
pub use crate::remote::route::KEPT_ENVELOPE_BYTES_MAX;
pub use crate::routing::wait_list::WaitList;
pub use crate::scheduling::coop_budget::Last;
use crate::{Envelope, LaneKey, Requeue};

#[forward_to(Envelope)]
pub trait EnvelopeForTransport {
    fn is_cast(&self) -> bool;
    fn set_cast(&mut self, is_cast: bool);
    fn is_request(&self) -> bool;
    fn is_owed(&self) -> bool;
    fn set_owed(&mut self, is_owed: bool);
    fn is_background(&self) -> bool;
    fn set_background(&mut self, is_background: bool);
}

#[forward_to(LaneKey)]
pub trait LaneKeyForTransport {
    const SERVICES: Self;
}

#[forward_to(Requeue)]
pub trait RequeueForTransport {
    fn spawn_on(platform: &Platform) -> Self;
}
