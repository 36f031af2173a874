//! Pids: the address of one actor instance, typed ([`Pid`]) or not ([`AnyPid`]).
//!
//! A pid consists of a node name, an incarnation and a serial number, and is never reused. A pid that a node has
//! created, or has decoded from a message, is *bound*: it refers to the `Node` through which it sends. A pid that was
//! parsed from text, or decoded outside a node, is *unbound* until it is passed to [`Node::bind`](crate::Node::bind).

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::actor::Actor;
use crate::actor::cell::ActorCell;
use crate::drain::following::Following;
use crate::identity::{Incarnation, NodeId, NodeInstance};
use crate::node::Node;
use crate::remote::decoding::decoding_node;
use crate::remote::peer::Peer;
use crate::routing::router::Router;

/// An untyped pid. It is unique among all actors of one incarnation of a node.
#[derive(Clone)]
pub struct AnyPid {
    home: Arc<Peer>,
    serial: u64,
}

impl AnyPid {
    pub(crate) fn new(home: Arc<Peer>, serial: u64) -> Self {
        Self { home, serial }
    }

    /// Creates a pid that is not bound to a running `Node`. It can be compared, printed and sent in a message, but
    /// sending a message to it fails with `NoConnection` until `Node::bind` has bound it.
    #[must_use]
    pub fn unbound(instance: NodeInstance, serial: u64) -> Self {
        Self { home: Arc::new(Peer::unbound(instance)), serial }
    }

    /// The name of the actor's node.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        &self.instance().node
    }

    /// The incarnation of the actor's node.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.instance().incarnation
    }

    /// The name and incarnation of the actor's node.
    #[must_use]
    pub fn instance(&self) -> &NodeInstance {
        self.home.instance()
    }

    /// The serial number that identifies the actor on its node.
    #[must_use]
    pub fn serial(&self) -> u64 {
        self.serial
    }

    /// The pid of another actor of the same node. For a local actor, this writes no memory that other threads share.
    #[must_use]
    pub(crate) fn sibling(&self, serial: u64) -> Self {
        Self { home: self.home().alias_or_clone(), serial }
    }

    /// Whether the actor runs on the node to which this pid is bound.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.home.is_own()
    }

    /// Whether the actor is local to `node`, and not to another node in this process.
    #[inline]
    pub(crate) fn is_local_to(&self, node: &Node) -> bool {
        self.home().is_owned_by(node) && self.is_local()
    }

    /// The peer that stands for the actor's node, which may be this node.
    pub(crate) fn home(&self) -> &Arc<Peer> {
        self.home.original.as_ref().unwrap_or(&self.home)
    }

    /// The state for following work on the node to which this pid is bound.
    #[inline]
    pub(crate) fn following(&self) -> &Following {
        &self.home.following
    }
}

impl PartialEq for AnyPid {
    fn eq(&self, other: &Self) -> bool {
        self.serial == other.serial
            && (Arc::ptr_eq(self.home(), other.home()) || self.instance() == other.instance())
    }
}

impl Eq for AnyPid {}

impl Hash for AnyPid {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.serial.hash(state);
        self.incarnation().hash(state);
    }
}

impl Ord for AnyPid {
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(self.home(), other.home()) {
            return self.serial.cmp(&other.serial);
        }
        self.instance().cmp(other.instance()).then_with(|| self.serial.cmp(&other.serial))
    }
}

impl PartialOrd for AnyPid {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Prints as `<node.serial>`, or as `<0.serial>` if the actor runs on the node to which the pid is bound.
impl fmt::Display for AnyPid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_local() {
            write!(f, "<0.{}>", self.serial)
        } else {
            write!(f, "<{}.{}>", self.node(), self.serial)
        }
    }
}

impl fmt::Debug for AnyPid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{}#{}.{}>", self.node(), self.incarnation(), self.serial)
    }
}

/// The error for a string that is not a valid pid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a pid: it must have the form <node@host.serial> or <0.serial>")]
pub struct PidParseError {
    text: String,
}

impl PidParseError {
    /// Quotes only the start of the text, which may be of any length.
    fn new(text: &str) -> Self {
        Self { text: text.chars().take(64).collect() }
    }
}

/// The parts of a pid in text form.
///
/// The form `<0.serial>` has no node, and only the long form `<node#incarnation.serial>` has an incarnation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PidText {
    /// The actor's node, or `None` if the text refers to the local node.
    pub node: Option<NodeId>,
    /// The incarnation, if the text has it.
    pub incarnation: Option<Incarnation>,
    /// The serial number that identifies the actor on its node.
    pub serial: u64,
}

impl PidText {
    fn parse(text: &str) -> Option<Self> {
        let inner = text.trim().strip_prefix('<')?.strip_suffix('>')?;
        let (node_text, serial) = inner.rsplit_once('.')?;
        let serial = serial.parse().ok()?;
        if node_text == "0" {
            return Some(Self { node: None, incarnation: None, serial });
        }

        let (node, incarnation) = match node_text.split_once('#') {
            Some((node, incarnation)) => (node, Some(Incarnation(incarnation.parse().ok()?))),
            None => (node_text, None),
        };
        Some(Self { node: Some(node.parse().ok()?), incarnation, serial })
    }
}

impl FromStr for PidText {
    type Err = PidParseError;

    fn from_str(text: &str) -> Result<Self, PidParseError> {
        Self::parse(text).ok_or_else(|| PidParseError::new(text))
    }
}

/// Parses the long form `<node@host#incarnation.serial>`, as `{:?}` prints it. The short forms omit the incarnation, so
/// they can be parsed only with [`Node::parse_pid`](crate::Node::parse_pid).
impl FromStr for AnyPid {
    type Err = PidParseError;

    fn from_str(text: &str) -> Result<Self, PidParseError> {
        let parsed: PidText = text.parse()?;
        match (parsed.node, parsed.incarnation) {
            (Some(node), Some(incarnation)) => {
                Ok(Self::unbound(NodeInstance { node, incarnation }, parsed.serial))
            }
            _ => Err(PidParseError::new(text)),
        }
    }
}

impl Serialize for AnyPid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.instance(), self.serial).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AnyPid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (instance, serial) = <(NodeInstance, u64)>::deserialize(deserializer)?;
        Ok(match decoding_node() {
            Some(node) => Self::new(node.peer(&instance), serial),
            None => Self::unbound(instance, serial),
        })
    }
}

/// The address of an actor of type `A`, on this node or another.
///
/// `#[actor]` gives the pid a method for each of the actor's handlers, through a trait such as `CounterMethods`. The
/// methods work the same way wherever the actor runs, and a pid can itself be sent to other nodes. [`Pid::any`] returns
/// the untyped [`AnyPid`].
///
/// A pid identifies one instance of an actor. Once that instance has exited, calls fail with `NoProc`, even if a
/// supervisor has started a new one. Address a supervised actor by its name or group instead.
///
/// Cloning is cheap. Holding a pid does not keep the actor alive, and dropping the last one does not stop it.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/pid.md"))]
#[doc(alias("ActorRef", "Addr", "address"))]
pub struct Pid<A: Actor> {
    extras: PidExtras<A>,
    /// Set only in the pid that the closure of `Via::cast` receives. That closure cannot await, so only `Pid::cast` checks this.
    redirect: Option<Arc<Router>>,
}

/// Further methods of a [`Pid`], which dereferences to this type. An actor's own method of the same name takes
/// precedence; write `(*pid).waiting()` to call the one here.
pub struct PidExtras<A: Actor>(pub(crate) Locality<A>);

/// How a typed pid reaches its actor.
pub(crate) enum Locality<A: Actor> {
    /// Directly, through the actor's mailbox.
    Local(Arc<ActorCell<A>>),
    /// Through the actor's node. A pid of this node has this form too if no actor of type `A` was found for it.
    Remote(AnyPid),
}

/// # Erasing the type
impl<A: Actor> Pid<A> {
    pub(crate) fn local(cell: Arc<ActorCell<A>>) -> Self {
        Self { extras: PidExtras(Locality::Local(cell)), redirect: None }
    }

    /// Gives an untyped pid the type `A`.
    ///
    /// The type of a local actor is checked: if it differs, sending to the returned pid fails with `NoProc`. The type
    /// of a remote actor is not checked, but its node answers a message that does not match with `BadMessage`.
    pub(crate) fn typed(any: AnyPid) -> Self {
        let cell = any.home().local_cell(any.serial()).and_then(ActorCell::downcast);
        let locality = match cell {
            Some(cell) => Locality::Local(cell),
            None => Locality::Remote(any),
        };
        Self { extras: PidExtras(locality), redirect: None }
    }

    pub(crate) fn redirected(self, to: Arc<Router>) -> Self {
        Self { extras: self.extras, redirect: Some(to) }
    }

    #[inline]
    pub(crate) fn redirect(&self) -> Option<&Arc<Router>> {
        self.redirect.as_ref()
    }

    pub(crate) fn locality(&self) -> &Locality<A> {
        &self.extras.0
    }

    /// The same pid without its type.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/pid/any.md"))]
    #[must_use]
    pub fn any(&self) -> &AnyPid {
        self.locality().any()
    }
}

impl<A: Actor> Locality<A> {
    pub(crate) fn any(&self) -> &AnyPid {
        match self {
            Self::Local(cell) => cell.core().pid(),
            Self::Remote(any) => any,
        }
    }
}

impl<A: Actor> Deref for Pid<A> {
    type Target = PidExtras<A>;

    fn deref(&self) -> &PidExtras<A> {
        &self.extras
    }
}

impl<A: Actor> fmt::Debug for PidExtras<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.any().fmt(f)
    }
}

impl<A: Actor> AsRef<AnyPid> for Pid<A> {
    fn as_ref(&self) -> &AnyPid {
        self.any()
    }
}

impl AsRef<Self> for AnyPid {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl<A: Actor> From<Pid<A>> for AnyPid {
    fn from(pid: Pid<A>) -> Self {
        pid.any().clone()
    }
}

impl<A: Actor> Clone for Pid<A> {
    fn clone(&self) -> Self {
        let locality = match &self.extras.0 {
            Locality::Local(cell) => Locality::Local(Arc::clone(cell)),
            Locality::Remote(any) => Locality::Remote(any.clone()),
        };
        Self { extras: PidExtras(locality), redirect: None }
    }
}

impl<A: Actor> PartialEq for Pid<A> {
    fn eq(&self, other: &Self) -> bool {
        self.any() == other.any()
    }
}

impl<A: Actor> Eq for Pid<A> {}

impl<A: Actor> Hash for Pid<A> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.any().hash(state);
    }
}

impl<A: Actor> Ord for Pid<A> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.any().cmp(other.any())
    }
}

impl<A: Actor> PartialOrd for Pid<A> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<A: Actor> fmt::Display for Pid<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.any().fmt(f)
    }
}

impl<A: Actor> fmt::Debug for Pid<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.any())
    }
}

impl<A: Actor> FromStr for Pid<A> {
    type Err = PidParseError;

    fn from_str(text: &str) -> Result<Self, PidParseError> {
        text.parse().map(Self::typed)
    }
}

impl<A: Actor> Serialize for Pid<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.any().serialize(serializer)
    }
}

impl<'de, A: Actor> Deserialize<'de> for Pid<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        AnyPid::deserialize(deserializer).map(Self::typed)
    }
}
