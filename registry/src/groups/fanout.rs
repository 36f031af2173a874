//! Casts to all members of a group: one message for each node, which delivers it to its own members.
//!
//! This is a service of its own. A burst of casts fills its mailbox, and holds up neither joins nor registrations.

use std::sync::Arc;
use std::time::Duration;

use serde_bytes::Bytes;
use starlings_replication::proto::batch::{Batch, Need};
use starlings_replication::proto::{Input, Machine, Output};
use starlings_replication::{Driver, Effects, Service, cast, child};
use starlings_runtime::{CastError, ChildSpec, MethodKey, Node, NodeInstance};

use super::Groups;
use crate::key::Key;

/// The local name of the service.
const FANOUT: &str = "starlings.fanout";

/// The number of its message.
const CAST: u32 = 1;

/// An encoded cast to a group.
pub(super) struct Cast<'a> {
    pub(super) scope: &'a str,
    pub(super) group: &'a Key,
    pub(super) cast: (MethodKey, Vec<u8>),
}

impl Cast<'_> {
    /// Sends the cast to the members on one node.
    pub(super) fn send(&self, node: &Node, to: &NodeInstance) -> Result<(), CastError> {
        let (method, payload) = &self.cast;
        if to == node.instance() {
            deliver(node, self.scope, self.group, *method, payload);
            return Ok(());
        }
        let body = (self.scope, self.group, method, Bytes::new(payload));
        cast(node, &to.node, FANOUT, Batch::of(CAST, Need::Required, &body))
    }
}

fn deliver(node: &Node, scope: &str, group: &Key, method: MethodKey, payload: &[u8]) {
    let groups = Groups::find(node, scope);
    for pid in groups.map(|groups| groups.local_members(group.as_str())).unwrap_or_default() {
        node.deliver_encoded(&pid, method, payload);
    }
}

/// The server that takes casts to groups of this node, to stand under the supervisor of the node's own services.
#[must_use]
pub fn fanout() -> ChildSpec {
    child("fanout", |node| {
        let name = FANOUT.to_owned();
        Driver::new(node, name, 1, Receiver, Deliver) as Arc<dyn Service>
    })
}

/// Reads casts.
#[derive(Debug)]
struct Receiver;

/// A cast that came in: scope, group, method, payload.
type Received = (String, Key, MethodKey, Vec<u8>);

impl Machine for Receiver {
    type Event = Received;

    fn handle(&mut self, _: Duration, input: Input<'_>, outbox: &mut Vec<Output<Received>>) {
        if let Input::Received { from, message } = input {
            let cast = (message.number == CAST)
                .then(|| message.read::<(String, Key, MethodKey, serde_bytes::ByteBuf)>());
            outbox.extend(match cast {
                None => Output::unknown(from, &message),
                Some(None) => Some(Output::refusal(from, &message, "the cast is malformed")),
                Some(Some(((scope, group, method, payload), _))) => {
                    Some(Output::Event((scope, group, method, payload.into_vec())))
                }
            });
        }
    }

    fn deadline(&self) -> Option<Duration> {
        None
    }
}

/// Delivers casts.
#[derive(Debug)]
struct Deliver;

impl Effects<Receiver> for Deliver {
    fn on_event(&self, node: &Node, _: &mut Receiver, event: Received) {
        let (scope, group, method, payload) = event;
        deliver(node, &scope, &group, method, &payload);
    }
}
