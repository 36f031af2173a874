//! The typed address of an actor that outlives its instances.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, Weak};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::address::{Address, Space, bad_address};
use super::detour::Detour;
use super::error::RefError;
use super::fixed::Lifetime;
use super::into_ref::IntoRef;
use super::locator::Namespace;
use super::ref_call::{REF_TIMEOUT_DEFAULT, RefCall};
use super::router::Router;
use crate::actor::{Actor, Remote};
use crate::call::DecodeReply;
use crate::call::reply::Reply;
use crate::call::stream::ItemStream;
use crate::error::CastError;
use crate::escaped::Escaped;
use crate::hosting::effects::{holds_effects, refuse_message};
use crate::interface::{Referent, expected_type};
use crate::message::erased::{ActorType, AnyMessage, Typed};
use crate::message::waiting_cast::{CastTo, Casts};
use crate::node::Node;
use crate::pid::{AnyPid, Pid};
use crate::remote::decoding::decoding_node;
use crate::remote::reserved_refs;

/// The address of a service, with the actor's methods on it.
///
/// A [`Pid`] identifies one instance of an actor. A `Ref` stays valid when the actor is restarted, passivated or moved to
/// another node. It is cheap to clone.
///
/// | For | Get it from | Can be sent or stored |
/// |---|---|---|
/// | an actor with a local name | [`Node::get`] | no |
/// | a supervised child | [`Cx::child`](crate::Cx::child), [`ChildSpec::with_ref`](crate::ChildSpec::with_ref) | no |
/// | a cluster singleton | `node.names().get(name)` | yes |
/// | a keyed actor | `node.keyed(kind).get(key)` | yes |
/// | any member of a process group | `node.groups().get(group, pick)`, which has its own rules | yes |
/// | one instance | [`Ref::to`]; it queues nothing, and its messages behave like those by pid | yes |
/// | an actor that stops with its last `Ref` | [`Spawn::stop_on_drop`](crate::Spawn::stop_on_drop) | no |
///
/// - A **call** waits for the actor to start or move, within one timeout of 10 s by default: see [`RefCall`].
/// - A **cast** never waits. It is queued on this node until an instance can take it: see [Queued casts](#queued-casts).
/// - A cast through `waiting()` waits for room in that queue: see [`WaitingCast`](crate::WaitingCast).
///
/// Casts and awaited calls of one sender are handled in the order sent, and at most once. A sender is one task, or one
/// instance of an actor. Messages that a singleton or a keyed actor has
/// not begun to handle go to its next instance. Any other actor drops its mailbox when it exits; only the calls from its own node that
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

/// What a [`Ref`] refers to, without its actor type.
#[derive(Debug, Clone)]
pub struct Target(Place);

#[derive(Debug, Clone)]
enum Place {
    Bound(Address),
    /// See [`Ref::without_deadline`].
    WithoutDeadline(Address),
    /// See [`Ref::with_detour`].
    Diverted(Arc<Diverted>),
    /// The `Ref` was decoded outside of a node.
    Unbound(Arc<(Space, String)>),
}

#[derive(Debug)]
struct Diverted {
    target: Target,
    detour: Weak<dyn Detour>,
}

/// The encoding of a [`Ref`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename = "Ref")]
struct Parts<N = Namespace, K = String> {
    namespace: N,
    key: K,
}

impl Target {
    /// Sends a cast. The macro's methods call this.
    ///
    /// # Errors
    /// `Overloaded`, `BadMessage` or `TooLarge`, or `NoProc` if this node has shut down. `BadMessage` in a handler of a durable actor.
    pub fn cast<A: Actor>(&self, message: A::Message) -> Result<(), CastError> {
        if holds_effects() {
            return Err(refuse_message());
        }
        self.check_interface::<A>()?;
        self.cast_any(&mut Typed::<A>::new(message))
    }

    /// Refuses the casts of an unnamed interface to a key or a cluster name. They cannot be encoded, so they would be lost if
    /// the instance ran on another node, or exited before it had handled them.
    #[inline]
    fn check_interface<A: Actor>(&self) -> Result<(), CastError> {
        if const { A::PROXY_FOR.is_some() }
            && A::wire().is_none()
            && matches!(self.parts().0, Space::Cluster(_))
        {
            return Err(CastError::BadMessage(format!(
                "`{}` cannot cast to a key or a cluster name: give the trait a name with `#[actor(name = ..)]`",
                (ActorType::of::<A>().name)()
            )));
        }
        Ok(())
    }

    /// Returns the namespace and the key or cluster name, under which the target can be stored.
    ///
    /// # Errors
    /// `BadAddress` if the address is invalid, or is neither a key nor a cluster name.
    pub fn address<A: Actor>(&self) -> Result<(Namespace, String), RefError> {
        if self.node().is_some() {
            self.router(ActorType::of::<A>())?;
        }
        let (Space::Cluster(namespace), key) = self.parts() else {
            return Err(RefError::BadAddress(format!("{self} must have a key or a cluster name")));
        };
        Ok((namespace.clone(), key.to_owned()))
    }

    /// Returns the target that has a stored [address](Self::address).
    #[must_use]
    pub fn at<A: Remote>(node: &Node, (namespace, key): (Namespace, String)) -> Self {
        Self::on::<A>(Some(node), Parts { namespace, key })
    }

    /// Returns the target of one instance.
    pub(crate) fn of_pid(actor: &'static ActorType, pid: &AnyPid) -> Self {
        match pid.home().owner() {
            Some(node) => Self::fixed(&node, actor, pid, Lifetime::Independent),
            None => Self(Place::Unbound(Arc::new((Space::Pids, format!("{pid:?}"))))),
        }
    }

    pub(crate) fn fixed(
        node: &Node,
        actor: &'static ActorType,
        pid: &AnyPid,
        lifetime: Lifetime,
    ) -> Self {
        Self(Place::Bound(node.address_of_pid(actor, pid, lifetime)))
    }

    /// Returns the encoded form, unless the target works only on its own node.
    fn portable(&self) -> Option<Parts<Namespace, &str>> {
        if matches!(&self.0, Place::Bound(address) if address.owns_actor()) {
            return None;
        }
        let (space, key) = self.parts();
        Some(Parts { namespace: space.namespace()?, key })
    }

    fn cast_any(&self, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        self.router(message.actor_type()).map_err(|error| bad_address(&error))?.cast(message)
    }

    /// Builds a call. The macro's methods call this.
    pub fn call<A: Actor, R>(
        &self,
        decode: DecodeReply<R>,
        make: impl FnOnce(Reply<R>) -> A::Message,
    ) -> RefCall<A, R> {
        RefCall::new(self.clone(), make(Reply::nowhere()), decode)
    }

    /// Like [`Target::call`], for a `#[call(stream)]` method.
    pub fn stream<A: Actor, T>(
        &self,
        decode: DecodeReply<ItemStream<T>>,
        make: impl FnOnce(Reply<ItemStream<T>>) -> A::Message,
    ) -> RefCall<A, ItemStream<T>> {
        self.call(decode, make).kept_open_by(|stream, open| stream.open_call = Some(open))
    }

    /// Returns the actor's casts in the form that waits for room. The macro's method `waiting` calls this.
    #[must_use]
    pub fn waiting<A: Casts>(&self) -> A::Waiting<'_> {
        A::waiting(CastTo::of_ref(self))
    }

    /// Looks up the current instance.
    ///
    /// # Errors
    /// See [`Ref::pid`].
    pub async fn pid<A: Actor>(&self) -> Result<Pid<A>, RefError> {
        let router = self.router(ActorType::of::<A>())?;
        router.check_lookup::<A>(None)?;
        let found = router.context.node.timeout(REF_TIMEOUT_DEFAULT, router.look_up());
        found
            .await
            .unwrap_or_else(|| Err(RefError::Unavailable(self.to_string())))
            .and_then(|instance| router.typed_pid(instance))
    }

    pub(crate) async fn cast_wait<A: Actor>(&self, message: A::Message) -> Result<(), CastError> {
        self.check_interface::<A>()?;
        let router = self.router(ActorType::of::<A>()).map_err(|error| bad_address(&error))?;
        router.cast_wait(&mut Typed::<A>::new(message)).await
    }

    /// The node from which the target is used, unless it is unbound.
    #[must_use]
    pub fn node(&self) -> Option<&Node> {
        Some(&self.bound()?.context().node)
    }

    pub(super) fn router(&self, actor: &ActorType) -> Result<&Arc<Router>, RefError> {
        match &self.0 {
            Place::Bound(address) | Place::WithoutDeadline(address) => address.router(actor),
            Place::Diverted(diverted) => diverted.target.router(actor),
            Place::Unbound(_) => Err(self.unbound_error()),
        }
    }

    #[inline]
    pub(super) fn bound(&self) -> Option<&Address> {
        let mut target = self;
        loop {
            match &target.0 {
                Place::Bound(address) | Place::WithoutDeadline(address) => return Some(address),
                Place::Diverted(diverted) => target = &diverted.target,
                Place::Unbound(_) => return None,
            }
        }
    }

    #[cold]
    pub(super) fn unbound_error(&self) -> RefError {
        RefError::BadAddress(format!(
            "the `Ref` to {self} was decoded outside of a node: call `bind` on it first. \
             With `starlings-core`, the node also needs the feature `registry` for a name, or `keyed` for a key"
        ))
    }

    pub(super) const fn has_deadline(&self) -> bool {
        !matches!(self.0, Place::WithoutDeadline(_) | Place::Diverted(_))
    }

    pub(super) fn detour(&self) -> Option<Arc<dyn Detour>> {
        let Place::Diverted(diverted) = &self.0 else { return None };
        diverted.detour.upgrade()
    }

    pub(super) fn parts(&self) -> (&Space, &str) {
        match &self.0 {
            Place::Bound(address) | Place::WithoutDeadline(address) => {
                (&address.context().space, address.key())
            }
            Place::Diverted(diverted) => diverted.target.parts(),
            Place::Unbound(parts) => (&parts.0, &parts.1),
        }
    }

    fn on<A: Remote>(node: Option<&Node>, Parts { namespace, key }: Parts) -> Self {
        let space = Space::of(namespace.clone());
        let bound = node.and_then(|node| {
            if space == Space::Pids {
                let pid = key.parse().ok()?;
                return Some(node.address_of_pid(
                    ActorType::of::<A>(),
                    &pid,
                    Lifetime::Independent,
                ));
            }
            let locator = node.registry()?.locator(node, &namespace, expected_type::<A>())?;
            Some(node.address_space::<A>(namespace.clone(), || locator).address(&key))
        });
        Self(bound.map_or_else(|| Place::Unbound(Arc::new((space, key))), Place::Bound))
    }
}

impl<A: Referable> Ref<A> {
    /// Returns the pid of the current instance, for a link or a monitor. A keyed actor is started if necessary. For a process
    /// group, this picks a member.
    /// The `Ref` of an interface has this method too, and returns an [`AnyPid`].
    ///
    /// # Errors
    /// `Unavailable` if there is no instance within 10 s, and any other [`RefError`] except `Call`.
    pub async fn pid(&self) -> Result<Pid<A>, RefError> {
        self.target().pid().await
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Ref<A> {
    /// Converts a [`Pid`] to a `Ref`, or either of them to the `Ref` of one of the actor's interfaces.
    ///
    /// The result has the same address, so one that is made from a pid does not follow restarts. Its messages stay in order with
    /// those through the source.
    #[must_use]
    pub fn to(address: impl IntoRef<A>) -> Self {
        IntoRef::to_ref(&address)
    }

    /// Wraps an address in a `Ref`, which has the actor's methods.
    #[doc(hidden)]
    #[must_use]
    pub fn from_address(address: Address) -> Self {
        Self::of(Target(Place::Bound(address)))
    }

    /// Returns a `Ref` whose calls wait for their reply without a time limit, unless they set a `timeout`. They still fail with
    /// `Unavailable` if they find no instance within 10 s. Returns `None` if no connected node runs the actor or could start it.
    ///
    /// A full mailbox does not refuse the calls, so make only one at a time. They fail with `Down` if the handler drops its `Reply`, or fails it with the
    /// `NoConnection` of another node.
    ///
    /// It takes no `self`, so that it hides no method of the actor.
    #[doc(hidden)]
    #[must_use]
    pub fn without_deadline(this: Self) -> Option<Self> {
        let Place::Bound(address) = &this.target().0 else { return Some(this) };
        let Ok(router) = address.router(ActorType::of::<A::Actor>()) else { return Some(this) };
        let has_host = router.context.locator.has_candidates(&router.key);
        has_host.then(|| Self::of(Target(Place::WithoutDeadline(address.clone()))))
    }

    /// Returns a `Ref` to a durable actor whose calls take a detour for as long as that exists. They have no deadline.
    #[doc(hidden)]
    #[must_use]
    pub fn with_detour(this: &Self, detour: Weak<dyn Detour>) -> Self {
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
    /// elsewhere, for example from JSON, fails with `BadAddress` until it is bound.
    #[must_use]
    pub fn bind(&self, node: &Node) -> Self
    where
        A::Actor: Addressable,
    {
        let Some(Parts { namespace, key }) = self.target().portable() else { return self.clone() };
        let parts = Parts { namespace, key: key.to_owned() };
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
        self.target().parts() == other.target().parts()
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Eq for Ref<A> {}

impl<A: ?Sized + Referent<Actor: Referable>> Ord for Ref<A> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.target().parts().cmp(&other.target().parts())
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> PartialOrd for Ref<A> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<A: ?Sized + Referent<Actor: Referable>> Hash for Ref<A> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.target().parts().hash(state);
    }
}

impl<A: ?Sized + Referent<Actor: Addressable>> Serialize for Ref<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.target().serialize(serializer)
    }
}

impl Serialize for Target {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(parts) = self.portable() else {
            return Err(serde::ser::Error::custom(format_args!(
                "the `Ref` to {self} works only on its own node: send a pid, or give the actor a cluster name"
            )));
        };
        if matches!(self.parts().0, Space::Pids | Space::Groups(_)) {
            reserved_refs::note_encoded();
        }
        parts.serialize(serializer)
    }
}

impl<'de, A: ?Sized + Referent<Actor: Addressable>> Deserialize<'de> for Ref<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts = Parts::deserialize(deserializer)?;
        Ok(Self::of(Target::on::<A::Actor>(decoding_node().as_ref(), parts)))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (space, key) = self.parts();
        if let Some(kind) = space.kind() {
            write!(f, "{}/", Escaped(kind))?;
        }
        write!(f, "{}", Escaped(key))
    }
}

/// Prints `kind/key` for a keyed actor, and otherwise the name, the group, the pid or the id of the child.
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
