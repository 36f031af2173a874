//! Keeps the sessions that names, groups and caches need, where nodes know each other by gossip and connect on first
//! use.
//!
//! A node that shares facts connects with all other members, since each of them may look for these facts. A node
//! without names, members or caches of its own adds no session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::Services;
use starlings_runtime::{ChildSpec, Cx, NodeInstance, Timeout, actor, spec};
use starlings_transport::{Transport, reconnect};

/// How often the members are compared with the sessions. A name registered meanwhile shows elsewhere that much later.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Looks until members are followed once more, which the transport may have given up. Count.
const LOOKS_AGAIN: u32 = 60;

/// The actor, to stand under the supervisor of the node's own services.
#[must_use]
pub fn contacts(transport: Arc<Transport>) -> ChildSpec {
    spec::<Contacts>(transport).id("contacts")
}

/// Follows the other members while this node shares facts.
#[derive(Debug)]
struct Contacts {
    transport: Arc<Transport>,
    followed: BTreeSet<NodeInstance>,
    looks: u32,
    timeout: Option<Timeout>,
}

/// It is time to look again.
#[derive(Debug)]
struct Elapsed;

#[actor(crate = starlings_runtime)]
impl Contacts {
    fn init(transport: Arc<Transport>, cx: &mut Cx<Self>) -> Self {
        let mut contacts = Self { transport, followed: BTreeSet::new(), looks: 0, timeout: None };
        contacts.look(cx);
        contacts
    }

    #[info]
    fn elapsed(&mut self, _elapsed: Elapsed, cx: &mut Cx<Self>) {
        self.look(cx);
    }
}

impl Contacts {
    fn look(&mut self, cx: &Cx<Self>) {
        let shares = Services::of(cx.node()).are_shared();
        let members = if shares { self.transport.members() } else { Vec::new() };
        let members: BTreeMap<_, _> = members.into_iter().collect();
        // First: a later life of the same node may be among the new ones.
        for member in self.followed.iter().filter(|member| !members.contains_key(member)) {
            self.transport.unfollow(&member.node);
        }
        self.looks = (self.looks + 1) % LOOKS_AGAIN;
        let is_due = |member| self.looks == 0 || !self.followed.contains(member);
        for (member, address) in members.iter().filter(|(member, _)| is_due(member)) {
            self.transport.follow(member.node.clone(), Some(address.clone()), reconnect());
        }
        self.followed = members.into_keys().collect();
        self.timeout = Some(cx.timeout(LOOK_INTERVAL, Elapsed));
    }
}
