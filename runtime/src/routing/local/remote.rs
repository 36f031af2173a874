//! The locator of the local names and the children of other nodes.
//!
//! It asks the address's node whenever a router needs an instance, and asks again with a backoff while there is none. So that
//! node keeps no state for a `Ref`, and an unused `Ref` keeps no session open. That node announces the exit of an instance
//! that it has named. A router that misses this learns of the exit when its next message is refused or returned.
//!
//! A local name outlives an incarnation of its node, but a child does not.

use std::future::pending;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::NodeAddress;
use super::lookups::{Prospect, Whereabouts};
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::identity::NodeId;
use crate::interface::Referent;
use crate::locator::{Location, Locator, Need, Retry};
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::node::names::{NAME_BYTES_MAX, RegisterError};
use crate::ordered::OrdMap;
use crate::remote::name_lookups::LocatedExits;
use crate::remote::on::On;
use crate::remote::questions::STALL_TIMEOUT;
use crate::remote::wire::Header;
use crate::routing::address::{Address, Space};
use crate::routing::reference::{Addressable, Ref};
use crate::scheduling::BoxFuture;
use crate::scheduling::first::first;

/// The most addresses without an instance whose latest answer is remembered. A forgotten one is asked for again.
const VACANCIES_MAX: usize = 16_384;

#[derive(Debug)]
struct RemoteLocator {
    node: Node,
    exits: Arc<LocatedExits>,
    vacancies: Mutex<OrdMap<String, Answered>>,
}

/// The latest answer for an address that has no instance.
#[derive(Debug, Clone, Copy)]
struct Answered {
    prospect: Prospect,
    at: Instant,
}

impl On {
    /// Returns a [`Ref`] to the actor that has this local name on the selected node now, or will have it later, like Erlang's
    /// `{Name, Node}`. It equals the `Ref` that [`Node::get`] returns on that node.
    ///
    /// It follows restarts of the actor and of its node, and connects to the node when it is used. While the name has no actor
    /// or the node cannot be reached, calls wait until their timeout and then fail with `Unavailable`, and casts are queued.
    #[must_use]
    pub fn get<A: ?Sized + Referent<Actor: Addressable>>(&self, name: &str) -> Ref<A> {
        let key = NodeAddress { node: self.place.as_str(), child: None, name }.to_string();
        Ref::from_address(self.node.address_on_node(ActorType::of::<A::Actor>(), &key))
    }
}

impl Node {
    /// Returns the address for the text of a [`NodeAddress`]. On its own node, that shares the router of the original `Ref`,
    /// so the messages through both stay in order.
    pub(in crate::routing) fn address_on_node(
        &self,
        actor: &'static ActorType,
        key: &str,
    ) -> Address {
        if let Some(NodeAddress { node, child, name }) = NodeAddress::parse(key)
            && node == self.name().as_str()
        {
            let Some(child) = child else { return self.local_names(actor).address(name) };
            if let Some(listed) = self.listed_child(child) {
                return listed.address;
            }
        }

        let locator = || RemoteLocator {
            node: self.clone(),
            exits: LocatedExits::of(self),
            vacancies: Mutex::default(),
        };
        self.shared_space(actor, Space::OtherNodes, &mut || Some(Arc::new(locator()))).address(key)
    }
}

impl RemoteLocator {
    /// Asks the address's node until there is an instance. Returns `None` if that node says that there will be none.
    async fn search(&self, key: &str) -> Option<Location> {
        let mut retry = Retry::default();
        while !self.is_gone(key) {
            match self.ask(key).await {
                Ok(location) => {
                    self.vacancies.lock().remove(key);
                    return Some(location);
                }
                Err(Prospect::Removed) => {
                    self.note_vacant(key, Prospect::Removed);
                    break;
                }
                Err(prospect) => self.note_vacant(key, prospect),
            }
            retry.wait(pending()).await;
        }
        None
    }

    /// Completes once a change of the connected nodes shows that the address is gone. A search may be dialling by then.
    async fn until_gone(&self, key: &str) {
        // Subscribe first, so that a goodbye during the check is not missed.
        let mut events = self.node.node_events();
        while !self.is_gone(key) {
            let _ = events.recv().await;
        }
    }

    /// Whether the address is a child of an incarnation that has ended.
    fn has_supervisor_left(&self, key: &str) -> bool {
        let Some(NodeAddress { node, child: Some(child), .. }) = NodeAddress::parse(key) else {
            return false;
        };
        node.parse().is_ok_and(|host| self.node.has_ended(&host, child.incarnation))
    }

    /// Asks the address's node once. Returns the instance, or else whether there will be one.
    async fn ask(&self, key: &str) -> Result<Location, Prospect> {
        let address = NodeAddress::parse(key).ok_or(Prospect::Removed)?;
        let host: NodeId = address.node.parse().map_err(|_| Prospect::Removed)?;
        if host == *self.node.name() {
            // Only a child that is no longer listed has no address of its own here.
            return Err(Prospect::Removed);
        }

        // The version is read first, because the host may free the name while its answer is on the way.
        let peer = self.node.reach(&host).await.map_err(|_| Prospect::Unknown)?;
        let mut version = peer.names_version();
        let question = |call| Header::Locate { call, address: key.to_owned() };
        let pid = match peer.ask_for(&self.node, &question).await.ok_or(Prospect::Unknown)? {
            Whereabouts::Running(pid) => pid,
            Whereabouts::Vacant(prospect) => return Err(prospect),
        };

        // A child may run on another node than its supervisor.
        if *pid.node() != host {
            if !pid.is_local() {
                self.node.reach(pid.node()).await.map_err(|_| Prospect::Unknown)?;
            }
            version = pid.home().names_version();
        }

        version += self.exits.version(&pid);

        // The notice of an exit may be on its way. `has_started` makes a sender that wants only the pid ask again.
        Ok(Location { pid, has_started: false, version, until: None })
    }

    fn answered(&self, key: &str) -> Option<Answered> {
        self.vacancies.lock().get(key).copied()
    }

    fn prospect(&self, key: &str) -> Option<Prospect> {
        Some(self.answered(key)?.prospect)
    }

    /// Records an answer, and tells the routers if it changes whether their casts expire.
    fn note_vacant(&self, key: &str, prospect: Prospect) {
        let mut vacancies = self.vacancies.lock();
        if vacancies.len() >= VACANCIES_MAX {
            *vacancies = OrdMap::new();
        }
        let before = vacancies.insert(key.to_owned(), Answered { prospect, at: Instant::now() });
        drop(vacancies);

        let was_supervised = before.is_some_and(|before| before.prospect == Prospect::Supervised);
        if was_supervised != (prospect == Prospect::Supervised) {
            for router in self.node.routers_of(&Space::OtherNodes, key) {
                router.wake_driver();
            }
        }
    }
}

impl Locator for RemoteLocator {
    fn check(&self, key: &str) -> Result<(), RefError> {
        let Some(NodeAddress { node, child, name }) = NodeAddress::parse(key) else {
            let why = "the address of a local name or a child must begin with its node";
            return Err(RefError::BadAddress(why.to_owned()));
        };
        node.parse::<NodeId>().map_err(|error| RefError::BadAddress(error.to_string()))?;

        if child.is_none() && (name.is_empty() || name.len() > NAME_BYTES_MAX) {
            return Err(RefError::BadAddress(RegisterError::BadName.to_string()));
        }
        Ok(())
    }

    fn locate<'a>(&'a self, key: &'a str, _: Need) -> BoxFuture<'a, Result<Location, RefError>> {
        Box::pin(async move {
            let gone = async {
                self.until_gone(key).await;
                None
            };
            if let Some(location) = first(gone, self.search(key)).await {
                return Ok(location);
            }

            // Spend budget, or a retry loop would never yield.
            tokio::task::coop::consume_budget().await;
            Err(CallError::NoProc.into())
        })
    }

    fn is_current(&self, _: &str, location: &Location) -> bool {
        let home = location.pid.home();
        let version = home.names_version() + self.exits.version(&location.pid);
        home.is_own() || (home.has_session() && version == location.version)
    }

    fn changed<'a>(&'a self, _: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(pending())
    }

    /// An address that nobody has asked for lately may have an instance.
    fn has_candidates(&self, key: &str) -> bool {
        self.answered(key).is_none_or(|answered| answered.at.elapsed() > STALL_TIMEOUT)
    }

    fn is_supervised(&self, key: &str) -> bool {
        self.prospect(key) == Some(Prospect::Supervised)
    }

    /// An actor has its local name during `init`, whereas a child is found only after that.
    fn needs_start_check(&self, key: &str) -> bool {
        NodeAddress::parse(key).is_some_and(|address| address.child.is_none())
    }

    fn is_gone(&self, key: &str) -> bool {
        self.prospect(key) == Some(Prospect::Removed) || self.has_supervisor_left(key)
    }
}
