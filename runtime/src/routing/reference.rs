//! The typed address of an actor that outlives its instances.

mod target;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, Weak};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(super) use self::target::Identity;
pub use self::target::Target;
use self::target::{Diverted, Parts, Place};
use super::address::Address;
use super::detour::Detour;
use super::into_ref::IntoRef;
use crate::actor::{Actor, Remote};
use crate::error::CastError;
use crate::error::reference::RefError;
use crate::interface::Referent;
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::pid::Pid;
use crate::remote::decoding::decoding_node;

/// The address of a service, with the actor's methods on it.
///
/// A [`Pid`] identifies one instance of an actor. A `Ref` stays valid when the actor is restarted, passivated or moved to
/// another node. It is cheap to clone.
///
/// | For | Get it from | Can be sent or stored |
/// |---|---|---|
/// | an actor with a local name | [`Node::get`], or [`On::get`](crate::On::get) for another node | yes |
/// | a supervised child | [`Cx::child`](crate::Cx::child), [`ChildSpec::with_ref`](crate::ChildSpec::with_ref) | yes |
/// | a cluster singleton | `node.names().get(name)` | yes |
/// | a keyed actor | `node.keyed(kind).get(key)` | yes |
/// | any member of a process group | `node.groups().get(group, pick)`, which has its own rules | yes |
/// | one instance | [`Ref::to`]; it queues nothing, and its messages behave like those by pid | yes |
/// | an actor that stops with its last `Ref` | [`Spawn::stop_on_drop`](crate::Spawn::stop_on_drop) | no |
///
/// - A **call** waits for the actor to start or move, within one timeout of 10 s by default: see [`RefCall`](crate::RefCall).
/// - A **cast** never waits. It is queued on this node until an instance can take it: see [Queued casts](#queued-casts).
/// - A cast through `waiting()` waits for room in that queue: see [`WaitingCast`](crate::WaitingCast).
///
/// Casts and calls of one sender are handled in the order sent, and at most once. A sender is one task, or one
/// instance of an actor. Messages that a singleton or a keyed actor has
/// not begun to handle go to its next instance. Any other actor drops its mailbox when it exits; only the calls through a `Ref` that
/// are ahead of all queued casts go to its next instance. Casts are also lost if the node that holds them is lost, or if the connection
/// that carries them breaks.
///
/// If a partition or a long pause lets a second instance take over, the
/// casts that the first one held when the connection was lost become dead letters.
///
/// If the actor has a method named `pid`, `bind` or `cast_wait`, call it as `(*cart).pid()`.
///
/// It corresponds to Akka's `EntityRef` or singleton proxy, and to a grain reference in Orleans. It is encoded as its kind
/// and key, or its scope and name, so it also survives a restart of the whole cluster.
///
/// Casts that were sent by pid, or that a guard had postponed, go to the next instance too; a queued call that was sent by
/// pid fails with `NoProc`. There is no order between messages by pid and through a `Ref`, and an actor that moves is a new
/// sender. An instance that loses its name, shard or saved state to another hands its casts to the winner, which may handle
/// them after later messages of their sender.
///
/// The queues of one kind, or of one actor type's names in a scope, share a limit of 65,536 casts or 64 MiB on each node.
/// Interfaces and their implementers count as one type.
/// One address can queue at most 24,576 casts or 24 MiB, and less while others have long queues.
///
/// Before an instance moves or is passivated, it waits for the replies that its tasks and timers owe. Meanwhile it handles
/// messages, except new calls to methods that take a `Reply`. If the tasks of two stopping actors call such methods on each
/// other, both wait out their `shutdown` time, and their callers get `Down`. In a move or passivation, a call from
/// `terminate` whose callee has not started fails with `Unavailable` after half of the time that is left.
///
/// # Local names and children on other nodes
///
/// The `Ref` of a local name is encoded as its node and that name, like Erlang's `{Name, Node}`, so it also reaches whichever
/// actor has the name after that node has restarted. The `Ref` of a child is tied to one run of the node that has created it.
/// Its calls and casts fail with `NoProc` once the child is removed, or that node has shut down or restarted. While that node
/// cannot be reached, calls fail with `Unavailable`.
///
/// When a child is removed, another node's queued casts to its local name become dead letters after 30 s instead of at once.
///
/// A durable send refuses both kinds, as its receiver and in its arguments.
///
/// # Interfaces
///
/// A `Ref<dyn Trait>` addresses any actor that implements a trait with [`#[actor]`](macro@crate::actor#interfaces). Get one from
/// [`Ref::to`], or pass `dyn Trait` as the type of a lookup. A sender's messages to one address keep their order across the
/// actor's type and its interfaces.
///
/// # Queued casts
///
/// Casts for a supervised child stay on their sender's node until an instance has finished `init`. They do not expire
/// while a supervisor is retrying, or is itself being restarted by a supervisor on its node. A wait of 30 s is reported as
/// the problem `LongWaitForStart`. When the child is removed or its last supervisor gives up, the casts become
/// [dead letters](Node::dead_letters), and senders that wait for room get `NoProc`. The same happens when their node stops.
///
/// Other casts become dead letters after 30 s without an instance. That applies to a key that cannot start, a name that
/// nobody supervises, and a child that was stopped with `terminate_child`.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("../examples/ref.md"))]
#[doc(alias("EntityRef", "GrainReference", "virtual actor"))]
pub struct Ref<A: ?Sized + Referent<Actor: Referable>> {
    methods: <A::Actor as Referable>::RefMethods,
}

/// An actor type that can have a [`Ref`]. `#[actor]` implements this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be reached through a `Ref`",
    note = "only an actor that is written with `#[actor]` has a `Ref`",
    note = "if the actor is generic, its type parameters and the types in its messages must be `Send + 'static` here too"
)]
pub trait Referable: Actor {
    /// The type that has the actor's methods, and to which a [`Ref`] dereferences.
    type RefMethods: From<Target> + AsRef<Target> + Send + Sync + 'static;
}

#[diagnostic::do_not_recommend]
impl<A: Addressable> Referable for A {
    type RefMethods = A::Methods;
}

/// An actor type whose [`Ref`] can refer to a key or a cluster name. `#[actor(name = ..)]` implements this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be reached by a key or a cluster name",
    note = "give the actor type a name: `#[actor(name = \"shop.cart\")]`",
    note = "for an actor that is written by hand, use `via` instead of `get`"
)]
pub trait Addressable: Remote {
    /// The type that has the actor's methods, and to which a [`Ref`] dereferences.
    type Methods: From<Target> + AsRef<Target> + Send + Sync + 'static;
}

/// # Finding the current instance
///
/// To send a message, call the actor's own method on the `Ref`, such as `cart.add(item)`.
impl<A: Referable> Ref<A> {
    /// Returns the pid of the current instance, for a link or a monitor. A keyed actor is started if necessary. For a process
    /// group, this picks a member.
    /// The `Ref` of an interface has this method too, and returns an [`AnyPid`](crate::pid::AnyPid).
    ///
    /// # Errors
    /// `Unavailable` if there is no instance within 10 s, and any other [`RefError`] except `Call`.
    pub async fn pid(&self) -> Result<Pid<A>, RefError> {
        self.target().pid().await
    }
}

/// # Converting, binding and waiting for room
impl<A: ?Sized + Referent<Actor: Referable>> Ref<A> {
    /// Converts a [`Pid`] to a `Ref`, or either of them to the `Ref` of one of the actor's interfaces.
    ///
    /// The result has the same address, so one that is made from a pid does not follow restarts. Its messages stay in order with
    /// those through the source.
    ///
    /// If the actor of a pid crashes, a queued call through its `Ref` fails with `NoProc` on the actor's node, and with `Down` on
    /// any other.
    #[must_use]
    pub fn to(address: impl IntoRef<A>) -> Self {
        IntoRef::to_ref(&address)
    }

    /// Wraps an address in a `Ref`, which has the actor's methods.
    #[must_use]
    pub(crate) fn from_address(address: Address) -> Self {
        Self::of(Target(Place::Bound(address)))
    }

    /// Returns a `Ref` whose calls wait for their reply without a time limit, unless they set a `timeout`. They still fail with
    /// `Unavailable` if they find no instance within 10 s. Returns `None` if no connected node runs the actor or could start it.
    ///
    /// A full mailbox does not refuse the calls, so make only one at a time. They fail with `Down` if the handler drops its `Reply`, or fails it with the
    /// `NoConnection` of another node.
    ///
    /// It takes no `self`, so that it hides no method of the actor.
    #[must_use]
    pub(crate) fn without_deadline(this: Self) -> Option<Self> {
        let Place::Bound(address) = &this.target().0 else { return Some(this) };
        let Ok(router) = address.router(ActorType::of::<A::Actor>()) else { return Some(this) };
        if !router.context.locator.has_candidates(&router.key) {
            return None;
        }

        Some(Self::of(Target(Place::WithoutDeadline(address.clone()))))
    }

    /// Returns a `Ref` to a durable actor whose calls take a detour for as long as that exists. They have no deadline.
    #[must_use]
    pub(crate) fn with_detour(this: &Self, detour: Weak<dyn Detour>) -> Self {
        let target = this.target().clone();
        Self::of(Target(Place::Diverted(Arc::new(Diverted { target, detour }))))
    }

    /// Sends a cast, and waits for room instead of failing with `Overloaded` (backpressure). It waits while 256 casts or
    /// 256 KiB are queued for this address on this node. Waiting senders are woken in their order of arrival. While an
    /// instance runs `init`, which may depend on the sender, an actor waits only at 16,384 casts or 16 MiB.
    ///
    /// `cart.waiting().add(item)` does the same with the actor's own methods; see [`WaitingCast`](crate::WaitingCast).
    /// Deadlocks are reported as for [`Pid::cast_wait`].
    ///
    /// # Errors
    /// `BadMessage` or `TooLarge`, or `NoProc` if this node has shut down or the child was removed; the message was not sent. An actor that
    /// would wait for room in its own mailbox gets `BadMessage`.
    ///
    /// # Cancel safety
    /// If the future is dropped early, the message is not sent.
    #[doc(alias = "backpressure")]
    pub async fn cast_wait(&self, message: <A::Actor as Actor>::Message) -> Result<(), CastError> {
        self.target().cast_wait::<A::Actor>(message).await
    }

    /// Returns the same address for use from `node`.
    ///
    /// A `Ref` that a node has created, received in a message or read from a table is already bound. One that was decoded
    /// elsewhere, for example from JSON or from a cache, fails with `BadAddress` until it is bound.
    #[must_use]
    pub fn bind(&self, node: &Node) -> Self
    where
        A::Actor: Addressable,
    {
        let Some(Parts { namespace, key }) = self.target().portable() else { return self.clone() };
        let parts = Parts { namespace, key: key.into_owned() };
        Self::of(Target::on::<A::Actor>(Some(node), parts))
    }

    pub(crate) fn of(target: Target) -> Self {
        Self { methods: target.into() }
    }

    pub(crate) fn target(&self) -> &Target {
        self.methods.as_ref()
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Deref for Ref<A> {
    type Target = <A::Actor as Referable>::RefMethods;

    fn deref(&self) -> &<A::Actor as Referable>::RefMethods {
        &self.methods
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Clone for Ref<A> {
    fn clone(&self) -> Self {
        Self::of(self.target().clone())
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> PartialEq for Ref<A> {
    fn eq(&self, other: &Self) -> bool {
        self.target().canonical() == other.target().canonical()
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Eq for Ref<A> {}

impl<A: ?Sized + Referent<Actor: Referable>> Ord for Ref<A> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.target().canonical().cmp(&other.target().canonical())
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> PartialOrd for Ref<A> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Hash for Ref<A> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.target().canonical().hash(state);
    }
}

impl<A: ?Sized + Referent<Actor: Addressable>> Serialize for Ref<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.target().serialize(serializer)
    }
}

impl<'de, A: ?Sized + Referent<Actor: Addressable>> Deserialize<'de> for Ref<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts = Parts::deserialize(deserializer)?;
        Ok(Self::of(Target::on::<A::Actor>(decoding_node().as_ref(), parts)))
    }
}

/// Prints `kind/key` for a keyed actor, and otherwise the name, the group, the pid or the id of the child. A local name or a
/// child of another node is preceded by that node.
impl<A: ?Sized + Referent<Actor: Referable>> fmt::Display for Ref<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.target().fmt(f)
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> fmt::Debug for Ref<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ref({self})")
    }
}
