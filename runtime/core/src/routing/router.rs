//! The router of one address, as its senders use it. While the router is bound to a started instance and nothing is queued,
//! senders send directly. Otherwise they queue their casts, and `driver` sends them.
//!
//! A router binds to a pid, and a closed mailbox returns its casts. Putting the key on each message would cost bytes and a
//! lookup. Forwarding by the old node needs hop limits, and keeps a leaving node alive. With one lane for each shard, a
//! long cast would delay the other senders to that shard.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};

use super::address::{Context, Space};
use super::budget::{Room, Share};
use super::caller::Caller;
use super::dead_letters::DeadLetterReason;
use super::error::RefError;
use super::first::first;
use super::fixed::Fixed;
use super::locator::{Location, Need, Retry};
use super::pool::Pool;
use super::relay::{HostRequest, RelayedCall};
use super::returns::{Receipt, ReturnAddress};
use super::wait_clock::{Stamp, WaitClock};
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord, AnyCell};
use crate::call::tracking::CalledMethod;
use crate::codec::{Check, Encoding, MethodKey};
use crate::diagnostics::awaiting::Callee;
use crate::diagnostics::problems::Loss;
use crate::diagnostics::trace::CapturedTrace;
use crate::error::CastError;
use crate::mailbox::{Fill, Overflow, Refused};
use crate::message::erased::{ActorType, AnyMessage};
use crate::message::sending::wait_for_room;
use crate::node::Node;
use crate::panics::discard;
use crate::pid::{AnyPid, Pid};
use crate::proto::routing::Route;
use crate::remote::carrier::LaneKey;
use crate::remote::delivery::{Cast, decode_cast};
use crate::remote::peer::Peer;
use crate::remote::route::KEPT_ENVELOPE_BYTES_MAX;
use crate::remote::send_options::SendOptions;
use crate::remote::sender::current_actor;
use crate::scheduling::task_or_thread::is_thread_killed;

pub(crate) struct Router {
    pub(super) context: Arc<Context>,
    pub(super) key: Arc<str>,
    pub(super) mode: Mode,
    pub(super) route: Mutex<ActiveRoute>,
    /// Set by the first cast. A router that only serves calls does not need it.
    casting: OnceLock<Casting>,
    has_relayed: AtomicBool,
}

pub(super) type ActiveRoute = Route<Arc<Binding>, Receipt, Queued, Caller>;

/// How many instances an address has.
pub(super) enum Mode {
    /// One after another.
    Successive,
    /// Any number at a time.
    Pool(Box<Pool>),
    /// Only one.
    Fixed(Box<Fixed>),
}

pub(super) struct Casting {
    /// Identifies the router in a [`ReturnAddress`].
    id: u64,
    share: Arc<Share>,
    pub(super) clock: Mutex<WaitClock>,
    /// Tells the driver to check again whether its casts may keep waiting.
    pub(super) supervision_changed: Notify,
    /// Notified when the driver begins to wait for an `init`.
    starting: Notify,
    /// How often the queue was dropped because its child was removed. Each time, the waiting senders fail.
    pub(super) removal_count: AtomicU64,
}

/// The instance to which a router sends.
pub(super) struct Binding {
    pub(super) instance: Instance,
    pub(super) location: Location,
    /// Set until the instance is known to have started.
    is_unconfirmed: AtomicBool,
}

/// A [`Pid`] of the router's actor type, or of any type if the router is shared.
#[derive(Clone)]
pub(super) enum Instance {
    Local(Arc<dyn ActorRecord>),
    /// It may also be a local actor that has exited, or has another type.
    Remote(AnyPid),
}

impl Instance {
    pub(super) fn of(node: &Node, actor: &ActorType, pid: &AnyPid) -> Self {
        let cell = node.cell_of(pid).and_then(AnyCell::into_record);
        match cell.filter(|cell| cell.actor_type().accepts(actor)) {
            Some(cell) => Self::Local(cell),
            None => Self::Remote(node.bind(pid)),
        }
    }

    fn of_any_type(node: &Node, pid: &AnyPid) -> Self {
        match node.cell_of(pid).and_then(AnyCell::into_record) {
            Some(cell) => Self::Local(cell),
            None => Self::Remote(node.bind(pid)),
        }
    }

    /// Fails if this is a running local actor of another type.
    pub(super) fn check_type(&self, message: &dyn AnyMessage) -> Result<(), String> {
        if let Self::Remote(pid) = self
            && let Some(cell) = pid.home().local_cell(pid.serial())
        {
            return Err(message.actor_type().mismatch(cell.core()));
        }
        Ok(())
    }

    pub(super) fn pid(&self) -> &AnyPid {
        match self {
            Self::Local(cell) => cell.core().pid(),
            Self::Remote(pid) => pid,
        }
    }

    pub(super) fn typed<A: Actor>(self) -> Pid<A> {
        if let Self::Local(cell) = &self
            && let Some(cell) = ActorCell::downcast(Arc::clone(cell) as _)
        {
            return Pid::local(cell);
        }
        Pid::typed(self.pid().clone())
    }
}

/// A cast that waits for an instance.
pub(super) struct Queued {
    pub(super) message: Box<dyn AnyMessage>,
    pub(super) metadata: CastMetadata,
}

/// The data that a queued cast keeps in addition to its message.
pub(super) struct CastMetadata {
    pub(super) lane: LaneKey,
    pub(super) trace: CapturedTrace,
    pub(super) accepted_at: Stamp,
    _room: Room,
}

/// Why a cast was not sent.
pub(super) enum Unsent {
    /// The mailbox, or the lane to its node, is full.
    Full,
    /// The router's own queue is full.
    QueueFull,
    /// The instance accepts no more messages.
    Closed,
    /// No instance would accept the cast.
    Invalid(CastError),
}

/// What a caller does to get a pid.
enum Access {
    Bound(Arc<Binding>),
    Locate,
    Wait(oneshot::Receiver<Result<Arc<Binding>, RefError>>),
}

/// Finding the instance.
impl Router {
    pub(super) fn new(context: Arc<Context>, key: Arc<str>, mode: Mode) -> Self {
        Self {
            context,
            key,
            mode,
            route: Mutex::default(),
            casting: OnceLock::new(),
            has_relayed: false.into(),
        }
    }

    pub(super) fn pool(&self) -> Option<&Pool> {
        if let Mode::Pool(pool) = &self.mode { Some(pool) } else { None }
    }

    pub(super) fn bind(&self, location: Location) -> Arc<Binding> {
        let Context { node, actor, shared_by, locator, .. } = &*self.context;
        let instance = if shared_by.is_some() {
            Instance::of_any_type(node, &location.pid)
        } else {
            Instance::of(node, actor, &location.pid)
        };
        let is_unconfirmed = instance.may_be_starting() && locator.needs_start_check(&self.key);
        Arc::new(Binding { instance, location, is_unconfirmed: is_unconfirmed.into() })
    }

    /// Locks the route, and forgets an instance that is out of date.
    pub(super) fn lock_current(&self) -> MutexGuard<'_, ActiveRoute> {
        let mut route = self.route.lock();
        let locator = &self.context.locator;
        if route.target().is_some_and(|bound| !locator.is_current(&self.key, &bound.location)) {
            route.unbind();
        }
        if route.target().is_none()
            && route.is_settled(Receipt::is_confirmed)
            && let Some(location) = locator.locate_now(&self.key)
        {
            route.offer(self.bind(location));
        }
        route
    }

    /// The pid to which a caller may send at once, if there is one.
    pub(super) fn pid_now(&self, need: Need) -> Option<Instance> {
        let bound = self.lock_current().direct().filter(|bound| bound.meets(need)).cloned()?;
        if !bound.location.has_started {
            self.note_wait();
        }
        Some(bound.instance.clone())
    }

    /// Prepares the first call for a relay through the host. Later calls ask for the pid, since the key is evidently in use.
    pub(super) fn relay(&self, message: &dyn AnyMessage) -> Option<HostRequest> {
        if self.has_relayed.swap(true, Ordering::Relaxed) || !self.is_settled() {
            return None;
        }
        self.note_wait();
        self.context.locator.relay(&self.key, &|| RelayedCall::of(&self.context.node, message))
    }

    /// Reports that the calling actor waits for another instance. Hosts limit how many instances start at once, and an
    /// instance whose `init` waits for another must not count towards that limit, or the two could deadlock.
    pub(super) fn note_wait(&self) {
        let caller = current_actor().and_then(|serial| self.context.node.cell(serial));
        if let Some(handoff) = caller.and_then(|cell| cell.core().handoff()) {
            handoff.note_wait();
        }
    }

    /// Waits for a pid to which a caller may send without overtaking its own casts.
    pub(super) async fn pid(self: &Arc<Self>, need: Need) -> Result<Instance, RefError> {
        self.note_wait();
        loop {
            let bound = match self.access() {
                Access::Bound(bound) => bound,
                Access::Locate => return self.locate(need).await,
                Access::Wait(admitted) => {
                    let early = async { Ok(Ok(self.admit_during_init(false).await)) };
                    // Boxed, so that the future of a first call stays small.
                    let Ok(bound) = Box::pin(first(admitted, early)).await else { continue };
                    bound?
                }
            };
            if bound.meets(need) {
                return Ok(bound.instance.clone());
            }
            let started = self.bind(self.context.locator.locate(&self.key, need).await?);
            if started.location.pid == bound.location.pid {
                let mut route = self.route.lock();
                if let Some(target) =
                    route.target_mut().filter(|it| it.location.pid == started.location.pid)
                {
                    *target = started;
                }
                return Ok(bound.instance.clone());
            }
            self.unbind(bound.instance.pid());
        }
    }

    /// Completes if an actor must not wait behind casts that wait for `init`, because that could deadlock. That is so if it
    /// only asks for the pid, or if it is the starting instance, whose call to itself then fails at once.
    async fn admit_during_init(self: &Arc<Self>, only_looks_up: bool) -> Arc<Binding> {
        if current_actor().is_none() {
            return pending().await;
        }

        loop {
            let next_start = self.casting().starting.notified();
            let admitted = poll_fn(|task| {
                let Some(bound) = self.starting() else { return Poll::Pending };
                let is_caller = matches!(&bound.instance, Instance::Local(cell)
                    if cell.activity().is_some_and(|activity| activity.is_woken_by(task.waker())));
                if only_looks_up || is_caller { Poll::Ready(Some(bound)) } else { Poll::Pending }
            });
            let changed = async {
                next_start.await;
                None
            };
            if let Some(bound) = first(admitted, changed).await {
                return bound;
            }
        }
    }

    /// Waits for a pid for a link or a monitor.
    pub(super) async fn look_up(self: &Arc<Self>) -> Result<Instance, RefError> {
        match &self.mode {
            Mode::Fixed(fixed) => Ok(fixed.instance.clone()),
            Mode::Pool(pool) => Ok(pool.next_member(self, &[]).await),
            Mode::Successive => {
                let early = async { Ok(self.admit_during_init(true).await.instance.clone()) };
                first(self.pid(Need::Started), early).await
            }
        }
    }

    /// The current instance, if casts wait for its `init`.
    fn starting(&self) -> Option<Arc<Binding>> {
        self.route.lock().target().filter(|bound| bound.is_starting()).cloned()
    }

    /// What a sender that waits in this router is waiting for.
    pub(super) fn callee(&self) -> Callee {
        match self.target() {
            Some(Instance::Local(cell)) => Callee::Local(cell),
            Some(Instance::Remote(pid)) => Callee::Remote(pid),
            None => Callee::Key(self.context.address_of(&self.key)),
        }
    }

    /// The pid of the current instance if it is known, regardless of queued casts.
    pub(super) fn target(&self) -> Option<Instance> {
        if let Mode::Fixed(fixed) = &self.mode {
            return Some(fixed.instance.clone());
        }
        self.lock_current().target().map(|bound| bound.instance.clone())
    }

    /// Like [`Router::target`], but locates the instance if necessary.
    pub(super) async fn any_pid(&self) -> Result<Instance, RefError> {
        match self.target() {
            Some(pid) => Ok(pid),
            None => self.locate(Need::Mailbox).await,
        }
    }

    /// Called when an instance has answered a call with `NoProc`. Waits until another attempt may succeed.
    pub(super) async fn on_refused(&self, by: &AnyPid, retry: &mut Retry) {
        self.unbind(by);
        if retry.is_repeated(by) {
            retry.wait(self.context.locator.changed(&self.key)).await;
        }
    }

    fn unbind(&self, pid: &AnyPid) {
        let mut route = self.route.lock();
        if route.target().is_some_and(|bound| bound.instance.pid() == pid) {
            route.unbind();
        }
    }

    fn access(self: &Arc<Self>) -> Access {
        let mut route = self.lock_current();
        if let Some(bound) = route.direct() {
            return Access::Bound(Arc::clone(bound));
        }
        if route.is_settled(Receipt::is_confirmed) {
            return Access::Locate;
        }
        let (caller, admitted) = oneshot::channel();
        route.wait(Caller::Awaited(caller), Caller::is_closed);
        self.drive(route);
        Access::Wait(admitted)
    }

    async fn locate(&self, need: Need) -> Result<Instance, RefError> {
        let bound = self.bind(self.context.locator.locate(&self.key, need).await?);
        self.route.lock().offer(Arc::clone(&bound));
        Ok(bound.instance.clone())
    }
}

impl Binding {
    /// Whether casts must still wait for the instance's `init`.
    pub(super) fn is_starting(&self) -> bool {
        self.is_unconfirmed.load(Ordering::Acquire) && self.instance.may_be_starting()
    }

    pub(super) fn note_started(&self) {
        self.is_unconfirmed.store(false, Ordering::Release);
    }

    pub(super) fn meets(&self, need: Need) -> bool {
        need == Need::Mailbox || self.location.has_started
    }
}

/// Casting. A cast that is not accepted stays with its sender.
impl Router {
    pub(crate) fn cast(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        if let Mode::Fixed(fixed) = &self.mode {
            return fixed.cast(message);
        }

        self.try_cast(message).map_err(|unsent| {
            message.discard();
            match unsent {
                Unsent::Full | Unsent::QueueFull => {
                    let actor = (message.actor_type().name)();
                    let address = self.context.address_of(&self.key);
                    self.context.node.report_problem(Loss::MailboxFull.problem(actor, &address));
                    CastError::Overloaded
                }
                Unsent::Closed => CastError::NoProc,
                Unsent::Invalid(error) => error,
            }
        })
    }

    pub(super) async fn cast_wait(
        self: &Arc<Self>,
        message: &mut dyn AnyMessage,
    ) -> Result<(), CastError> {
        tokio::task::coop::consume_budget().await;
        if is_thread_killed() {
            tokio::task::yield_now().await;
        }
        if let Mode::Fixed(fixed) = &self.mode {
            return fixed.cast_wait(message).await;
        }

        let removal_count = &self.casting().removal_count;
        let removals_before = removal_count.load(Ordering::Acquire);

        let mut sent = self.send_directly(message);
        loop {
            match sent {
                Some(Ok(())) => return Ok(()),
                Some(Err(Unsent::Closed)) => return Err(CastError::NoProc),
                Some(Err(Unsent::Invalid(error))) => return Err(error),
                Some(Err(Unsent::Full | Unsent::QueueFull)) | None => {}
            }

            // A cast that finds the mailbox full goes into the router's queue, so the sender only ever waits for room
            // there. The wait is boxed, so that the future of a cast that need not wait stays small.
            Box::pin(self.wait_for_room(message.called())).await?;
            if removal_count.load(Ordering::Acquire) != removals_before {
                return Err(CastError::NoProc);
            }
            sent = Some(match self.try_cast(message) {
                Err(Unsent::Full) => self.enqueue(message),
                other => other,
            });
        }
    }

    async fn wait_for_room(self: &Arc<Self>, method: CalledMethod) -> Result<(), CastError> {
        let Casting { share, starting, .. } = self.casting();
        let extra_room = async {
            if current_actor().is_none() {
                return pending().await;
            }
            loop {
                let next_start = starting.notified();
                if share.has_room_during_init() && self.starting().is_some() {
                    return;
                }
                next_start.await;
            }
        };

        let full = || {
            let Instance::Local(cell) = self.target()? else { return None };
            let Fill { len, capacity, .. } = cell.fill();
            let refuses = matches!(cell.actor_type().overflow, Overflow::Refuse | Overflow::Wait);
            (refuses && len >= capacity).then_some(cell as _)
        };
        let room = pin!(first(share.wait_for_room(), extra_room));
        wait_for_room(room, method, || self.callee(), full).await
    }

    fn try_cast(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), Unsent> {
        self.send_directly(message).unwrap_or_else(|| self.enqueue(message))
    }

    /// Returns `None` if the cast must be queued.
    fn send_directly(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Option<Result<(), Unsent>> {
        if let Some(pool) = self.pool() {
            return pool.send_directly(self, message);
        }

        let route = self.lock_current();
        let bound = route.direct().filter(|bound| !bound.is_starting()).cloned()?;
        let lane = LaneKey::of_sender().to(self.context.actor);
        match self.send(route, &bound.instance, message, lane, None) {
            Err(Unsent::Closed) => {
                self.unbind(bound.instance.pid());
                None
            }
            other => Some(other),
        }
    }

    /// Sends a cast to an instance, and unlocks the route. `accepted_at` is `None` if the cast has not been queued.
    ///
    /// A cast to another node is sent under the lock, so that its receipt is recorded before the cast can be returned, and
    /// before the router can change instances.
    pub(super) fn send(
        self: &Arc<Self>,
        mut route: MutexGuard<'_, ActiveRoute>,
        to: &Instance,
        message: &mut dyn AnyMessage,
        lane: LaneKey,
        accepted_at: Option<Stamp>,
    ) -> Result<(), Unsent> {
        let any = match to {
            Instance::Local(cell) => {
                // Release the lock first: a full mailbox may drop a message, which runs application code.
                drop(route);
                return message.offer(&**cell).map_err(|refused| match refused {
                    Refused::Full(()) => Unsent::Full,
                    Refused::Closed(()) => {
                        self.check_cast(message, Some(to)).err().unwrap_or(Unsent::Closed)
                    }
                });
            }
            Instance::Remote(any) if !any.is_local() => any,
            // The actor has another type.
            Instance::Remote(any) if self.context.node.is_alive(any) => {
                if message.actor_type().is_proxy() {
                    to.check_type(message)
                        .map_err(|why| Unsent::Invalid(CastError::BadMessage(why)))?;
                }
                return Err(Unsent::Invalid(CastError::NoProc));
            }
            Instance::Remote(_) => return Err(Unsent::Closed),
        };
        let accepted_at = accepted_at.unwrap_or_else(|| self.casting().clock.lock().now());
        let next_lane = if self.pool().is_some() { any.serial() } else { lane.0 };
        let back = ReturnAddress { router: self.casting().id, lane: next_lane, accepted_at };
        let sent = message.identify(any.home()).and_then(|method| {
            let options = SendOptions::cast_to(self.context.actor, lane);
            any.home().send_routed(options, any.serial(), method, back, &mut |out| {
                message.encode(method.encoding, out)
            })
        });
        let keep = |receipt| match self.pool() {
            Some(pool) => pool.note_sent(receipt),
            None => route.sent(receipt),
        };
        sent.map(keep).map_err(|error| match error {
            CastError::Overloaded => Unsent::Full,
            CastError::NoProc | CastError::NoConnection(_) => Unsent::Closed,
            CastError::BadMessage(_) | CastError::TooLarge { .. } => Unsent::Invalid(error),
        })
    }

    #[inline(never)]
    fn check_cast(&self, message: &dyn AnyMessage, to: Option<&Instance>) -> Result<(), Unsent> {
        self.check_type(message.actor_type(), to)
            .map_err(|why| Unsent::Invalid(CastError::BadMessage(why)))
    }

    fn enqueue(self: &Arc<Self>, message: &mut dyn AnyMessage) -> Result<(), Unsent> {
        self.check_cast(message, None)?;
        if !self.casting().share.has_room() {
            return Err(Unsent::QueueFull);
        }
        if self.context.locator.is_gone(&self.key) {
            return Err(Unsent::Closed);
        }
        let bytes = encoded_len(&self.context, message).map_err(Unsent::Invalid)?;
        let metadata = self.metadata(LaneKey::of_sender().to(self.context.actor), bytes);
        let mut route = self.route.lock();
        // Check under the lock, so that a shutdown finds every cast that was accepted.
        if self.context.is_closed() {
            return Err(Unsent::Closed);
        }
        route.enqueue(Queued { message: message.boxed(), metadata });
        self.drive(route);
        Ok(())
    }

    fn metadata(self: &Arc<Self>, lane: LaneKey, bytes: usize) -> CastMetadata {
        let Casting { share, clock, .. } = self.casting();
        let accepted_at = clock.lock().now();
        CastMetadata {
            lane,
            trace: CapturedTrace::current(),
            accepted_at,
            _room: share.take(bytes),
        }
    }

    pub(super) fn casting(self: &Arc<Self>) -> &Casting {
        self.casting.get_or_init(|| Casting {
            id: self.context.register(Arc::downgrade(self)),
            share: Share::of(&self.context.budget),
            clock: Mutex::default(),
            supervision_changed: Notify::new(),
            starting: Notify::new(),
            removal_count: AtomicU64::new(0),
        })
    }

    pub(super) fn drop_casts(&self, casts: Vec<Queued>, reason: &DeadLetterReason) {
        for Queued { message, .. } in casts {
            self.context.report_dead_letter(&self.key, message.method_name(), reason);
            discard(message);
        }
    }
}

/// The size of a cast on the wire, or 0 if its address or its method is local.
fn encoded_len(context: &Context, message: &dyn AnyMessage) -> Result<usize, CastError> {
    if !matches!(context.space, Space::Cluster(_) | Space::Groups(_))
        || message.identify(context.node.own_peer()).is_err()
    {
        return Ok(0);
    }
    let bytes = message.encode_alone(Encoding::Declared)?.len();
    let bytes_max = KEPT_ENVELOPE_BYTES_MAX;
    if bytes > bytes_max { Err(CastError::TooLarge { bytes, bytes_max }) } else { Ok(bytes) }
}

/// Returned casts, supervision, and shutdown.
impl Router {
    pub(super) fn on_returned(
        self: Arc<Self>,
        by: &Arc<Peer>,
        back: ReturnAddress,
        key: MethodKey,
        payload: &[u8],
    ) {
        let node = &self.context.node;
        let cast = Cast { key, check: Check::default(), payload };
        let declaring = self.context.shared_by.as_ref().and_then(|types| types.declaring(cast));
        let actor = declaring.unwrap_or(self.context.actor);
        let message = match decode_cast(actor, node, node.own_peer(), cast) {
            Ok(message) => message,
            Err(error) => {
                let reason = DeadLetterReason::BadMessage(error.to_string());
                return self.context.report_dead_letter(&self.key, "", &reason);
            }
        };
        let mut metadata = self.metadata(LaneKey(back.lane), payload.len());
        metadata.accepted_at = metadata.accepted_at.min(back.accepted_at);
        let cast = Queued { message, metadata };
        let mut route = self.route.lock();
        let was_sent = match self.pool() {
            Some(pool) => pool.has_sent_to(by),
            None => route.in_flight().is_some_and(|receipt| Arc::ptr_eq(&receipt.peer, by)),
        };
        if !was_sent {
            drop(route);
            let why = "a node returned a cast that was not sent to it";
            self.drop_casts(vec![cast], &DeadLetterReason::BadMessage(why.to_owned()));
        } else if self.context.is_closed() {
            drop(route);
            self.drop_casts(vec![cast], &DeadLetterReason::Shutdown);
        } else if let Some(pool) = self.pool() {
            pool.note_returned(&self, AnyPid::new(Arc::clone(by), back.lane));
            route.put_back(cast);
            self.drive(route);
        } else {
            route.on_returned(cast);
            self.drive(route);
        }
    }

    /// Whether the router can be dropped without losing a cast.
    pub(super) fn is_settled(&self) -> bool {
        self.pool().is_none_or(Pool::is_settled)
            && self.route.lock().is_settled(Receipt::is_confirmed)
    }

    /// How many casts are queued.
    pub(super) fn queued(&self) -> usize {
        self.route.lock().queued()
    }

    /// How many casts and sent calls are queued for an address that some node can host.
    pub(super) fn deliverable(&self) -> usize {
        let is_sent = |caller: &&Caller| matches!(caller, Caller::Sent(_)) && !caller.is_closed();
        let route = self.route.lock();
        let queued = route.queued() + route.callers().filter(is_sent).count();
        drop(route);

        if queued > 0 && self.context.locator.has_candidates(&self.key) { queued } else { 0 }
    }

    /// Wakes the actors that must not wait for the `init` that has begun.
    pub(super) fn note_starting(self: &Arc<Self>) {
        self.casting().starting.notify_waiters();
    }

    pub(super) async fn wake_remaining_senders(&self) {
        if let Some(casting) = self.casting.get() {
            casting.share.wake_remaining().await;
        }
    }

    pub(super) fn wake_driver(&self) {
        if let Some(casting) = self.casting.get() {
            casting.supervision_changed.notify_waiters();
        }
    }

    /// Makes the accepted casts expire as soon as the address has neither an instance nor a supervisor.
    pub(super) fn on_child_removed(&self) {
        if let Some(casting) = self.casting.get() {
            casting.clock.lock().note_removal();
        }
        self.wake_driver();
    }

    /// Drops the queued casts and callers, because the node shuts down.
    pub(super) fn abandon(&self) {
        let casts = self.route.lock().take_casts();
        let _callers = self.route.lock().take_callers();
        self.drop_casts(casts, &DeadLetterReason::Shutdown);
        self.wake_driver();
        if let Some(casting) = self.casting.get() {
            casting.share.wake_all();
        }
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        if let Mode::Fixed(fixed) = &self.mode {
            fixed.on_dropped(&self.context.node);
        }
        if let Some(casting) = self.casting.get() {
            self.context.unregister(casting.id);
        }
    }
}
