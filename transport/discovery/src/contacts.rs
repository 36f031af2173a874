//! Maintains the sessions that names, groups and caches need in a gossip cluster, where nodes otherwise connect on
//! first use.
//!
//! A node that shares facts connects to all other members, since any of them may look those facts up. A node without
//! names, group members or caches of its own adds no session.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use starlings_replication::Services;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{ChildSpec, Cx, Node, NodeInstance, Timeout, actor, spec};
use starlings_transport::internal::builder::{Transport, reconnect};

/// How often the member list is compared with the followed nodes. A name that is registered in between can take this
/// long to appear on other nodes. This is a poll, because a permanent waiter would slow down every change of a service.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Number of polls after which all members are followed again, since the transport may have given up on some.
const REFOLLOW_POLLS: u32 = 60;

/// Returns the actor's child spec, for the supervisor of the node's own services.
#[must_use]
pub fn contacts(transport: Arc<Transport>) -> ChildSpec {
    spec::<Contacts>(transport).id("contacts")
}

/// The number of members that [`meet_members`] dials at once, as many as the mesh does.
const DIALS_AT_ONCE: usize = 16;

/// Waits until gossip has listed the members, and then tries once to connect to each of them.
///
/// Gossip does not say which members have names or groups, so a node that needs to know them all has to ask every member.
pub async fn meet_members(node: &Node, transport: &Transport) {
    node.state_waiters().until(|| !transport.is_joining() || node.is_leaving()).await;
    let members = transport.members().into_iter();
    let mut queued = members.map(|(member, address)| transport.reach_member(member.node, address));
    let mut dials = Vec::new();
    poll_fn(|context| {
        loop {
            dials.extend(queued.by_ref().take(DIALS_AT_ONCE - dials.len()));
            let running = dials.len();
            dials.retain_mut(|dial| dial.as_mut().poll(context).is_pending());
            match dials.len() {
                0 if running == 0 => return Poll::Ready(()),
                pending if pending == running => return Poll::Pending,
                _ => {}
            }
        }
    })
    .await;
}

/// Follows the other members while this node shares facts.
#[derive(Debug)]
struct Contacts {
    transport: Arc<Transport>,
    followed: OrdSet<NodeInstance>,
    polls: u32,
    timeout: Option<Timeout>,
}

/// Timer message: the next poll is due.
#[derive(Debug)]
struct Elapsed;

#[actor(built_in = true, crate = starlings_runtime)]
impl Contacts {
    fn init(transport: Arc<Transport>, cx: &mut Cx<Self>) -> Self {
        let mut contacts = Self { transport, followed: OrdSet::new(), polls: 0, timeout: None };
        contacts.poll(cx);
        contacts
    }

    #[info]
    fn elapsed(&mut self, _elapsed: Elapsed, cx: &mut Cx<Self>) {
        self.poll(cx);
    }
}

impl Contacts {
    fn poll(&mut self, cx: &Cx<Self>) {
        let shares = Services::of(cx.node()).has_data_to_share();
        let members = if shares { self.transport.members() } else { Vec::new() };
        let members: OrdMap<_, _> = members.into_iter().collect();
        // Unfollow first, because the new members may include a later incarnation of the same node.
        for member in self.followed.iter().filter(|member| !members.contains_key(member)) {
            self.transport.unfollow(&member.node);
        }
        self.polls = (self.polls + 1) % REFOLLOW_POLLS;
        let is_due = |member| self.polls == 0 || !self.followed.contains(member);
        for (member, address) in members.iter().filter(|(member, _)| is_due(member)) {
            self.transport.follow(member.node.clone(), Some(address.clone()), reconnect());
        }
        self.followed = members.into_keys().collect();
        self.timeout = Some(cx.timeout(POLL_INTERVAL, Elapsed));
    }
}
