//! The router of one address, as its senders use it. While the router is bound to an instance and nothing is queued,
//! senders send directly. Otherwise they queue their casts, and `driver` sends them.

use std::any::Any;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::address::{Context, Space};
use super::budget::{Room, Share};
use super::dead_letters::DeadLetterReason;
use super::error::RefError;
use super::locator::{Location, Need, Retry};
use super::relay::{HostRequest, RelayedCall};
use super::returns::{Receipt, ReturnAddress};
use super::wait_clock::{Stamp, WaitClock};
use crate::actor::{Actor, Wire};
use crate::error::CastError;
use crate::life::arrival::{Cast, decode_cast};
use crate::life::awaiting::Callee;
use crate::life::cell::type_name;
use crate::message::call::tracking::CalledMethod;
use crate::message::mailbox::{Fill, Overflow, Refused};
use crate::message::sending::{Redirect, method, wait_for_room};
use crate::message::trace::CapturedTrace;
use crate::node::problems::Loss;
use crate::panics::discard;
use crate::pid::{AnyPid, Locality, Pid};
use crate::proto::routing::Route;
use crate::remote::carrier::LaneKey;
use crate::remote::envelope::Envelope;
use crate::remote::peer::Peer;
use crate::remote::route::KEPT_ENVELOPE_BYTES_MAX;
use crate::remote::route::SendOptions;
use crate::remote::sender::current_actor;
use crate::remote::wire::{Check, MethodKey};

pub(super) struct Router<A: Actor> {
    pub(super) context: Arc<Context>,
    pub(super) key: Arc<str>,
    pub(super) route: Mutex<TypedRoute<A>>,
    /// Set by the first cast. A router that only serves calls does not need it.
    casting: OnceLock<Casting>,
    has_relayed: AtomicBool,
}

pub(super) type TypedRoute<A> = Route<Arc<Binding<A>>, Receipt, Queued<A>, Caller<A>>;

/// A caller that waits behind queued casts. If this is dropped, the caller tries again.
pub(super) type Caller<A> = oneshot::Sender<Result<Arc<Binding<A>>, RefError>>;

pub(super) struct Casting {
    /// Identifies the router in a [`ReturnAddress`].
    id: u64,
    share: Arc<Share>,
    pub(super) clock: Mutex<WaitClock>,
}

/// The instance to which a router sends.
pub(super) struct Binding<A: Actor> {
    pub(super) pid: Pid<A>,
    location: Location,
}

/// A cast that waits for an instance.
pub(super) struct Queued<A: Actor> {
    pub(super) message: A::Message,
    pub(super) metadata: CastMetadata,
}

/// The data that a queued cast keeps in addition to its message.
pub(super) struct CastMetadata {
    pub(super) lane: LaneKey,
    pub(super) trace: CapturedTrace,
    pub(super) accepted_at: Stamp,
    _room: Room,
}

/// Why a cast was not sent, with the cast.
pub(super) enum Unsent<M> {
    /// The mailbox, or the lane to its node, is full.
    Full(M),
    /// The router's own queue is full.
    QueueFull(M),
    /// The instance accepts no more messages.
    Closed(M),
    /// No instance would accept the cast.
    Invalid(M, CastError),
}

/// What a caller does to get a pid.
enum Access<A: Actor> {
    Bound(Arc<Binding<A>>),
    Locate,
    Wait(oneshot::Receiver<Result<Arc<Binding<A>>, RefError>>),
}

/// A router with its actor type erased.
pub(super) trait AnyRouter: Any + Send + Sync {
    fn on_returned(
        self: Arc<Self>,
        by: &Arc<Peer>,
        back: ReturnAddress,
        key: MethodKey,
        payload: &[u8],
    );

    /// Whether the router can be dropped without losing a cast.
    fn is_settled(&self) -> bool;

    /// How many casts are queued.
    fn queued(&self) -> usize;

    /// How many casts are queued for an address that some node can host.
    fn deliverable(&self) -> usize;

    /// Drops the queued casts, because the node shuts down.
    fn abandon(&self);
}

/// Finding the instance.
impl<A: Actor> Router<A> {
    pub(super) fn new(context: Arc<Context>, key: Arc<str>) -> Self {
        Self {
            context,
            key,
            route: Mutex::default(),
            casting: OnceLock::new(),
            has_relayed: false.into(),
        }
    }

    pub(super) fn bind(&self, location: Location) -> Arc<Binding<A>> {
        Arc::new(Binding { pid: self.context.node.pid(&location.pid), location })
    }

    /// Locks the route, and forgets an instance that is out of date.
    pub(super) fn lock_current(&self) -> MutexGuard<'_, TypedRoute<A>> {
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
    pub(super) fn pid_now(&self, need: Need) -> Option<Pid<A>> {
        let bound = self.lock_current().direct().filter(|bound| bound.meets(need)).cloned()?;
        if !bound.location.has_started {
            self.note_wait();
        }
        Some(bound.pid.clone())
    }

    /// Prepares the first call for a relay through the host. Later calls ask for the pid, since the key is evidently in use.
    pub(super) fn relay(&self, message: &A::Message) -> Option<HostRequest> {
        if self.has_relayed.swap(true, Ordering::Relaxed) || !self.is_settled() {
            return None;
        }
        self.note_wait();
        self.context.locator.relay(&self.key, &|| RelayedCall::of::<A>(message))
    }

    /// Reports that the calling actor waits for another instance. Hosts limit how many instances start at once, and an
    /// instance whose `init` waits for another must not count towards that limit, or the two could deadlock.
    fn note_wait(&self) {
        let caller = current_actor().and_then(|serial| self.context.node.cell(serial));
        if let Some(handoff) = caller.and_then(|cell| cell.core().handoff()) {
            handoff.note_wait();
        }
    }

    /// Waits for a pid to which a caller may send without overtaking its own casts.
    pub(super) async fn pid(self: &Arc<Self>, need: Need) -> Result<Pid<A>, RefError> {
        self.note_wait();
        loop {
            let bound = match self.access() {
                Access::Bound(bound) => bound,
                Access::Locate => return self.locate(need).await,
                Access::Wait(admitted) => match admitted.await {
                    Ok(bound) => bound?,
                    Err(_) => continue,
                },
            };
            if bound.meets(need) {
                return Ok(bound.pid.clone());
            }
            let started = self.bind(self.context.locator.locate(&self.key, need).await?);
            if started.pid == bound.pid {
                let mut route = self.route.lock();
                if let Some(target) = route.target_mut().filter(|it| it.pid == started.pid) {
                    *target = started;
                }
                return Ok(bound.pid.clone());
            }
            self.unbind(bound.pid.any());
        }
    }

    /// The pid of the current instance if it is known, regardless of queued casts.
    pub(super) fn target(&self) -> Option<Pid<A>> {
        self.lock_current().target().map(|bound| bound.pid.clone())
    }

    /// Like [`Router::target`], but locates the instance if necessary.
    pub(super) async fn any_pid(&self) -> Result<Pid<A>, RefError> {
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
        if route.target().is_some_and(|bound| bound.pid.any() == pid) {
            route.unbind();
        }
    }

    fn access(self: &Arc<Self>) -> Access<A> {
        let mut route = self.lock_current();
        if let Some(bound) = route.direct() {
            return Access::Bound(Arc::clone(bound));
        }
        if route.is_settled(Receipt::is_confirmed) {
            return Access::Locate;
        }
        let (caller, admitted) = oneshot::channel();
        route.wait(caller, Caller::is_closed);
        self.drive(route);
        Access::Wait(admitted)
    }

    async fn locate(&self, need: Need) -> Result<Pid<A>, RefError> {
        let bound = self.bind(self.context.locator.locate(&self.key, need).await?);
        self.route.lock().offer(Arc::clone(&bound));
        Ok(bound.pid.clone())
    }
}

impl<A: Actor> Binding<A> {
    fn meets(&self, need: Need) -> bool {
        need == Need::Mailbox || self.location.has_started
    }
}

/// Casting.
impl<A: Actor> Router<A> {
    pub(super) fn cast(self: &Arc<Self>, message: A::Message) -> Result<(), CastError> {
        self.try_cast(message).map_err(|unsent| {
            let (message, error) = match unsent {
                Unsent::Full(message) | Unsent::QueueFull(message) => {
                    let address = self.context.address_of(&self.key);
                    self.context
                        .node
                        .report_problem(Loss::MailboxFull.problem(type_name::<A>(), &address));
                    (message, CastError::Overloaded)
                }
                Unsent::Closed(message) => (message, CastError::NoProc),
                Unsent::Invalid(message, error) => (message, error),
            };
            discard(message);
            error
        })
    }

    pub(super) async fn cast_wait(
        self: &Arc<Self>,
        mut message: A::Message,
    ) -> Result<(), CastError> {
        let method = CalledMethod::of::<A>(&message);
        loop {
            tokio::task::coop::consume_budget().await;
            if !self.casting().share.is_short() {
                self.wait_for_room(method).await?;
            }
            // A cast that finds the mailbox full goes into the router's queue, so the sender only ever waits for room
            // there.
            let unsent = match self.try_cast(message) {
                Err(Unsent::Full(message)) => self.enqueue(message),
                other => other,
            };
            message = match unsent {
                Ok(()) => return Ok(()),
                Err(Unsent::Full(message) | Unsent::QueueFull(message)) => message,
                Err(Unsent::Closed(_)) => return Err(CastError::NoProc),
                Err(Unsent::Invalid(_, error)) => return Err(error),
            };
            self.wait_for_room(method).await?;
        }
    }

    async fn wait_for_room(self: &Arc<Self>, method: CalledMethod) -> Result<(), CastError> {
        let key = || Callee::Key(self.context.address_of(&self.key));
        let receiver = || self.target().map_or_else(key, |pid| Callee::of(pid.locality()));
        let full = || {
            let Locality::Local(cell) = self.target()?.into_locality() else { return None };
            let Fill { len, capacity, .. } = cell.mailbox.fill();
            let refuses = matches!(A::OVERFLOW, Overflow::Refuse | Overflow::Wait);
            (refuses && len >= capacity).then_some(cell)
        };
        wait_for_room(pin!(self.casting().share.wait_for_room()), method, receiver, full).await
    }

    fn try_cast(self: &Arc<Self>, message: A::Message) -> Result<(), Unsent<A::Message>> {
        let route = self.lock_current();
        let Some(bound) = route.direct().cloned() else {
            drop(route);
            return self.enqueue(message);
        };
        match self.send(route, &bound.pid, message, LaneKey::of_sender().to::<A>(), None) {
            Err(Unsent::Closed(message)) => {
                self.unbind(bound.pid.any());
                self.enqueue(message)
            }
            other => other,
        }
    }

    /// Sends a cast to an instance, and unlocks the route. `accepted_at` is `None` if the cast has not been queued.
    ///
    /// A cast to another node is sent under the lock, so that its receipt is recorded before the cast can be returned, and
    /// before the router can change instances.
    pub(super) fn send(
        self: &Arc<Self>,
        mut route: MutexGuard<'_, TypedRoute<A>>,
        to: &Pid<A>,
        message: A::Message,
        lane: LaneKey,
        accepted_at: Option<Stamp>,
    ) -> Result<(), Unsent<A::Message>> {
        let any = match to.locality() {
            Locality::Local(cell) => {
                // Release the lock first: a full mailbox may drop a message, which runs application code.
                drop(route);
                return cell.offer(message).map_err(|refused| match refused {
                    Refused::Full(message) => Unsent::Full(message),
                    Refused::Closed(message) => Unsent::Closed(message),
                });
            }
            Locality::Remote(any) if !any.is_local() => any,
            // The actor has another type.
            Locality::Remote(any) if self.context.node.is_alive(any) => {
                return Err(Unsent::Invalid(message, CastError::NoProc));
            }
            Locality::Remote(_) => return Err(Unsent::Closed(message)),
        };
        let accepted_at = accepted_at.unwrap_or_else(|| self.casting().clock.lock().now());
        let back = ReturnAddress { router: self.casting().id, lane: lane.0, accepted_at };
        let sent = method::<A>(&message).and_then(|(wire, method)| {
            let mut payload = |out: &mut Envelope| (wire.encode)(&message, out);
            let options = SendOptions::cast_to::<A>(lane);
            any.home().send_routed(options, any.serial(), method, back, &mut payload)
        });
        let sent = sent.map(|receipt| {
            if let Some(receipt) = receipt {
                route.sent(receipt);
            }
        });
        // Release the lock before a message can be dropped, which runs application code.
        drop(route);
        sent.map_err(|error| match error {
            CastError::Overloaded => Unsent::Full(message),
            CastError::NoProc | CastError::NoConnection(_) => Unsent::Closed(message),
            CastError::BadMessage(_) | CastError::TooLarge { .. } => {
                Unsent::Invalid(message, error)
            }
        })
    }

    fn enqueue(self: &Arc<Self>, message: A::Message) -> Result<(), Unsent<A::Message>> {
        if !self.casting().share.has_room() {
            return Err(Unsent::QueueFull(message));
        }
        if self.context.locator.is_gone(&self.key) {
            return Err(Unsent::Closed(message));
        }
        let bytes = match encoded_len::<A>(&self.context, &message) {
            Ok(bytes) => bytes,
            Err(error) => return Err(Unsent::Invalid(message, error)),
        };
        let metadata = self.metadata(LaneKey::of_sender().to::<A>(), bytes);
        let mut route = self.route.lock();
        // Check under the lock, so that a shutdown finds every cast that was accepted.
        if self.context.is_closed() {
            return Err(Unsent::Closed(message));
        }
        route.enqueue(Queued { message, metadata });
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
            id: self.context.register(Arc::downgrade(self) as _),
            share: Share::of(&self.context.budget),
            clock: Mutex::default(),
        })
    }

    pub(super) fn drop_casts(&self, casts: Vec<Queued<A>>, reason: &DeadLetterReason) {
        for Queued { message, .. } in casts {
            let method = A::wire().map_or_else(
                || A::METHOD_NAMES.get(A::method_index(&message)).copied(),
                |wire| wire.method_name(&message),
            );
            self.context.report_dead_letter(&self.key, method.unwrap_or_default(), reason);
            discard(message);
        }
    }
}

/// The size of a cast on the wire, or 0 if its address or its method is local.
fn encoded_len<A: Actor>(context: &Context, message: &A::Message) -> Result<usize, CastError> {
    let is_sent = |wire: &Wire<A>| {
        matches!(context.space, Space::Cluster(_)) && wire.identify(message).is_some()
    };
    let Some(wire) = A::wire().filter(is_sent) else { return Ok(0) };
    let bytes = wire.encode_alone(message)?.len();
    let bytes_max = KEPT_ENVELOPE_BYTES_MAX;
    if bytes > bytes_max { Err(CastError::TooLarge { bytes, bytes_max }) } else { Ok(bytes) }
}

impl<A: Actor> Redirect<A::Message> for Router<A> {
    fn cast(self: Arc<Self>, message: A::Message) -> Result<(), CastError> {
        Self::cast(&self, message)
    }
}

impl<A: Actor> AnyRouter for Router<A> {
    fn on_returned(
        self: Arc<Self>,
        by: &Arc<Peer>,
        back: ReturnAddress,
        key: MethodKey,
        payload: &[u8],
    ) {
        let node = &self.context.node;
        let cast = Cast { key, check: Check::default(), payload };
        let message = match decode_cast::<A>(node, node.own_peer(), cast) {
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
        if !route.in_flight().is_some_and(|receipt| Arc::ptr_eq(&receipt.peer, by)) {
            drop(route);
            let why = "a node returned a cast that was not sent to it";
            self.drop_casts(vec![cast], &DeadLetterReason::BadMessage(why.to_owned()));
        } else if self.context.is_closed() {
            drop(route);
            self.drop_casts(vec![cast], &DeadLetterReason::Shutdown);
        } else {
            route.on_returned(cast);
            self.drive(route);
        }
    }

    fn is_settled(&self) -> bool {
        self.route.lock().is_settled(Receipt::is_confirmed)
    }

    fn queued(&self) -> usize {
        self.route.lock().queued()
    }

    fn deliverable(&self) -> usize {
        let queued = self.route.lock().queued();
        if queued > 0 && self.context.locator.has_candidates(&self.key) { queued } else { 0 }
    }

    fn abandon(&self) {
        let casts = self.route.lock().take_casts();
        self.drop_casts(casts, &DeadLetterReason::Shutdown);
    }
}

impl<A: Actor> Drop for Router<A> {
    fn drop(&mut self) {
        if let Some(casting) = self.casting.get() {
            self.context.unregister(casting.id);
        }
    }
}
