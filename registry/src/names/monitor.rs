//! Tells local actors when a cluster name changes its owner.

use starlings_replication::Closed;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, Node};

use super::{Names, NamesError};
use crate::key::Key;
use crate::proto::names::{NameMonitorId, State};

/// The event that a subscriber receives when a monitored name gets a new owner or becomes free.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameEvent {
    /// The monitor that produced this event.
    pub monitor: NameMonitorId,
    /// The name whose owner has changed.
    pub name: Key,
    /// The new owner, or `None` if the name was released.
    pub owner: Option<AnyPid>,
}

/// The event that a subscriber receives when it has fallen behind and missed changes of a name's owner.
///
/// It carries the present owner, and later events continue from there.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameLagged {
    /// The monitor that missed changes.
    pub monitor: NameMonitorId,
    /// The name that it watches.
    pub name: Key,
    /// The present owner, or `None` if the name is free.
    pub owner: Option<AnyPid>,
}

/// # Watching for changes
impl Names {
    /// Subscribes a local actor to changes of a name's owner, and returns the present owner.
    ///
    /// Use it to react when a singleton fails over, or when a user logs in or out. The name need not be registered, and its owner
    /// may run on any node. The actor receives a [`NameEvent`] for each later owner and each release, in the order in which
    /// [`Names::whereis`] shows them on this node. If it lets too many events queue up, it receives [`NameLagged`] instead. The
    /// monitor ends when the actor exits.
    ///
    /// The loss of the owner's node counts as a release. A takeover is one event, except that a third node may hear from the old
    /// owner's node first, and then reports a release too. Other nodes send their changes in batches, so a remote owner or a
    /// release that lasts only a moment may be skipped.
    ///
    /// ```
    /// use starlings_registry::{NameEvent, NameLagged, NamesError, Registry};
    /// use starlings_runtime::{AnyPid, Cx, actor};
    ///
    /// struct Follower {
    ///     leader: Option<AnyPid>,
    /// }
    ///
    /// #[actor(crate = starlings_runtime)]
    /// impl Follower {
    ///     fn init(cx: &mut Cx<Self>) -> Result<Self, NamesError> {
    ///         let (_, leader) = cx.node().names().monitor("leader", &cx.pid())?;
    ///         Ok(Self { leader })
    ///     }
    ///
    ///     #[info]
    ///     fn changed(&mut self, event: NameEvent) {
    ///         self.leader = event.owner;
    ///     }
    ///
    ///     #[info]
    ///     fn lagged(&mut self, event: NameLagged) {
    ///         self.leader = event.owner;
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// `BadKey`, `NoScope`, `TooManyMonitors`, and `NoProc` unless the subscriber is running on this node. Nothing is monitored.
    #[doc(alias("watch", "subscribe"))]
    pub fn monitor(
        &self,
        name: &str,
        subscriber: &impl AsRef<AnyPid>,
    ) -> Result<(NameMonitorId, Option<AnyPid>), NamesError> {
        self.subscribe(Key::new(name)?, subscriber.as_ref())
    }

    /// Cancels a monitor. Returns `false` if it does not exist. Events that are already in the mailbox stay there.
    pub fn demonitor(&self, monitor: NameMonitorId) -> bool {
        self.0.apply(|state, _, _| state.monitors_mut().remove(monitor))
    }

    fn subscribe(
        &self,
        name: Key,
        subscriber: &AnyPid,
    ) -> Result<(NameMonitorId, Option<AnyPid>), NamesError> {
        let node = self.0.node();
        self.0
            .check_open()
            .map_err(|Closed| NamesError::NoScope(self.0.effects().scope.clone()))?;
        let subscriber = node.bind(subscriber);
        if !subscriber.is_local() || !node.is_alive(&subscriber) {
            return Err(NamesError::NoProc);
        }

        let monitored = self.0.apply(|state, _, _| {
            let owner = owner_of(node, state, &name);
            let added = state.monitors_mut().add(name, subscriber.clone(), owner.as_ref());
            added.map(|monitor| (monitor, owner))
        })?;
        self.0.follow(&subscriber);
        Ok(monitored)
    }
}

/// Sends an event to the monitors of a name that do not know this owner yet.
pub(super) fn notify(node: &Node, state: &mut State, name: &Key, owner: Option<&AnyPid>) {
    let monitors = state.monitors_mut();
    for notice in monitors.unaware_of(name, owner) {
        let bound = owner.map(|owner| node.bind(owner));
        let event = NameEvent { monitor: notice.monitor, name: notice.name, owner: bound };
        if node.offer(&notice.subscriber, event) {
            monitors.on_told(notice.monitor, owner);
        } else {
            monitors.lag(notice.monitor);
        }
    }
}

/// Sends the present owner to the lagging subscribers that have room again.
pub(super) fn catch_up(node: &Node, state: &mut State) {
    let Some(lagging) = state.monitors_mut().take_lagging() else { return };
    for notice in lagging {
        let owner = owner_of(node, state, &notice.name);
        let event = NameLagged { monitor: notice.monitor, name: notice.name, owner: owner.clone() };
        if node.has_room(&notice.subscriber) && node.offer(&notice.subscriber, event) {
            state.monitors_mut().on_told(notice.monitor, owner.as_ref());
        }
    }
}

fn owner_of(node: &Node, state: &State, name: &Key) -> Option<AnyPid> {
    state.whereis(name).map(|owner| node.bind(&owner.pid))
}
