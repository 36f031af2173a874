//! Broadcasts to a group: one message goes to each node, which delivers it to its own members.
//!
//! This is a separate service, so that a burst of casts fills only its mailbox and delays neither joins nor
//! registrations.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use serde_bytes::{ByteBuf, Bytes};
use starlings_replication::internal::proto::batch::{Batch, Message, Need};
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_replication::{Driver, Effects, Service, cast, child};
use starlings_runtime::internal::names::{Check, NodeForNames};
use starlings_runtime::internal::services::{NodeForServices, Problem};
use starlings_runtime::{CastError, ChildSpec, MethodKey, Node, NodeInstance};

use super::Groups;
use crate::key::Key;

/// The local name of the service.
const FANOUT: &str = "starlings.fanout";

/// The message number of a broadcast.
const CAST: u32 = 1;

/// How many [`FinishedGroups`] are remembered. A broadcast meets one only while the news of its member's exit is on its way,
/// and is counted as lost if more groups than this finish meanwhile.
const FINISHED_GROUPS_MAX: usize = 256;

/// The groups from which the last local member to leave has ended for good, the latest last.
#[derive(Debug, Default)]
pub(super) struct FinishedGroups(Mutex<VecDeque<Key>>);

impl FinishedGroups {
    pub(super) fn on_left(&self, group: &Key, ends_for_good: bool) {
        let mut groups = self.0.lock();
        groups.retain(|other| other != group);
        if ends_for_good {
            groups.push_back(group.clone());
        }
        if groups.len() > FINISHED_GROUPS_MAX {
            groups.pop_front();
        }
    }

    fn contains(&self, group: &Key) -> bool {
        self.0.lock().contains(group)
    }
}

/// An encoded cast to a group.
pub(super) struct Cast<'a> {
    pub(super) scope: &'a str,
    pub(super) group: &'a Key,
    pub(super) method: MethodKey,
    pub(super) check: Check<'a>,
    pub(super) payload: &'a [u8],
}

impl Cast<'_> {
    /// Sends the cast to the members on one node.
    pub(super) fn send(&self, node: &Node, to: &NodeInstance) -> Result<(), CastError> {
        if to == node.instance() {
            self.deliver(node);
            return Ok(());
        }
        let body = (self.scope, self.group, self.method, Bytes::new(self.payload));
        // The check goes last, because it was appended to the format.
        let body = (body, Bytes::new(self.check.0));
        cast(node, &to.node, FANOUT, Batch::of(CAST, Need::Required, &body))
    }

    /// Delivers the cast to the members on this node.
    fn deliver(&self, node: &Node) {
        let group = self.group.as_str();
        let groups = Groups::find(node, self.scope);
        let members = groups.as_ref().map(|groups| groups.local_snapshot(group));
        let members = members.unwrap_or_default();
        let has_finished = |groups: Groups| groups.0.effects().finished.contains(self.group);
        if members.is_empty() && !groups.is_some_and(has_finished) {
            let why = format_args!("group {group}");
            let problem = Problem::loss("NoMember", self.scope, &why).described(
                "the broadcasts arrived after their group's last member on this node had exited or left",
            );
            node.report_problem(problem);
        }
        node.deliver_to_all(members.iter(), self.method, self.check, self.payload);
    }
}

/// Returns the child spec of the server that receives broadcasts, for the supervisor of the node's own services.
#[must_use]
pub fn fanout() -> ChildSpec {
    child("fanout", |node| {
        let name = FANOUT.to_owned();
        Driver::new(node, name, 1, Receiver, Deliver) as Arc<dyn Service>
    })
}

/// The state machine that decodes incoming casts.
#[derive(Debug)]
struct Receiver;

/// A cast from another node.
#[derive(Debug, Deserialize)]
struct Received {
    scope: String,
    group: Key,
    method: MethodKey,
    payload: ByteBuf,
    /// Follows the other fields, and is decoded separately.
    #[serde(skip)]
    check: ByteBuf,
}

impl Received {
    fn read(message: &Message<'_>) -> Option<Self> {
        let (mut cast, rest) = message.read::<Self>()?;
        if !rest.is_empty() {
            cast.check = Message { body: rest, ..*message }.read()?.0;
        }
        Some(cast)
    }
}

impl Machine for Receiver {
    type Event = Received;

    fn handle(&mut self, _: Duration, input: Input<'_>, outbox: &mut Vec<Output<Received>>) {
        if let Input::Received { from, message } = input {
            if message.number != CAST {
                outbox.extend(Output::unknown(from, &message));
            } else if let Some(cast) = Received::read(&message) {
                outbox.push(Output::Event(cast));
            } else {
                outbox.push(Output::refusal(from, &message, "the cast to a group is malformed"));
            }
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
        let Received { scope, group, method, payload, check } = &event;
        Cast { scope, group, method: *method, check: Check(check), payload }.deliver(node);
    }
}
