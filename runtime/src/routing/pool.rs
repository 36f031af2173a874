//! The router of a process group, which picks a member for each message.
//!
//! It promises no order, so its casts can be in flight to several nodes, and a returned cast needs no flush. Casts are
//! queued while the group has no open member. Waiting casts are also queued while all members are full.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::router::{Instance, Router, Unsent};
use crate::error::CastError;
use crate::locator::{Location, Retry, Vacancy};
use crate::mailbox::Fill;
use crate::message::erased::AnyMessage;
use crate::ordered::OrdSet;
use crate::pid::AnyPid;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::returns::{Receipt, Stamp};
use crate::scheduling::running::current_actor;

/// What the router of a group keeps instead of one current instance.
#[derive(Default)]
pub(super) struct Pool {
    pick_count: AtomicUsize,
    /// The receipt for the last cast to each node.
    in_flight: Mutex<Vec<Receipt>>,
    closed: Mutex<Closed>,
}

/// The members that have returned a cast. A closed mailbox never opens again.
#[derive(Default)]
struct Closed {
    members: OrdSet<AnyPid>,
    /// The length at which those that have left the group are forgotten. It doubles, which amortizes that.
    prune_at: usize,
}

/// What a member is picked for.
#[derive(Clone, Copy)]
enum Purpose {
    Cast,
    Call,
}

/// The outcome of offering a cast to the members of a group.
pub(super) struct Offer {
    /// The last member that was tried.
    pub(super) member: Instance,
    pub(super) sent: Result<(), Unsent>,
}

/// Picking.
impl Pool {
    /// Picks the member for a message. The members in `avoided` count as full.
    fn pick(&self, router: &Router, purpose: Purpose, avoided: &[AnyPid]) -> Option<Instance> {
        let number = self.pick_count.fetch_add(1, Ordering::Relaxed);
        let vacancy = |pid: &AnyPid| match self.vacancy(router, pid) {
            Vacancy::Room if avoided.contains(pid) => Vacancy::Full,
            found @ (Vacancy::Room | Vacancy::Full | Vacancy::Closed) => found,
        };
        let Router { context, key, .. } = router;
        let pid = match purpose {
            Purpose::Cast => context.locator.pick(key, number, &vacancy)?,
            Purpose::Call => context.locator.pick_for_call(key, number, &vacancy)?,
        };
        Some(Instance::of(&context.node, context.actor, &pid))
    }

    /// Picks the member for a call, unless the call would have to wait. A member that calls its own group is avoided, because
    /// it could not answer itself.
    pub(super) fn member_now(&self, router: &Router) -> Option<Instance> {
        if router.route.lock().is_driven() {
            return None;
        }
        let caller = current_actor().map(|serial| router.context.node.own_pid(serial));
        self.pick(router, Purpose::Call, caller.as_slice())
    }

    /// Picks the member for a call, and waits if there is none.
    pub(super) async fn next_member(&self, router: &Router, avoided: &[AnyPid]) -> Instance {
        loop {
            if let Some(member) = self.pick(router, Purpose::Call, avoided) {
                return member;
            }
            self.until_member(router).await;
        }
    }

    /// Returns the member that would be picked among those that are wanted, without counting as a pick.
    pub(super) fn peek(
        &self,
        router: &Router,
        is_wanted: &dyn Fn(&AnyPid) -> bool,
    ) -> Option<AnyPid> {
        let vacancy =
            |pid: &AnyPid| if is_wanted(pid) { self.vacancy(router, pid) } else { Vacancy::Closed };
        router.context.locator.pick(&router.key, self.pick_count.load(Ordering::Relaxed), &vacancy)
    }

    /// Waits until the group has a member that takes messages.
    pub(super) async fn until_member(&self, router: &Router) -> Location {
        loop {
            let changed = router.context.locator.changed(&router.key);
            if let Some(pid) = self.peek(router, &|_| true) {
                return Location { pid, has_started: true, version: 0, until: None };
            }
            changed.await;
        }
    }

    /// Waits until a cast had better go to another member than this full one. Mailboxes tell only the senders in their own
    /// queue about room, so this polls.
    pub(super) async fn until_other_member(
        &self,
        router: &Router,
        full: &AnyPid,
        retry: &mut Retry,
    ) {
        loop {
            retry.wait(router.context.locator.changed(&router.key)).await;
            let best = self.peek(router, &|_| true);
            if best.is_none_or(|best| best != *full && self.vacancy(router, &best) == Vacancy::Room)
            {
                return;
            }
        }
    }

    fn vacancy(&self, router: &Router, member: &AnyPid) -> Vacancy {
        let home = member.home();
        let is_full = if member.is_local() {
            let cell =
                router.context.node.cell(member.serial()).filter(|cell| !cell.core().is_exiting());
            let Some(cell) = cell else { return Vacancy::Closed };
            let Fill { len, capacity, .. } = cell.fill();
            len >= capacity
        } else if home.has_said_farewell() || self.closed.lock().members.contains(member) {
            return Vacancy::Closed;
        } else {
            home.pauses.is_paused_entirely(ReceiverKey::of_actor(member.serial()))
        };
        if is_full { Vacancy::Full } else { Vacancy::Room }
    }
}

/// Casting.
impl Pool {
    /// Sends a cast to a member, if one is open and no earlier cast is queued.
    pub(super) fn send_directly(
        &self,
        router: &Arc<Router>,
        message: &mut dyn AnyMessage,
    ) -> Result<(), Unsent> {
        if router.route.lock().is_driven() {
            return Err(Unsent::Unavailable);
        }

        let lane = LaneKey::of_sender().for_receiver_type(router.context.actor);
        let Some(offer) = self.offer(router, message, lane, None) else {
            return Err(Unsent::Unavailable);
        };
        offer.sent
    }

    /// Offers a cast to one member after another, until one takes it or none has room. Returns `None` if the group has no
    /// open member.
    pub(super) fn offer(
        &self,
        router: &Arc<Router>,
        message: &mut dyn AnyMessage,
        lane: LaneKey,
        accepted_at: Option<Stamp>,
    ) -> Option<Offer> {
        let mut tried = Vec::new();
        loop {
            let member = self.pick(router, Purpose::Cast, &tried)?;
            let is_last =
                tried.contains(member.pid()) || self.vacancy(router, member.pid()) == Vacancy::Full;
            let sent = match member.check_type(message) {
                Ok(()) => {
                    router.send_and_unlock(router.route.lock(), &member, message, lane, accepted_at)
                }
                Err(why) => Err(Unsent::Undeliverable(CastError::BadMessage(why))),
            };

            if is_last || !matches!(sent, Err(Unsent::Full | Unsent::Unavailable)) {
                return Some(Offer { member, sent });
            }
            tried.push(member.pid().clone());
        }
    }

    pub(super) fn note_sent(&self, receipt: Receipt) {
        let mut in_flight = self.in_flight.lock();
        in_flight.retain(|other| !other.is_confirmed() && !Arc::ptr_eq(&other.peer, &receipt.peer));
        in_flight.push(receipt);
    }

    pub(super) fn has_sent_to(&self, peer: &Arc<Peer>) -> bool {
        self.in_flight.lock().iter().any(|receipt| Arc::ptr_eq(&receipt.peer, peer))
    }

    /// Whether no cast can be returned any more.
    pub(super) fn is_settled(&self) -> bool {
        self.in_flight.lock().iter().all(Receipt::is_confirmed)
    }

    /// Stops picking a member that has returned a cast.
    pub(super) fn note_returned(&self, router: &Router, member: AnyPid) {
        let Closed { members, prune_at } = &mut *self.closed.lock();
        if members.len() >= *prune_at {
            members.retain(|closed| router.context.locator.has_member(&router.key, closed));
            *prune_at = 2 * members.len() + 1;
        }
        members.insert(member);
    }
}
