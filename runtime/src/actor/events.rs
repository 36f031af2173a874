//! Events that an actor receives in addition to its messages: downs, trapped exits, node events, and events from the
//! node's services (groups, names and caches).

use std::any::{Any, TypeId};
use std::fmt;

use serde::{Deserialize, Serialize};

#[cfg(feature = "streams")]
use crate::actor::tasks::TaskDone;
use crate::diagnostics::trace::TraceContext;
use crate::drain::following::WorkToken;
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::{DownReason, ExitReason};

/// Identifies one monitor. It is unique on the node that created the monitor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MonitorRef(pub u64);

impl fmt::Display for MonitorRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// The event that reports that a monitored actor has exited, or that its node was lost. It is sent once for each
/// monitor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Down {
    /// The monitor that fired. It is removed with this event.
    pub monitor: MonitorRef,
    /// The monitored actor.
    pub pid: AnyPid,
    /// The actor's exit reason. It is `NoProc` if the actor had exited before it was monitored, and `NoConnection` if
    /// its node was lost.
    pub reason: ExitReason,
}

/// The event that reports an exit signal: a linked actor has exited, or the signal was sent explicitly. Only actors
/// that trap exits receive this event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exit {
    /// The actor that exited, or that sent the exit signal.
    pub pid: AnyPid,
    /// The exit reason.
    pub reason: ExitReason,
    /// `true` if the signal came through a link, and `false` if it was sent with `exit`.
    pub linked: bool,
}

/// The event that reports that another node has connected or disconnected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeEvent {
    /// A session with another node was established. This event arrives before any signal from that node.
    Up {
        /// The other node.
        peer: NodeInstance,
        /// Whether either node is hidden, in which case `nodes()` does not list the peer.
        hidden: bool,
    },
    /// The session with another node has ended. This event arrives after all signals from that node.
    Down {
        /// The other node.
        peer: NodeInstance,
        /// Whether either node was hidden.
        hidden: bool,
        /// Why the session ended.
        reason: DownReason,
    },
}

impl NodeEvent {
    /// The name of the other node.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        match self {
            Self::Up { peer, .. } | Self::Down { peer, .. } => &peer.node,
        }
    }
}

/// An event of any type, as an actor receives it. An `#[info]` method handles the events that have the type of its
/// argument.
pub struct Info(Box<Inner>);

/// The content of an [`Info`]. It is boxed because events share the mailbox with messages, which are often small.
struct Inner {
    /// The type of the content. An event is compared with a dozen types on its way to its handler.
    type_id: TypeId,
    content: Content,
    /// The trace context of the message whose handler caused this event, if traces are enabled.
    follows: Option<Box<TraceContext>>,
    /// Set if the event continues a handler whose work a drain follows.
    token: Option<WorkToken>,
    concern: Option<Concern>,
}

/// Why a warning is logged if the actor has no handler for an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Concern {
    Failure,
    /// The actor has scheduled the event for itself.
    Timer,
    /// The event comes from a watch, a subscription, or a monitor of nodes or of a group.
    Watch,
    /// All items of a stream have one type, so one warning covers them.
    #[cfg_attr(not(feature = "streams"), expect(dead_code, reason = "only streams have items"))]
    FirstItem,
    EndOfStream,
}

enum Content {
    /// Stored without a box of its own, because it is by far the most frequent event, and arrives in bursts.
    Down(Down),
    Other(Box<dyn Event>),
}

/// An event that waits for its timer. It takes much less memory than the [`Info`] that it becomes.
pub(crate) struct WaitingEvent {
    event: Box<dyn Event>,
    follows: Option<Box<TraceContext>>,
}

impl WaitingEvent {
    pub(crate) fn new(event: impl Event) -> Self {
        Self { event: Box::new(event), follows: current_trace() }
    }

    pub(crate) fn into_info(self) -> Info {
        Info::following(Content::Other(self.event), self.follows).with(Concern::Timer)
    }
}

#[inline]
fn current_trace() -> Option<Box<TraceContext>> {
    TraceContext::current().map(Box::new)
}

/// A value that can be sent to an actor as an event. Every `Debug + Send + 'static` type implements this trait.
pub trait Event: Any + Send + fmt::Debug {
    #[doc(hidden)]
    fn type_name(&self) -> &'static str;
}

impl<T: Any + Send + fmt::Debug> Event for T {
    fn type_name(&self) -> &'static str {
        std::any::type_name::<T>()
    }
}

impl Info {
    /// Returns the name of the event's type, for logging an event without revealing its content.
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        self.event().type_name()
    }

    /// Wraps an event.
    pub fn new(event: impl Event) -> Self {
        Self::of(Content::Other(Box::new(event)))
    }

    /// Wraps an event that continues the running handler.
    pub(crate) fn continuing(event: impl Event, node: &Node) -> Self {
        let mut info = Self::new(event).with(Concern::Timer);
        info.0.token = WorkToken::current(node.own_peer());
        info
    }

    #[inline]
    pub(crate) fn token(&self) -> Option<&WorkToken> {
        self.0.token.as_ref()
    }

    /// Makes it a warning if the actor has no handler for this event.
    #[inline]
    pub(crate) fn with(mut self, concern: Concern) -> Self {
        self.0.concern = Some(concern);
        self
    }

    /// Wraps an item of a stream.
    #[cfg(feature = "streams")]
    pub(crate) fn item(item: impl Event, is_first: bool) -> Self {
        let mut info = Self::new(item);
        info.0.concern = is_first.then_some(Concern::FirstItem);
        info
    }

    /// Wraps the end of a stream.
    #[cfg(feature = "streams")]
    pub(crate) fn end_of_stream(done: TaskDone<()>) -> Self {
        let concern = if done.result.is_ok() { Concern::EndOfStream } else { Concern::Failure };
        Self::new(done).with(concern)
    }

    fn of(content: Content) -> Self {
        Self::following(content, current_trace())
    }

    #[inline]
    fn following(content: Content, follows: Option<Box<TraceContext>>) -> Self {
        let type_id = match &content {
            Content::Down(_) => TypeId::of::<Down>(),
            Content::Other(event) => (&**event as &dyn Any).type_id(),
        };
        Self(Box::new(Inner { type_id, content, follows, token: None, concern: None }))
    }

    /// Returns why the actor needs a handler for this event, or `None` if it may ignore the event.
    pub(crate) fn concern(&self) -> Option<Concern> {
        let is_bad = |reason| !matches!(reason, &ExitReason::Normal | &ExitReason::Shutdown);
        if let Content::Down(down) = &self.0.content {
            return is_bad(&down.reason).then_some(Concern::Failure);
        }
        if self.get::<Exit>().is_some_and(|exit| is_bad(&exit.reason)) {
            return Some(Concern::Failure);
        }
        self.0.concern
    }

    /// Returns the trace context of the message whose handler caused this event, if it is known.
    pub(crate) fn follows(&self) -> Option<TraceContext> {
        self.0.follows.as_deref().copied()
    }

    fn event(&self) -> &dyn Event {
        match &self.0.content {
            Content::Down(down) => down,
            Content::Other(event) => &**event,
        }
    }

    /// Wraps a `Down`, which needs no box of its own.
    pub(crate) fn down(down: Down) -> Self {
        Self::of(Content::Down(down))
    }

    /// Extracts the event, if it is a `T`.
    ///
    /// # Errors
    /// Returns `self` unchanged if the event has another type.
    #[inline]
    pub fn downcast<T: Event>(self) -> Result<T, Self> {
        if self.is::<T>() { Ok(self.into_event()) } else { Err(self) }
    }

    fn into_event<T: Event>(self) -> T {
        let event = match self.0.content {
            Content::Down(down) => {
                let mut down = Some(down);
                let mut event = None::<T>;
                let same: &mut dyn Any = &mut event;
                if let Some(same) = same.downcast_mut() {
                    std::mem::swap(&mut down, same);
                }
                event
            }
            Content::Other(event) => (event as Box<dyn Any>).downcast().ok().map(|event| *event),
        };
        match event {
            Some(event) => event,
            None => unreachable!("the type was looked at"),
        }
    }

    /// Whether the event is a `T`.
    #[must_use]
    #[inline]
    pub fn is<T: Event>(&self) -> bool {
        self.0.type_id == TypeId::of::<T>()
    }

    /// Returns a reference to the event, if it is a `T`.
    #[must_use]
    #[inline]
    pub fn get<T: Event>(&self) -> Option<&T> {
        if self.is::<T>() { (self.event() as &dyn Any).downcast_ref() } else { None }
    }
}

impl fmt::Debug for Info {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.event().fmt(f)
    }
}
