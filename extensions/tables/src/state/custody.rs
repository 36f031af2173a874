//! Whether this node may own the saved state of an actor type. It may not if the type's hosts keep that state in another store,
//! if it is cut off from most of them, or if it alone cannot reach the store. It then gives the type up.
//!
//! The owner of each record remains the fence, so a wrong verdict cannot lose an acknowledged write.
//!
//! | file | holds |
//! |---|---|
//! | `stores` | the decisions on whose store is the type's, and on who alone has lost it |
//! | `asking` | the questions and answers of the hosts |
//! | `sharing` | whether the hosts of another type have this node's store |
//! | `partitions` | the decisions on which side of a partition has the type |
//! | `host_list` | the store's list of the type's hosts |
//!
//! A lease for each shard would make a failover take 11 s instead of a second or less. With a list of hosts in the store, the
//! larger side of a partition needs no write to continue.

mod asking;
mod host_list;
mod partitions;
mod sharing;
mod stores;

use std::mem::replace;
use std::pin::pin;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::durable::{AskGate, NodeForDurable};
use starlings_runtime::internal::hosting::NodeForHosting;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::{NodeForServices, PidForServices, Problem, Recipient};
use starlings_runtime::{AnyPid, Escaped, Node};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::error::TableError;
use crate::proto::{HEARTBEAT, NoQuorumCause, WAIT_MAX};
use crate::service::Tables;
use crate::store::StateKey;
pub use asking::child;
use partitions::{Presence, Side, SideVerdict, Sight};
pub(crate) use sharing::may_have_other_store;
use stores::{Role, StoreVerdict, Stores};

/// What the hosts place as a whole: a keyed actor type, or one singleton. Its variants are sent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum SavedType {
    Kind(String),
    Singleton(String),
}

/// The types whose state this node has been asked to load.
#[derive(Default)]
struct Custodies(RwLock<OrdMap<SavedType, Arc<Custody>>>);

pub(super) struct Custody {
    of: SavedType,
    inner: Mutex<Inner>,
    /// Held while a verdict is acted on, so that an older one cannot overtake it.
    acting: Mutex<()>,
    /// Notified after each round of questions, and after each read of the list.
    changed: Notify,
}

#[derive(Default)]
struct Inner {
    /// The latest instance of a singleton. Those of a kind are stopped by its host.
    singleton: Option<AnyPid>,
    stores: Stores,
    side: Side,
    /// The role that the node has last acted on.
    role: Role,
    /// Whether [`Custody::leave`] has run.
    has_left: bool,
}

impl SavedType {
    pub(super) fn of(StateKey { kind, key }: &StateKey) -> Self {
        if kind.is_empty() {
            Self::Singleton(key.to_string())
        } else {
            Self::Kind(kind.to_string())
        }
    }

    fn name(&self) -> &str {
        let (Self::Kind(name) | Self::Singleton(name)) = self;
        name
    }

    /// The key of its list of hosts. No kind contains a slash.
    fn id(&self) -> String {
        match self {
            Self::Kind(kind) => kind.clone(),
            Self::Singleton(name) => format!("/{name}"),
        }
    }

    fn hosts(&self, node: &Node) -> Vec<AnyPid> {
        let kind = matches!(self, Self::Kind(_)).then(|| self.name());
        node.hosts_of(Recipient { kind, name: self.name() })
    }

    /// Its hosts on the other connected nodes.
    fn other_hosts(&self, node: &Node) -> Vec<AnyPid> {
        let mut hosts = self.hosts(node);
        hosts.retain(|host| host.instance() != node.instance());
        hosts
    }
}

impl Custody {
    /// Returns the custody of a type, and starts its task if it is new.
    pub(super) fn of(node: &Node, of: SavedType) -> Arc<Self> {
        let all = node.extension(Custodies::default);
        let known = all.0.read().get(&of).cloned();
        let new = |of: &SavedType| {
            let (inner, acting, changed) = Default::default();
            let custody = Arc::new(Self { of: of.clone(), inner, acting, changed });
            let (own, tables) = (Arc::clone(&custody), Tables::of(node));
            node.run(async move {
                tokio::select! {
                    biased;
                    () = own.drive_questions(tables.node()) => {}
                    () = own.drive_list(&tables) => {}
                }
            });
            custody
        };
        known.unwrap_or_else(|| Arc::clone(all.0.write().entry(of).or_insert_with_key(new)))
    }

    /// Waits until an instance may take its state over.
    pub(super) async fn admit(&self, tables: &Tables, instance: &AnyPid) -> Result<(), TableError> {
        let node = tables.node();
        let verdict = || {
            let mut inner = self.inner.lock();
            inner.side.check(|it| presence(node, it));
            if let SavedType::Singleton(_) = self.of {
                inner.singleton = Some(instance.clone());
            }
            inner.verdict()
        };
        let verdict = match verdict() {
            Some(verdict) => Some(verdict),
            None => {
                let _queued = node.queue_start(instance);
                timeout(WAIT_MAX, self.until(verdict)).await.ok()
            }
        };
        match verdict {
            // The host must have closed its shards when it learns of the failed start, so that callers ask another one.
            Some(verdict) => verdict.inspect_err(|_| self.act(node)),
            None if asking::is_store_up(node) => Err(TableError::NoQuorum(NoQuorumCause::CutOff)),
            None => Err(tables.store_trouble()),
        }
    }

    /// Why this node has given the type up, if it has.
    pub(super) fn error(&self) -> Option<TableError> {
        self.inner.lock().verdict()?.err()
    }

    /// Takes a node that shuts down off the list, so that the next start need not wait for it. Only the first call tries that.
    pub(super) async fn leave(&self, tables: &Tables) {
        let node = tables.node();
        let is_first = |it: &mut Inner| it.role == Role::Saving && !replace(&mut it.has_left, true);
        if node.is_leaving() && is_first(&mut self.inner.lock()) && asking::is_store_up(node) {
            let _ = self.update_list(tables).await;
        }
    }

    async fn until<T>(&self, look: impl Fn() -> Option<T>) -> T {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(found) = look() {
                return found;
            }
            changed.await;
        }
    }

    /// Asks the other hosts about their stores, unless all are known to share this node's and it works.
    async fn drive_questions(self: &Arc<Self>, node: &Node) {
        while !node.is_released() && !self.forget_if_unused(node) {
            let hosts: OrdSet<_> =
                self.of.other_hosts(node).iter().map(|it| it.instance().clone()).collect();
            let status = || {
                let role = self.inner.lock().role;
                asking::status(node, &self.of, role)
            };
            let own = status();
            let must_ask = self.inner.lock().stores.must_ask(&own, &hosts);
            let answers =
                asking::ask_all(node, hosts.iter().filter(|_| must_ask), &self.of, &own).await;
            let own = status();
            let lost = self.inner.lock().stores.on_round(node.instance(), &own, &hosts, &answers);
            if let Some(peer) = lost {
                let problem = Problem::error("SavedStateLost", self.of.name(), &peer);
                starlings_runtime::report_error!(node, problem,
                    "the saved state of an actor was only in the memory of a node that is gone, so it starts empty: give all nodes a list of voters or a database",
                    node = %node.name(), actor = %Escaped(self.of.name()), %peer);
            }
            self.act(node);
            sleep(HEARTBEAT).await;
        }
    }

    /// Forgets a singleton that has no instance here and no verdict to remember, since names may come and go.
    fn forget_if_unused(self: &Arc<Self>, node: &Node) -> bool {
        // The map and the task have one reference each.
        let is_unused = || Arc::strong_count(self) == 2;
        let may_forget = matches!(self.of, SavedType::Singleton(_))
            && is_unused()
            && matches!(self.inner.lock().verdict(), Some(Ok(())));
        let all = node.find_extension::<Custodies>().filter(|_| may_forget);
        all.is_some_and(|all| {
            let mut all = all.0.write();
            is_unused() && all.remove(&self.of).is_some()
        })
    }

    /// Keeps the store's list of hosts up to date.
    async fn drive_list(&self, tables: &Tables) {
        let node = tables.node();
        if asking::has_own_store(node) {
            self.inner.lock().side = Side::alone();
            self.act(node);
            return std::future::pending().await;
        }
        let is_shared = || self.inner.lock().stores.verdict() == StoreVerdict::Shared;
        loop {
            self.until(|| is_shared().then_some(())).await;
            // The next round follows any error.
            let _ = self.update_list(tables).await;
            self.act(node);
            sleep(HEARTBEAT).await;
        }
    }

    async fn update_list(&self, tables: &Tables) -> Result<(), TableError> {
        let node = tables.node();
        let presence = &|it: &_| presence(node, it);
        let sight = || {
            let staying =
                self.of.other_hosts(node).into_iter().filter(|it| !it.is_on_leaving_node());
            let hosts = staying.map(|it| it.node().clone()).chain([node.name().clone()]).collect();
            Sight {
                hosts,
                presence,
                is_informed: node.is_informed(),
                is_leaving: node.is_leaving(),
            }
        };
        let before = sight();
        if !self.inner.lock().side.must_read(&before) {
            return Ok(());
        }
        let id = self.of.id();
        let list = host_list::read(tables, &id).await?;
        let after = sight();
        let wanted = self.inner.lock().side.on_read(list.clone(), &after);
        self.act(node);
        if let Some(wanted) = wanted
            && host_list::replace(tables, &id, &list, &wanted).await?
        {
            self.inner.lock().side.on_written(wanted);
        }
        Ok(())
    }

    /// Gives the type up, or takes it again.
    fn act(&self, node: &Node) {
        let _acting = self.acting.lock();
        let mut inner = self.inner.lock();
        let verdict = inner.verdict();
        let role = match verdict {
            Some(Ok(())) => Role::Saving,
            Some(Err(_)) => Role::Excluded,
            None => inner.role,
        };
        let was_excluded = replace(&mut inner.role, role) == Role::Excluded;
        let singleton = inner.singleton.clone();
        drop(inner);
        let actor = Escaped(self.of.name());
        match verdict {
            Some(Err(error)) => {
                let problem = Problem::error("SavedStateUnusable", self.of.name(), &error);
                starlings_runtime::report_error!(node, problem, is_logged: !was_excluded,
                    "this node cannot own the saved state of a keyed actor type or singleton, and leaves it to other nodes",
                    node = %node.name(), %actor, %error);
                self.tell_host(node, true);
                if let Some(instance) = singleton {
                    node.notify(&instance, AskGate);
                }
            }
            Some(Ok(())) if was_excluded => {
                tracing::info!(node = %node.name(), %actor, "this node can own the saved state of a keyed actor type or singleton again");
                self.tell_host(node, false);
            }
            Some(Ok(())) | None => {}
        }
        self.changed.notify_waiters();
    }

    fn tell_host(&self, node: &Node, is_excluded: bool) {
        if let (SavedType::Kind(kind), Some(shards)) = (&self.of, node.shards()) {
            shards.set_excluded(node, kind, is_excluded);
        }
    }
}

impl Inner {
    /// Returns `None` while it is not known.
    fn verdict(&self) -> Option<Result<(), TableError>> {
        match (self.stores.verdict(), self.side.verdict()) {
            (StoreVerdict::Elsewhere(peer), _) => Some(Err(TableError::WrongStore(format!(
                "{peer} keeps it in another store: give all nodes the same list of voters or the same database, and restart this node"
            )))),
            (StoreVerdict::LostAlone(peer), _) => {
                Some(Err(TableError::NoQuorum(NoQuorumCause::OnlyHere(peer))))
            }
            (_, SideVerdict::CutOff) => Some(Err(TableError::NoQuorum(NoQuorumCause::CutOff))),
            (StoreVerdict::Unknown, _) | (_, SideVerdict::Unknown) => None,
            (StoreVerdict::Shared, SideVerdict::Majority) => Some(Ok(())),
        }
    }
}

/// The hosts of an actor, on this node and the connected ones. A singleton without a supervisor is its own host.
pub(crate) fn hosts_of(node: &Node, actor: &StateKey) -> Vec<AnyPid> {
    let mut hosts = SavedType::of(actor).hosts(node);
    if actor.kind.is_empty() && hosts.is_empty() {
        hosts.extend(node.registry().and_then(|registry| registry.owner(node, &actor.key)));
    }
    hosts
}

fn presence(node: &Node, host: &starlings_runtime::NodeId) -> Presence {
    if node.has_lost_node(host) {
        Presence::Lost
    } else if host == node.name() || node.connected_instance(host).is_some() {
        Presence::Connected
    } else {
        Presence::Departed
    }
}
