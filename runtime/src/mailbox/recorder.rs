//! A peer for tests, which records the pauses and resumes that it gets.

use std::fmt;
use std::sync::Arc;

use crate::codec::WireError;
use crate::codec::envelope::Envelope;
use crate::identity::{Incarnation, NodeInstance};
use crate::node::types::{PeerSchemas, Schemas};
use crate::reason::DownReason;
use crate::remote::carrier::{LaneKey, Outlet, OutletError, Urgency};
use crate::remote::peer::{Peer, Session};
use crate::remote::wire::{self, Header};
use crate::scheduling::BoxFuture;
use crate::sync::Mutex;

/// One entry for each pause (`true`) and resume (`false`).
pub(super) struct Recorder(Mutex<Vec<bool>>);

impl Recorder {
    /// A peer, and its session.
    pub(super) fn peer() -> (Arc<Peer>, Arc<Self>) {
        let instance =
            NodeInstance { node: "b@h".parse().expect("a name"), incarnation: Incarnation(1) };
        let peer = Arc::new(Peer::unbound(instance));
        let recorder = Arc::new(Self(Mutex::new(Vec::new())));
        let outlet = Arc::clone(&recorder) as Arc<dyn Outlet>;
        peer.install_session(Session::new(outlet, PeerSchemas::new(Schemas::default(), &[])));
        (peer, recorder)
    }

    pub(super) fn told(&self) -> Vec<bool> {
        self.0.lock().clone()
    }
}

impl Outlet for Recorder {
    fn send(
        &self,
        _: LaneKey,
        _: Urgency,
        encode: &mut dyn FnMut(&mut Envelope) -> Result<(), WireError>,
    ) -> Result<(), OutletError> {
        let mut envelope = Envelope::default();
        encode(&mut envelope).expect("it can be encoded");
        let (header, _) = wire::split(envelope.end()).expect("it is an envelope");
        self.0.lock().push(matches!(header, Header::Pause { .. }));
        Ok(())
    }

    fn ready(self: Arc<Self>, _: LaneKey) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn close(&self, _: DownReason) {}
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recorder")
    }
}
