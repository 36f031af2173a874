//! Whether this node may own the saved state of an actor type. It may not if the type's hosts keep that state in another store,
//! if it is cut off from most of them, or if it alone cannot reach the store. It then gives the type up.
//!
//! The owner of each record remains the fence, so a wrong verdict cannot lose an acknowledged write.
//!
//! | file | holds |
//! |---|---|
//! | `stores` | the decisions on whose store is the type's, and on who alone has lost it |
//! | `asking` | the questions and answers of the hosts |
//! | `sides` | the decisions on which side of a partition has the type |
//! | `host_list` | the store's list of the type's hosts |

mod asking;
mod host_list;
mod sides;
mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use starlings_runtime::service::{AskGate, Problem, Recipient, registry_of};
use starlings_runtime::{AnyPid, Escaped, Node};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::error::TableError;
use crate::proto::{HEARTBEAT, NoQuorumCause, WAIT_MAX};
use crate::service::Tables;
use crate::store::StateKey;
pub use asking::child;
use sides::{Presence, Side, SideVerdict, Sight};
use stores::{Role, StoreVerdict, Stores};

/// A keyed actor type, or the singletons of one Rust type. Its fields are sent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct SavedType {
    /// The kind, or a slash and the name of the Rust type.
    id: String,
    /// The name of one of the singletons, whose candidates count as the hosts.
    singleton: Option<String>,
}

/// The types whose state this node has been asked to load, by their ids.
#[derive(Default)]
struct Custodies(RwLock<BTreeMap<String, Arc<Custody>>>);

pub(super) struct Custody {
    id: String,
    inner: Mutex<Inner>,
    /// Notified after each round of questions, and after each read of the list.
    changed: Notify,
}

#[derive(Default)]
struct Inner {
    singleton: Option<String>,
    /// The instances of singletons. Those of a kind are stopped by its host.
    singletons: BTreeSet<AnyPid>,
    stores: Stores,
    side: Side,
    /// The role that the node has last acted on.
    role: Role,
}

impl SavedType {
    pub(super) fn new(StateKey { kind, key }: &StateKey, type_name: &str) -> Self {
        if kind.is_empty() {
            Self { id: format!("/{type_name}"), singleton: Some(key.to_string()) }
        } else {
            Self { id: kind.to_string(), singleton: None }
        }
    }
}

impl Custody {
    /// Returns the custody of a type, and starts its task if it is new.
    pub(super) fn of(node: &Node, SavedType { id, singleton }: SavedType) -> Arc<Self> {
        let all = node.extension(Custodies::default);
        let known = all.0.read().get(&id).cloned();
        let new = |id: &String| {
            let inner = Mutex::new(Inner { singleton: singleton.clone(), ..Inner::default() });
            let custody = Arc::new(Self { id: id.clone(), inner, changed: Notify::new() });
            let (own, tables) = (Arc::clone(&custody), Tables::of(node));
            node.run(async move {
                tokio::select! {
                    biased;
                    () = own.drive_questions(&tables) => {}
                    () = own.drive_list(&tables) => {}
                }
            });
            custody
        };
        let custody =
            known.unwrap_or_else(|| Arc::clone(all.0.write().entry(id).or_insert_with_key(new)));
        if singleton.is_some() {
            custody.inner.lock().singleton = singleton;
        }
        custody
    }

    /// Waits until an instance may take its state over.
    pub(super) async fn admit(&self, tables: &Tables, instance: &AnyPid) -> Result<(), TableError> {
        let node = tables.node();
        let verdict = || {
            let mut inner = self.inner.lock();
            inner.side.check(|it| presence(node, it));
            if inner.singleton.is_some() {
                inner.singletons.insert(instance.clone());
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
            Some(Ok(())) => Ok(()),
            Some(Err(error)) => {
                // The host may have restarted since it gave up its shards.
                self.tell_host(node, true);
                Err(error)
            }
            None if asking::is_store_up(node) => Err(TableError::NoQuorum(NoQuorumCause::CutOff)),
            None => Err(tables.store_trouble()),
        }
    }

    pub(super) fn note_exit(&self, instance: &AnyPid) {
        self.inner.lock().singletons.remove(instance);
    }

    /// Why this node has given the type up, if it has.
    pub(super) fn exclusion(&self) -> Option<TableError> {
        self.inner.lock().verdict()?.err()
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

    fn saved_type(&self) -> SavedType {
        SavedType { id: self.id.clone(), singleton: self.inner.lock().singleton.clone() }
    }

    /// The hosts of the type on the other connected nodes.
    fn other_hosts(&self, node: &Node) -> Vec<AnyPid> {
        let SavedType { id, singleton } = self.saved_type();
        let kind = singleton.is_none().then_some(id.as_str());
        let actor = Recipient { kind, name: singleton.as_deref().unwrap_or_default() };
        let mut hosts = registry_of(node).map(|it| it.hosts(node, actor)).unwrap_or_default();
        hosts.retain(|host| host.instance() != node.instance());
        hosts
    }

    /// Asks the other hosts about their stores, unless all are known to share this node's and it works.
    async fn drive_questions(&self, tables: &Tables) {
        let node = tables.node();
        while !node.is_released() {
            let hosts: BTreeSet<_> =
                self.other_hosts(node).iter().map(|it| it.instance().clone()).collect();
            let own = asking::status(node, self.inner.lock().role);
            let must_ask = self.inner.lock().stores.must_ask(&own, &hosts);
            let asked = hosts.iter().filter(|_| must_ask);
            let answers = asking::ask_all(node, asked, &self.saved_type(), &own).await;
            let own = asking::status(node, self.inner.lock().role);
            let lost = self.inner.lock().stores.on_round(node.instance(), &own, &hosts, &answers);
            if let Some(peer) = lost {
                let problem = Problem::error("SavedStateLost", &self.id, &peer);
                starlings_runtime::report_error!(node, problem,
                    "the saved state of an actor type was only in the memory of a node that is gone, so its actors start empty: give all nodes a list of voters or a database",
                    node = %node.name(), actor_type = %Escaped(&self.id), %peer);
            }
            self.act(node);
            sleep(HEARTBEAT).await;
        }
    }

    /// Reads the store's list of hosts, and keeps it up to date.
    async fn drive_list(&self, tables: &Tables) {
        let node = tables.node();
        if asking::has_own_store(node) {
            self.inner.lock().side = Side::alone();
            self.act(node);
            return std::future::pending().await;
        }
        loop {
            self.until(|| {
                (self.inner.lock().stores.verdict() == StoreVerdict::Shared).then_some(())
            })
            .await;
            // The next round follows any error.
            let _ = self.update_list(tables).await;
            self.act(node);
            sleep(HEARTBEAT).await;
        }
    }

    async fn update_list(&self, tables: &Tables) -> Result<(), TableError> {
        let node = tables.node();
        let is_alone = self.other_hosts(node).is_empty();
        {
            let side = &mut self.inner.lock().side;
            side.check(|it| presence(node, it));
            if is_alone && side.has_no_list() {
                return Ok(());
            }
        }
        let list = host_list::read(tables, &self.id).await?;
        let mut hosts: BTreeSet<_> =
            self.other_hosts(node).iter().map(|it| it.node().clone()).collect();
        hosts.insert(node.name().clone());
        let presence = &|it: &_| presence(node, it);
        let sight = Sight { hosts, presence, is_informed: node.is_informed() };
        let wanted = self.inner.lock().side.on_read(list.clone(), &sight);
        self.act(node);
        if let Some(wanted) = wanted
            && host_list::replace(tables, &self.id, &list, &wanted).await?
        {
            self.inner.lock().side.on_written(wanted);
        }
        Ok(())
    }

    /// Gives the type up or takes it again, if the verdict has changed.
    fn act(&self, node: &Node) {
        let mut inner = self.inner.lock();
        let verdict = inner.verdict();
        let role = match verdict {
            Some(Ok(())) => Role::Saving,
            Some(Err(_)) => Role::Excluded,
            None => inner.role,
        };
        let was_excluded = std::mem::replace(&mut inner.role, role) == Role::Excluded;
        let singletons = inner.singletons.clone();
        drop(inner);
        let actor_type = Escaped(&self.id);
        match verdict {
            Some(Err(error)) => {
                let problem = Problem::error("SavedStateUnusable", &self.id, &error);
                starlings_runtime::report_error!(node, problem, is_logged: !was_excluded,
                    "this node cannot own the saved state of an actor type, and leaves its actors to other nodes",
                    node = %node.name(), %actor_type, %error);
                self.tell_host(node, true);
                for instance in &singletons {
                    node.notify(instance, AskGate);
                }
            }
            Some(Ok(())) if was_excluded => {
                tracing::info!(node = %node.name(), %actor_type, "this node can own the saved state of an actor type again");
                self.tell_host(node, false);
            }
            Some(Ok(())) | None => {}
        }
        self.changed.notify_waiters();
    }

    fn tell_host(&self, node: &Node, is_excluded: bool) {
        if let Some(registry) = registry_of(node) {
            registry.set_excluded(node, &self.id, is_excluded);
        }
    }
}

impl Inner {
    /// Returns `None` while it is not known.
    fn verdict(&self) -> Option<Result<(), TableError>> {
        match (self.stores.verdict(), self.side.verdict()) {
            (StoreVerdict::Elsewhere(peer), _) => Some(Err(TableError::WrongStore(format!(
                "{peer} keeps it in another store: give all nodes the same list of voters or the same database"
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

fn presence(node: &Node, host: &starlings_runtime::NodeId) -> Presence {
    if node.has_lost_node(host) {
        Presence::Lost
    } else if host == node.name() || node.connected_instance(host).is_some() {
        Presence::Connected
    } else {
        Presence::Departed
    }
}
