//! Spawns actors on this node or on another, and sets up their link, monitor and name in the same step.
//!
//! A local spawner polls `init` first, unless it may have to give the start up, or is itself in `init`. A second task
//! costs a fifth of a spawn, but nested polls would use up the stack.

mod at_once;
pub(crate) mod encoded;
mod monitored;
pub(crate) mod names;
pub(crate) mod outcome;
mod stop_on_drop;

use std::any::TypeId;
use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use encoded::{EncodedArgs, spawn_encoded_on};
pub use monitored::MonitoredSpawn;
use names::{ClusterName, SpawnNames};
use tokio::task::coop;

use crate::actor::cell::ActorCell;
use crate::actor::context::Cx;
use crate::actor::events::MonitorRef;
use crate::actor::tasks::{Request, TaskRef};
use crate::actor::{Actor, Spawnable};
use crate::call::CALL_TIMEOUT_MAX;
use crate::diagnostics::awaiting::{Awaited, AwaitedChild, Callee, Waiting, WakeBy};
use crate::error::SpawnError;
use crate::hosting::handoff::Handoff;
use crate::identity::NodeId;
use crate::lazy::{LazyBox, Unset};
use crate::node::Node;
use crate::node::actors::Started;
use crate::node::registry::OnConflict;
use crate::node::timers::Timed;
use crate::pid::{AnyPid, Pid};
use crate::proto::supervision::{Restart, Shutdown};
use crate::remote::carrier::BoxFuture;
use crate::supervisor::Supervisor;
use crate::supervisor::restart_state::LentSlot;
use outcome::{Answer, PendingChild, SpawnReceiver, SpawnReply};

/// How long `init` may take if the spawn sets no `timeout`. It is 5 s, as for a call, so that no spawn waits forever.
pub const SPAWN_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The timeout of a spawn that sets none. A supervisor needs none, because the timeouts of its children limit its start.
pub(crate) fn default_timeout<A: Actor>() -> Duration {
    if TypeId::of::<A>() == TypeId::of::<Supervisor>() {
        CALL_TIMEOUT_MAX
    } else {
        SPAWN_TIMEOUT_DEFAULT
    }
}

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
    pub(crate) apart: bool,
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
        apart: false,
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
    };
}

impl Options {
    /// How long the spawner waits for the outcome of the spawn.
    fn answer_timeout(&self) -> Duration {
        self.timeout.saturating_add(ANSWER_TIME)
    }

    /// Sets the parent to the local actor `serial`, if any. Refuses a parent on another node. If there is no parent,
    /// clears the link and the monitor.
    fn settle_parent(&mut self, node: &Node, serial: Option<u64>) -> Result<(), SpawnError> {
        if let Some(serial) = serial {
            self.parent = Some(node.own_pid(serial));
        }
        match &self.parent {
            Some(parent) if parent.instance() != node.instance() => {
                let why =
                    format!("the parent {parent} must run on the spawning node, {}", node.name());
                return Err(SpawnError::BadArguments(why));
            }
            Some(_) => {}
            None => {
                self.link = false;
                self.monitor = None;
            }
        }
        Ok(())
    }
}

/// A spawn that has not started yet. Set its options, then await it, or call [`Spawn::start`].
///
/// If a handler of the parent awaits the spawn, the parent receives the pid before any message or signal from the
/// child. With [`Spawn::request`], only messages that `init` sends can arrive before the pid. On failure there is no
/// child, no link, no monitor and no `Down`. Modelled on `erlang:spawn_request/5`.
///
/// If the spawn is awaited in the runtime of the node on which the actor starts, the first part of `init` runs in the
/// awaiting task. If one task awaits several spawns concurrently, they therefore begin one after the other.
/// Until it first waits, `init` then also sees that task's task-local values.
#[must_use = "a spawn does nothing until it is awaited"]
pub struct Spawn<A: Actor> {
    node: Node,
    on: Option<NodeId>,
    args: A::Args,
    encode: Option<EncodeArgs<A>>,
    /// The serial of a parent on this node. It matters only together with another option, so it is stored apart.
    parent: Option<u64>,
    options: LazyBox<Options>,
}

type EncodeArgs<A> = fn(<A as Actor>::Args) -> Result<EncodedArgs, SpawnError>;

impl<A: Actor> Spawn<A> {
    pub(crate) fn local(node: Node, args: A::Args) -> Self {
        let mut options = LazyBox::<Options>::default();
        if default_timeout::<A>() != options.timeout {
            options.timeout = default_timeout::<A>();
        }
        Self { node, on: None, args, encode: None, parent: None, options }
    }

    pub(crate) fn on(node: Node, peer: NodeId, args: A::Args) -> Self
    where
        A: Spawnable,
    {
        let encode = Some(EncodedArgs::of::<A> as EncodeArgs<A>);
        Self { node, on: Some(peer), args, encode, parent: None, options: LazyBox::default() }
    }

    pub(crate) fn child_of(mut self, parent: &AnyPid) -> Self {
        self.parent = parent
            .home()
            .is_owned_by(&self.node)
            .then_some(parent.serial())
            .filter(|_| parent.is_local());
        if self.parent.is_none() {
            self.options.parent = Some(parent.clone());
        }
        self
    }

    pub(crate) fn with_options(mut self, options: LazyBox<Options>) -> Self {
        self.options = options;
        self
    }

    /// Makes the actor that owns `cx` the parent, to which `linked` and `monitored` apply.
    ///
    /// The parent must run on the node that requests the spawn, or the spawn fails with `BadArguments`. To ensure that,
    /// create the spawn from [`Cx::node`].
    pub fn from<B: Actor>(self, cx: &Cx<B>) -> Self {
        let parent = cx.pid();
        self.child_of(parent.any())
    }

    /// Starts the spawn on behalf of the actor that owns `cx`, without waiting for the result.
    ///
    /// That actor receives the result as a [`TaskDone<Result<Pid<A>, SpawnError>>`](crate::TaskDone) event. Messages
    /// that the child's `init` sends arrive before the result. Everything that the child sends later, including its
    /// `Exit` and `Down`, arrives after the result.
    ///
    /// [`Cx::cancel_task`] abandons the spawn, and kills the child if the actor has not handled the result yet.
    /// Modelled on `erlang:spawn_request/5` and `erlang:spawn_request_abandon/1`.
    pub fn request<B: Actor>(self, cx: &Cx<B>) -> TaskRef {
        let mut spawn = self.from(cx);
        // `init` must not run in this task, because the exit of this actor waits for its tasks.
        spawn.options.apart = true;
        cx.task_of_spawn(|request| {
            spawn.options.request = Some(request);
            spawn.into_future()
        })
    }

    /// Exempts the actor from the stop of all unsupervised actors at a shutdown. The caller must stop it in its own turn.
    #[doc(hidden)]
    pub fn stopped_by_owner(mut self) -> Self {
        self.options.is_stopped_by_owner = true;
        self
    }

    /// Links the child to its parent, the actor that spawns it. This has no effect if the spawn has no parent.
    ///
    /// The child exits with its parent, unless the parent's reason is `Normal` and the child does not trap exits. The
    /// parent's exit is reported, and its names are freed, only when the child has exited. The parent waits up to 5 s for
    /// a child that is still running, and does not kill it. It waits for a supervisor until that has stopped its children.
    pub fn linked(mut self) -> Self {
        self.options.link = true;
        self
    }

    /// Makes the parent, the actor that spawns the child, monitor it. If the spawn has no parent, nobody receives the
    /// `Down`.
    pub fn monitored(mut self) -> MonitoredSpawn<A> {
        let monitor = self.node.next_monitor();
        self.options.monitor = Some(monitor);
        MonitoredSpawn::new(self, monitor)
    }

    /// Registers the child under a local name, on the node where it runs.
    ///
    /// If an actor that is exiting still has the name, the spawn waits for that exit, within its timeout.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.options.names.local = Some(name.into());
        self
    }

    /// Gives the child a cluster name before its `init` runs. It may have a local [`name`](Self::name) as well.
    ///
    /// If the name is taken, the spawn fails with `NameTaken`, and there is no child. If the child later loses the name to
    /// an actor that registered it concurrently on another node, it exits with `NameConflict`.
    pub fn cluster_name(mut self, name: impl AsRef<str>) -> Self {
        self.options.names.cluster =
            Some(ClusterName::Registered(name.as_ref().to_owned(), OnConflict::Exit));
        self
    }

    /// Adds the child to a process group in the default scope. The child joins on its own node, before the spawn
    /// completes. If the child cannot join the group, the spawn fails with `BadArguments`, and there is no child.
    ///
    /// Call this once for each group.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.options.names.join((None, group.into()));
        self
    }

    /// Like [`Spawn::group`], but in the given scope.
    pub fn group_in(mut self, scope: impl Into<String>, group: impl Into<String>) -> Self {
        self.options.names.join((Some(scope.into()), group.into()));
        self
    }

    /// Limits how long `init` may take, even if it blocks its thread.
    ///
    /// With a timeout, `init` does not run in the task that awaits the spawn; without one, a blocking `init` on the same
    /// node delays that task. After the time has passed, the spawn waits for up to 250 ms for the child's name to be freed,
    /// and then fails with `Timeout`. If the child's thread stays blocked for longer, the name stays taken until the thread
    /// continues.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = timeout;
        self.options.apart = true;
        self
    }

    /// Sets how many messages the mailbox of a local child holds, instead of `Actor::CAPACITY`.
    pub fn capacity(mut self, messages: usize) -> Self {
        self.options.capacity = Some(messages);
        self
    }

    /// Makes a local child the actor of a key. When the node shuts down, the spawner must stop that child.
    #[doc(hidden)]
    #[deprecated(since = "0.1.3", note = "use `Node::start_hosted`")]
    pub fn hosted(mut self, handoff: Arc<Handoff>, start_timeout: Duration) -> Self {
        self.options.handoff = Some(handoff);
        self.options.timeout = start_timeout;
        self
    }

    /// Starts the spawn immediately, for a spawner that does not know the actor type.
    pub(crate) fn start_untyped(self) -> BoxFuture<'static, Result<AnyPid, SpawnError>> {
        match self.begin() {
            SpawnProgress::Running(cell) => SpawnState::done(Ok(cell.core().pid().clone())).boxed(),
            SpawnProgress::InProgress(state, _) => state.boxed(),
        }
    }

    fn begin(self) -> SpawnProgress<A> {
        let Self { node, on, args, encode, parent, mut options } = self;
        if let Some(Err(error)) = options.if_set().map(|it| it.settle_parent(&node, parent)) {
            return SpawnProgress::InProgress(SpawnState::done(Err(error)), None);
        }
        if let Some((peer, encode)) = on.filter(|peer| peer != node.name()).zip(encode) {
            return SpawnProgress::InProgress(
                SpawnState::remote(node, peer, encode(args), options),
                None,
            );
        }
        let mut spawn_reply = SpawnReply { options, answer: Answer::Returned };
        let waiting = SpawnState::waiting(&node, &mut spawn_reply, A::ON_THREAD);
        let Started { cell, later } = node.start_actor::<A>(args, spawn_reply);
        match (waiting.or_else(|| later.map(SpawnState::Local)), cell) {
            (Some(state), cell) => SpawnProgress::InProgress(state, cell),
            (None, Some(cell)) => SpawnProgress::Running(cell),
            (None, None) => unreachable!("a failure comes by the channel"),
        }
    }
}

/// The state of a spawn immediately after it was started.
enum SpawnProgress<A: Actor> {
    Running(Arc<ActorCell<A>>),
    /// The spawn is in progress. Includes the child's record if the child is on this node.
    InProgress(SpawnState, Option<Arc<ActorCell<A>>>),
}

/// The future of a [`Spawn`] that is in progress. If it is dropped before it completes, the child is killed or never
/// started.
#[must_use = "the child is killed if this is dropped without being awaited"]
pub struct Spawning<A: Actor> {
    unstarted: Option<Spawn<A>>,
    state: SpawnState,
    cell: Option<Arc<ActorCell<A>>>,
    /// The child's node, if the spawn names one.
    on: Option<NodeId>,
    waiting: Waiting,
}

enum SpawnState {
    /// Before the first poll, and after the answer.
    Idle,
    Local(SpawnReceiver),
    /// If `init` blocks its thread, only the spawner can enforce the timeout.
    Apart(Timed<SpawnReceiver>),
    Remote(BoxFuture<'static, Result<AnyPid, SpawnError>>),
}

impl SpawnState {
    fn done(outcome: Result<AnyPid, SpawnError>) -> Self {
        Self::Remote(Box::pin(coop::cooperative(std::future::ready(outcome))))
    }

    /// Returns the state in which to wait for a local child, if the spawner must wait even when `init` completes
    /// immediately.
    fn waiting(node: &Node, spawn_reply: &mut SpawnReply, on_thread: bool) -> Option<Self> {
        if on_thread || spawn_reply.options.apart {
            let born = spawn_reply.defer()?;
            Some(Self::Apart(node.timeout(spawn_reply.options.answer_timeout(), born)))
        } else if coop::has_budget_remaining() {
            None
        } else {
            // The task's budget is used up, and waiting on the channel makes it yield.
            spawn_reply.defer().map(Self::Local)
        }
    }

    fn remote(
        node: Node,
        on: NodeId,
        args: Result<EncodedArgs, SpawnError>,
        options: LazyBox<Options>,
    ) -> Self {
        Self::Remote(Box::pin(async move {
            coop::consume_budget().await;
            spawn_encoded_on(&node, &on, (&args?, node.own_peer()), options).await
        }))
    }

    fn boxed(mut self) -> BoxFuture<'static, Result<AnyPid, SpawnError>> {
        Box::pin(std::future::poll_fn(move |cx| self.poll(cx)))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<AnyPid, SpawnError>> {
        let born = match self {
            Self::Idle => return Poll::Pending,
            Self::Local(born) => ready!(Pin::new(born).poll(cx)),
            Self::Apart(born) => {
                ready!(Pin::new(born).poll(cx)).unwrap_or(Ok(Err(SpawnError::Timeout)))
            }
            Self::Remote(spawned) => return spawned.as_mut().poll(cx),
        };
        // Drop the channel now instead of with the future, so that a late child learns that nobody is waiting.
        *self = Self::Idle;
        Poll::Ready(born.unwrap_or(Err(SpawnError::ShuttingDown)).map(PendingChild::claim))
    }
}

impl<A: Actor> Future for Spawning<A> {
    type Output = Result<Pid<A>, SpawnError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        if let Some(unstarted) = this.unstarted.take() {
            match unstarted.begin() {
                SpawnProgress::Running(cell) => {
                    // Spend budget, or a loop of spawns would starve all other tasks on its thread.
                    let _ = coop::poll_proceed(cx).map(|unit| unit.made_progress());
                    return Poll::Ready(Ok(Pid::local(cell)));
                }
                SpawnProgress::InProgress(state, cell) => {
                    this.state = state;
                    this.cell = cell;
                }
            }
        }
        let Poll::Ready(child) = this.state.poll(cx) else {
            this.waiting.on_pending(WakeBy::Waker(cx.waker()), || {
                let node = || Some(Callee::Key(this.on.as_ref()?.to_string()));
                let child = this.cell.clone().map(|cell| Callee::Local(cell)).or_else(node)?;
                Some((child, Awaited::Spawn))
            });
            return Poll::Pending;
        };
        this.waiting = Waiting::default();
        let child = child?;
        Poll::Ready(Ok(this.cell.take().map_or_else(|| Pid::typed(child), Pid::local)))
    }
}

impl<A: Actor> Unpin for Spawning<A> {}

impl<A: Actor> fmt::Debug for Spawning<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spawning").field("asked", &self.unstarted).finish_non_exhaustive()
    }
}

impl<A: Actor> IntoFuture for Spawn<A> {
    type Output = Result<Pid<A>, SpawnError>;
    type IntoFuture = Spawning<A>;

    fn into_future(self) -> Spawning<A> {
        let (on, waiting) = (self.on.clone(), Waiting::default());
        Spawning { unstarted: Some(self), state: SpawnState::Idle, cell: None, on, waiting }
    }
}

impl<A: Actor> fmt::Debug for Spawn<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spawn").field("on", &self.on).field("options", &self.options).finish()
    }
}
