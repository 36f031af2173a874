//! The options of a spawn. Most spawns set none, and then allocate nothing for them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::names::SpawnNames;
use super::{Parent, SPAWN_TIMEOUT_DEFAULT};
use crate::actor::awaiting::AwaitedChild;
use crate::actor::events::MonitorRef;
use crate::actor::restart_state::LentSlot;
use crate::actor::tasks::Request;
use crate::error::SpawnError;
use crate::hosting::handoff::Handoff;
use crate::lazy::{LazyBox, Unset};
use crate::node::Node;
use crate::node::room::HeldPlace;
use crate::pid::AnyPid;
use crate::proto::supervision::{Restart, Shutdown};
use crate::scheduling::BoxFuture;

/// How much longer than the timeout of `init` a spawner waits for the answer. The actor's own node enforces that
/// timeout as well, up to 128 ms late, and its answer confirms that the name is free again. A retry before that answer
/// would be too early.
const ANSWER_TIME: Duration = Duration::from_millis(250);

/// The options of a spawn, other than the actor type and its arguments.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) parent: Option<AnyPid>,
    pub(crate) link: bool,
    pub(crate) monitor: Option<MonitorRef>,
    pub(crate) names: SpawnNames,
    pub(crate) timeout: Duration,
    /// Whether `init` runs in its own task from the start, so that the spawner's timeout works even if `init` blocks.
    pub(crate) init_in_own_task: bool,
    pub(crate) capacity: Option<usize>,
    /// Whether a supervisor stops the actor, in which case the node's shutdown leaves that to the supervisor.
    pub(crate) supervised: bool,
    /// When that supervisor restarts it.
    pub(crate) restart: Restart,
    /// The shutdown time of a supervisor's child, which the child's node enforces if the supervisor is gone.
    pub(crate) shutdown: Option<Shutdown>,
    /// Whether the start has already waited for an exiting actor to free its name.
    pub(crate) has_waited_for_name: bool,
    /// Whether the start fails if the singleton turns out to have run elsewhere when its strong name is granted.
    pub(crate) runs_once: bool,
    /// Whether its spawner stops the actor instead, in which case it may also start during the shutdown.
    pub(crate) is_stopped_by_owner: bool,
    /// Set if the parent receives the reply as an event instead of awaiting it.
    pub(crate) request: Option<Request>,
    /// The slot in which the actor leaves state for its next instance.
    pub(crate) slot: Option<LentSlot>,
    /// Set if an actor awaits this start of a supervisor's child.
    pub(crate) awaited: Option<AwaitedChild>,
    /// Set for a keyed actor.
    pub(crate) handoff: Option<Arc<Handoff>>,
    pub(crate) before_init: Option<BeforeInit>,
    /// Set if the node limits the actors of this type.
    pub(crate) place: Option<HeldPlace>,
}

/// See [`Spawn::before_init`](super::Spawn::before_init).
#[derive(Clone)]
pub(crate) struct BeforeInit(pub(crate) Arc<Admission>);

type Admission = dyn Fn(&AnyPid) -> BoxFuture<'static, bool> + Send + Sync;

impl fmt::Debug for BeforeInit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BeforeInit")
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::UNSET.clone()
    }
}

impl Unset for Options {
    const UNSET: &'static Self = &Self {
        parent: None,
        link: false,
        monitor: None,
        names: SpawnNames { local: None, cluster: None, groups: Vec::new() },
        timeout: SPAWN_TIMEOUT_DEFAULT,
        init_in_own_task: false,
        capacity: None,
        supervised: false,
        restart: Restart::Permanent,
        shutdown: None,
        has_waited_for_name: false,
        runs_once: false,
        is_stopped_by_owner: false,
        request: None,
        slot: None,
        awaited: None,
        handoff: None,
        before_init: None,
        place: None,
    };
}

impl Options {
    /// The parent, if the child is linked to it.
    pub(crate) fn linked_parent(&self) -> Option<&AnyPid> {
        if self.link { self.parent.as_ref() } else { None }
    }

    /// Whether a supervisor, an owner, or the host of the actor's key, is responsible for stopping the actor.
    pub(crate) fn is_stopped_by_another(&self) -> bool {
        self.supervised || self.is_stopped_by_owner || self.handoff.is_some()
    }

    /// Whether a host or a supervisor starts another instance if this one exits abnormally.
    pub(crate) fn will_be_restarted(&self) -> bool {
        let is_restarted_by_supervisor = self.supervised && self.restart != Restart::Temporary;
        self.handoff.is_some() || is_restarted_by_supervisor
    }

    /// Whether the actor is a supervisor's child. The shutdown time shows this, because it is sent with a spawn on another
    /// node, whereas `supervised` is not.
    pub(crate) fn has_supervisor_on_any_node(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Makes `init` wait for the last writes of the peers that the node has just lost, because the actor may replace one of theirs.
    pub(crate) fn start_as_successor(&mut self, node: &Node) {
        if node.has_last_writes() {
            return;
        }

        let node = node.clone();
        self.before_init = Some(BeforeInit(Arc::new(move |_| {
            let node = node.clone();
            Box::pin(async move {
                node.until_last_writes().await;
                true
            })
        })));
    }

    /// How long the spawner waits for the outcome of the spawn.
    pub(super) fn answer_timeout(&self) -> Duration {
        self.timeout.saturating_add(ANSWER_TIME)
    }

    /// Refuses a parent on another node. If there is no parent, clears the link and the monitor.
    fn check_parent(&mut self, node: &Node) -> Result<(), SpawnError> {
        let Some(parent) = &self.parent else {
            self.link = false;
            self.monitor = None;
            return Ok(());
        };
        if parent.instance() != node.instance() {
            let why = format!("the parent {parent} must run on the spawning node, {}", node.name());
            return Err(SpawnError::BadArguments(why));
        }
        Ok(())
    }
}

impl LazyBox<Options> {
    /// Takes over the builder's parent when the spawn starts, and checks it.
    #[inline]
    pub(super) fn settle_parent(
        &mut self,
        node: &Node,
        parent: Option<Parent>,
    ) -> Result<(), SpawnError> {
        match parent {
            // A spawn without options has no link and no monitor, so it needs no parent.
            None | Some(Parent::Local { .. }) if !self.is_allocated() => return Ok(()),
            None => {}
            Some(Parent::Local { serial }) => self.parent = Some(node.own_pid(serial)),
            Some(Parent::Foreign(pid)) => self.parent = Some(*pid),
        }
        self.check_parent(node)
    }
}
