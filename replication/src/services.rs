//! The services of one node: which of them run, and on which other nodes they run too.
//!
//! The node notifies this of sessions and of ends, before any actor: a program that has received a `Down` finds
//! the names of that actor free.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Once, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use starlings_runtime::{
    AnyPid, CallError, Follower, Node, NodeEvent, NodeId, NodeInstance, NodeParts,
};
use tokio::time::timeout;

use crate::driver::{Driver, Effects, Service};
use crate::proto::Input;
use crate::proto::batch::{self, Batch, MESSAGES_MAX, Need};
use crate::proto::directory::{Directory, Event};
use crate::proto::holding::{HOLDINGS, Holding};
use crate::server::{Server, ask};
use crate::until_ready::{until_answered, until_ready};

/// The local name of the server of the directory.
const DIRECTORY: &str = "starlings.services";

/// How long services may say goodbye while nobody answers, if they would lose nothing. 3 s: a message that was lost is
/// repeated within it.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// How long services may say goodbye. 20 s, in which other nodes take some 10 million entries that only this one has; and
/// less than the 30 s after which Kubernetes kills.
pub(crate) const LEAVE_MAX: Duration = Duration::from_secs(20);

/// What a goodbye that waits through silence leaves of the time until a shutdown kills. 2 s: one in which sessions end, and
/// one in which services stop and save.
const ENDING_TIME: Duration = Duration::from_secs(2);

/// Has services say goodbye, all at once, for [`LEAVE_MAX`] at most. It also waits for those whose goodbye another
/// caller has begun. The first caller that stops waiting for a service ends its goodbye for all.
///
/// Silence does not show that a peer is gone: one blocked thread of either node causes it. While data would be lost, the
/// heartbeats of the session decide that.
pub(crate) async fn leave(node: &Node, services: &[Arc<dyn Service>]) {
    let leaving: Vec<_> = services.iter().filter(|service| service.leave()).collect();
    let has_left = || leaving.iter().all(|service| service.has_left());
    let taken = || leaving.iter().fold(0_u64, |sum, it| sum.wrapping_add(it.taken()));
    let waits_on = || {
        node.time_to_kill().is_none_or(|time| time > ENDING_TIME)
            && leaving.iter().any(|service| service.would_lose())
    };
    let have_left = async {
        while !has_left() {
            let before = taken();
            let is_answered = || has_left() || taken() != before;
            if !until_answered(SILENCE_MAX, is_answered).await {
                until_ready(|| is_answered() || !waits_on()).await;
                if !is_answered() {
                    return false;
                }
            }
        }
        true
    };
    let time = node.time_to_kill().map_or(LEAVE_MAX, |time| time.min(LEAVE_MAX));
    if timeout(time, have_left).await != Ok(true) {
        let waiting = leaving.iter().filter(|service| !service.has_left());
        let services: Vec<_> = waiting.map(|service| service.name()).collect();
        tracing::warn!(node = %node.name(), ?services,
            "stopping replication before the peers have received all of this node's changes: data that exists only on this node may be lost");
    }
    for service in leaving {
        service.on_left();
    }
}

/// Lets the nodes that connect to this one see that its services understand each other.
pub fn announce(parts: &mut NodeParts) {
    parts.announce::<Server>();
}

/// What the services of a node hold, this one or another.
///
/// # Errors
/// Any [`CallError`]; `NoProc` if that node shares nothing by services.
pub async fn holdings(node: &Node, of: &NodeId) -> Result<Vec<Holding>, CallError> {
    let question = Batch::of(HOLDINGS, Need::Required, &());
    let answer = ask(node, of, DIRECTORY, question).await?;
    Ok(batch::read(&answer).unwrap_or_default().iter().filter_map(Holding::read).collect())
}

/// How long [`Services::met`] waits for connected nodes that do not say what they share. 5 s, as long as `connect` does.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long [`Services::known`] waits. 1 s: enough for what a loaded node answers, and a peer that is silent does not keep
/// a program from opening a cache.
const KNOWN_WAIT_MAX: Duration = Duration::from_secs(1);

/// The services of one node.
#[derive(Debug)]
pub struct Services {
    node: Node,
    directory: Arc<Driver<Directory, Opened>>,
    follows: Once,
    search: OnceLock<Search>,
    /// The servers that this node has asked, by connected node and name.
    servers: Mutex<BTreeMap<NodeId, BTreeMap<String, AnyPid>>>,
}

/// Whether a node has looked for all others that it is to meet at first.
struct Search(Box<dyn Fn(&Node) -> bool + Send + Sync>);

impl fmt::Debug for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Search")
    }
}

/// The services that run, by name.
#[derive(Debug, Default)]
struct Opened {
    all: RwLock<BTreeMap<String, Arc<dyn Service>>>,
    /// Those that want to know of the ends of remote actors.
    followers: RwLock<BTreeMap<String, Arc<dyn Service>>>,
}

impl Opened {
    fn add(&self, service: &Arc<dyn Service>) {
        let name = service.name().to_owned();
        if service.follows_remote() {
            self.followers.write().insert(name.clone(), Arc::clone(service));
        }
        self.all.write().insert(name, Arc::clone(service));
    }

    fn remove(&self, name: &str) {
        self.all.write().remove(name);
        self.followers.write().remove(name);
    }

    fn each(&self) -> Vec<Arc<dyn Service>> {
        self.all.read().values().cloned().collect()
    }
}

impl Effects<Directory> for Opened {
    fn on_event(&self, _: &Node, _: &mut Directory, event: Event) {
        let service = self.all.read().get(&event.service).cloned();
        if let Some(service) = service {
            match event.version {
                Some(version) => service.handle(Input::Up { home: event.home, version }),
                None => service.handle(Input::Down(event.home.instance())),
            }
        }
    }

    fn answer(
        &self,
        _: &Arc<Driver<Directory, Self>>,
        _: &NodeInstance,
        question: &[u8],
    ) -> Vec<u8> {
        let question = batch::read(question).unwrap_or_default();
        if question.first().is_none_or(|question| question.number != HOLDINGS) {
            return Vec::new();
        }
        let mut answer = Batch::default();
        let services = self.each().into_iter().take(MESSAGES_MAX);
        services.for_each(|service| service.holding().write(&mut answer));
        answer.into_bytes().into()
    }
}

impl Services {
    /// The services of a node.
    #[must_use]
    pub fn of(node: &Node) -> Arc<Self> {
        node.extension(|| {
            let (name, machine) = (DIRECTORY.to_owned(), Directory::new(home(node)));
            let directory = Driver::new(node, name, 1, machine, Opened::default());
            let (follows, search) = (Once::new(), OnceLock::new());
            Self { node: node.clone(), directory, follows, search, servers: Mutex::default() }
        })
    }

    /// The server of the directory, which has to start before those of all services.
    #[must_use]
    pub fn child() -> starlings_runtime::ChildSpec {
        crate::server::child("services", |node| {
            let services = Self::of(node);
            services.follows.call_once(|| services.follow());
            Arc::clone(&services.directory) as Arc<dyn Service>
        })
    }

    /// Whether a service of this node has something to share.
    #[must_use]
    pub fn are_shared(&self) -> bool {
        self.directory.effects().each().iter().any(|service| service.needs(self.node.instance()))
    }

    /// Sets how this is found out: whether the node has looked for all others that it is to meet at first, and has
    /// tried to connect with them. Without it, it has nobody to look for.
    pub fn set_search(&self, is_over: impl Fn(&Node) -> bool + Send + Sync + 'static) {
        let _ = self.search.set(Search(Box::new(is_over)));
    }

    /// Whether that is so.
    #[must_use]
    pub fn have_searched(&self) -> bool {
        self.search.get().is_none_or(|Search(is_over)| is_over(&self.node))
    }

    /// Waits until the node has looked for others, and those that it found have said what they share, or have been
    /// silent for `SHARED_WAIT_MAX`. After that, a service that knows no other replica is alone.
    pub async fn met(&self) {
        until_ready(|| self.have_searched()).await;
        let _ = timeout(SHARED_WAIT_MAX, until_ready(|| self.node.is_informed())).await;
    }

    /// Waits until all connected nodes know which services this one runs, and this one knows which they ran before, or
    /// until they have been silent for `KNOWN_WAIT_MAX`.
    pub async fn known(&self) {
        let is_known = || self.directory.read(Directory::is_known);
        let _ = timeout(KNOWN_WAIT_MAX, until_ready(is_known)).await;
    }

    /// Whether the services have everything that connected nodes had to share at first.
    #[must_use]
    pub fn are_ready(&self) -> bool {
        self.directory.effects().each().iter().all(|service| service.is_ready())
    }

    /// Whether all connected nodes have what the services say about actors of this one: names and groups.
    #[must_use]
    pub fn are_actors_known(&self) -> bool {
        let mut services = self.directory.effects().each().into_iter();
        services.all(|service| !service.follows_remote() || service.holding().behind.is_empty())
    }

    /// Has all services say goodbye while the sessions still stand: see [`Input::Leaving`]. They refuse commands from
    /// then on, and other nodes see them run until the sessions end.
    pub async fn leave(&self) {
        leave(&self.node, &self.directory.effects().each()).await;
    }

    /// The connected nodes that run a service, by the local name of its server.
    #[must_use]
    pub fn nodes_of(&self, service: &str) -> Vec<NodeInstance> {
        self.directory.read(|directory| directory.nodes_of(service))
    }

    /// What the services of this node hold.
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        self.directory.effects().each().iter().map(|service| service.holding()).collect()
    }

    pub(crate) fn server_of(&self, node: &NodeId, name: &str) -> Option<AnyPid> {
        self.servers.lock().get(node)?.get(name).cloned()
    }

    pub(crate) fn note_server(&self, name: &str, server: &AnyPid) {
        let node = server.node();
        self.servers
            .lock()
            .entry(node.clone())
            .or_default()
            .insert(name.to_owned(), server.clone());
        // The session may have ended before, and its end has removed nothing.
        if !self.node.is_alive(server) {
            self.servers.lock().remove(node);
        }
    }

    /// Opens a service, unless the node is closing: a server that restarts then must not undo the goodbye of its service.
    pub(crate) fn open(&self, service: &Arc<dyn Service>) {
        if self.node.is_closing() {
            return;
        }
        service.set_open(true);
        if service.name() == DIRECTORY {
            return;
        }
        self.directory.effects().add(service);
        self.directory.apply(|directory, _, outbox| {
            if directory.open(service.name(), service.version(), outbox).is_err() {
                tracing::error!(
                    service = service.name(),
                    "cannot announce a cache or scope to other nodes, because this node already runs too many: use fewer caches or scopes"
                );
            }
        });
    }

    pub(crate) fn close(&self, service: &Arc<dyn Service>) {
        service.set_open(false);
        self.directory.apply(|directory, _, outbox| directory.close(service.name(), outbox));
        self.directory.effects().remove(service.name());
    }

    fn follow(self: &Arc<Self>) {
        let services = Arc::downgrade(self);
        self.node.hold_while(move |peer| {
            let services = services.upgrade();
            services.is_some_and(|s| s.directory.effects().each().iter().any(|s| s.needs(peer)))
        });
        // The node keeps this for as long as it runs, and the services keep the node.
        let following = Following { services: Arc::downgrade(self), strangers: Mutex::default() };
        self.node.follow(Arc::new(following));
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.directory.lacks(peer)
            || self.directory.effects().each().iter().any(|service| service.lacks(peer))
    }
}

/// A pid of this node, from which pids of its actors are made.
#[must_use]
pub fn home(node: &Node) -> AnyPid {
    home_of(node, node.instance())
}

/// A pid of a node, from which pids of others of its actors are made.
fn home_of(node: &Node, instance: &NodeInstance) -> AnyPid {
    node.bind(&AnyPid::unbound(instance.clone(), 0))
}

/// Hears of sessions and of the ends of remote actors.
#[derive(Debug)]
struct Following {
    services: Weak<Services>,
    /// Nodes of which it was logged that they share nothing with this one. Bounded by [`STRANGERS_MAX`].
    strangers: Mutex<std::collections::BTreeSet<NodeId>>,
}

/// Nodes of earlier builds that are logged, each once. Count.
const STRANGERS_MAX: usize = 1024;

impl Following {
    /// Nodes built before the services had a format that can grow.
    fn note_stranger(&self, node: &Node, peer: &NodeInstance) {
        let mut strangers = self.strangers.lock();
        if strangers.len() < STRANGERS_MAX && strangers.insert(peer.node.clone()) {
            drop(strangers);
            tracing::warn!(node = %node.name(), peer = %peer.node,
                "the peer runs a release that is too old to share names, groups or caches with this node: upgrade the peer");
        }
    }
}

impl Follower for Following {
    fn on_node(&self, event: &NodeEvent) {
        let Some(services) = self.services.upgrade() else { return };
        if let NodeEvent::Down { peer, .. } = event {
            services.servers.lock().remove(&peer.node);
        }
        match event {
            NodeEvent::Up { peer, hidden: false } => {
                if services.node.knows_methods_of::<Server>(peer) {
                    let home = home_of(&services.node, peer);
                    services.directory.handle(Input::Up { home, version: 1 });
                } else {
                    self.note_stranger(&services.node, peer);
                }
            }
            NodeEvent::Down { peer, hidden: false, .. } => {
                services.directory.handle(Input::Down(peer));
            }
            NodeEvent::Up { .. } | NodeEvent::Down { .. } => {}
        }
    }

    fn on_end(&self, pid: &AnyPid) {
        if let Some(services) = self.services.upgrade() {
            let followers: Vec<_> =
                services.directory.effects().followers.read().values().cloned().collect();
            followers.iter().for_each(|service| service.handle(Input::Ended(pid)));
        }
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.services.upgrade().is_some_and(|services| services.lacks(peer))
    }
}

#[cfg(test)]
mod tests;
