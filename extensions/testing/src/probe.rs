//! A test double for an actor: the test reads its messages and answers its calls.

use std::collections::VecDeque;
use std::fmt;
use std::panic::Location;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::internal::simulator::{NodeForSimulator, WireForSimulator};
use starlings_runtime::{Actor, ExitReason, Implements, Node, Pid, Ref, Referable, Referent};
use tokio::sync::Notify;
use tokio::time::timeout;

/// How long [`Probe::next`] waits. Only a failing test waits this long.
const NEXT_TIMEOUT: Duration = Duration::from_secs(30);

/// Most messages that a probe keeps for the test to read. This is the default capacity of a mailbox.
const UNREAD_MAX: usize = 65_536;

/// The shortest wait. A paused clock advances only when no task is ready, so even this lets every sender run.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// Takes the place of an actor of type `A`, so that a test can read its messages and answer its calls.
///
/// Use a probe to test an actor without the actors that it depends on. [`Probe::pid`] is an ordinary `Pid<A>`: it can be
/// registered under a name, join a group, be linked or monitored, and be sent to other nodes. To simulate a crash, pass it
/// to `node.kill`. A call that the test has already read stays with the test: it fails with `Down` when the test drops its
/// message, and succeeds if the test replies.
///
/// A `Probe<dyn Member>` takes the place of any actor with that interface: pass [`Probe::to_ref`] to the code under test,
/// and read `MemberMessage`s.
///
/// No code of `A` runs, so guards do not postpone messages, and events such as `Down` are dropped. Dropping the probe
/// stops its actor with `Normal`. All waiting uses tokio's clock, so it takes no real time if that clock is paused.
///
/// A probe exits if more than 65,536 messages are unread. A node that shuts down does not wait for the calls that a probe
/// has received, so test a drain with real actors.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use starlings::prelude::*;
/// use starlings_testing::Probe;
///
/// struct Stock(u32);
///
/// #[actor(name = "shop.stock")]
/// impl Stock {
///     fn init(count: u32) -> Self {
///         Self(count)
///     }
///     #[call]
///     fn count(&self) -> u32 {
///         self.0
///     }
/// }
///
/// struct Till(Pid<Stock>);
///
/// #[actor]
/// impl Till {
///     fn init(stock: Pid<Stock>) -> Self {
///         Self(stock)
///     }
///     #[call]
///     async fn sell(&self) -> bool {
///         self.0.count().await.is_ok_and(|count| count > 0)
///     }
/// }
///
/// #[tokio::main(flavor = "current_thread", start_paused = true)]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let node = Node::builder("shop@test").start().await?;
///     let mut stock = Probe::<Stock>::spawn(&node);
///     let till = node.spawn::<Till>(stock.pid()).await?;
///
///     // `send` starts the call without waiting, so that the test can answer for the stock.
///     let sale = till.sell().send();
///     let StockMessage::Count { reply } = stock.next().await?;
///     reply.send(3);
///     assert!(sale.await?);
///
///     stock.expect_none(Duration::from_secs(60)).await?;
///     Ok(())
/// }
/// ```
#[doc(alias("TestProbe", "mock", "stub"))]
#[must_use = "the actor of a probe stops when the probe is dropped"]
pub struct Probe<A: ?Sized + Referent<Actor: Actor>> {
    node: Node,
    pid: Pid<A::Actor>,
    shared: Arc<Shared<A::Actor>>,
}

/// An expectation of a [`Probe`] was not met. `place` is the line of the test that had it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum ProbeError {
    /// No message arrived in time.
    #[error("the probe at {place} received no message within {within:?}")]
    Timeout { place: &'static Location<'static>, within: Duration },
    /// A message arrived during [`Probe::expect_none`]. It stays unread, and [`Probe::next`] returns it.
    #[error(
        "the probe at {place} expected no message, but received {}",
        method.map_or_else(|| "one".to_owned(), |method| format!("`{method}`"))
    )]
    Unexpected {
        place: &'static Location<'static>,
        /// The method of the message, if the actor type has a `name`.
        method: Option<&'static str>,
    },
    /// The probe's actor has exited, and no message is left to read.
    #[error(
        "the probe at {place} cannot receive messages: it was stopped or killed, or its node has shut down"
    )]
    Exited { place: &'static Location<'static> },
    /// During [`Probe::expect_none`], a `World` has kept the probe from receiving messages.
    #[error("the probe at {place} cannot receive messages: its node is paused or has crashed")]
    Frozen { place: &'static Location<'static> },
    /// The probe's actor has exited because too many messages were unread, and no message is left to read.
    #[error(
        "the probe at {place} exited with more than {UNREAD_MAX} unread messages: call `next` sooner"
    )]
    Overflow { place: &'static Location<'static> },
}

/// What the probe's actor leaves for the test.
struct Shared<A: Actor> {
    received: Mutex<Received<A::Message>>,
    changed: Notify,
}

struct Received<M> {
    unread: VecDeque<M>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Running,
    Exited,
    Overflowed,
}

/// The actor's end of [`Shared`]. It is dropped when the actor exits.
struct Receiver<A: Actor>(Arc<Shared<A>>);

impl<A: Actor> Probe<A> {
    /// Returns the pid to give to the code under test.
    #[must_use]
    pub fn pid(&self) -> Pid<A> {
        self.pid.clone()
    }
}

impl<A: Actor, R: ?Sized + Referent<Actor = A>> Probe<R> {
    /// Starts a probe on `node`. If the node is shutting down, the probe has exited from the start.
    pub fn spawn(node: &Node) -> Self {
        let received = Mutex::new(Received { unread: VecDeque::new(), stage: Stage::Running });
        let shared = Arc::new(Shared { received, changed: Notify::new() });
        let receiver = Receiver(Arc::clone(&shared));
        let pid = node.spawn_stand_in(move |message| receiver.receive(message));
        Self { node: node.clone(), pid, shared }
    }

    /// Returns a `Ref` to give to the code under test.
    #[must_use]
    pub fn to_ref(&self) -> Ref<R>
    where
        A: Referable + Implements<R>,
    {
        Ref::to(&self.pid)
    }

    /// Returns the oldest unread message, and waits up to 30 s for one.
    ///
    /// The message of a call has a field `reply`, with which the test answers. When the probe's actor exits, its unread
    /// calls fail with `Down`, while its unread casts can still be read.
    ///
    /// # Errors
    /// `Timeout`, `Exited` or `Overflow`.
    ///
    /// # Cancel safety
    /// No message is lost.
    #[track_caller]
    #[expect(clippy::should_implement_trait, reason = "it waits, as the `next` of a stream does")]
    pub fn next(&mut self) -> impl Future<Output = Result<A::Message, ProbeError>> {
        self.next_within(NEXT_TIMEOUT)
    }

    /// Like [`Probe::next`], with another time limit.
    ///
    /// # Errors
    /// `Timeout`, `Exited` or `Overflow`.
    #[track_caller]
    pub fn next_within(
        &mut self,
        within: Duration,
    ) -> impl Future<Output = Result<A::Message, ProbeError>> {
        let place = Location::caller();
        async move {
            self.wait(within).await;
            let mut received = self.shared.received.lock();
            let Some(message) = received.unread.pop_front() else {
                received.stage.expect_running(place)?;
                return Err(ProbeError::Timeout { place, within });
            };
            Ok(message)
        }
    }

    /// Checks that no message is unread, and that none arrives within the given time.
    ///
    /// A message that is in the probe's mailbox when the time ends counts as arrived. One that is still on the network
    /// does not, so allow more time than the network takes.
    ///
    /// # Errors
    /// `Unexpected` as soon as there is a message. `Exited` or `Overflow` if the probe has exited, and `Frozen` if its
    /// node is paused or has crashed when the time ends, since such a probe proves nothing.
    #[track_caller]
    pub fn expect_none(
        &mut self,
        within: Duration,
    ) -> impl Future<Output = Result<(), ProbeError>> {
        let place = Location::caller();
        async move {
            let is_running = self.wait(within).await;
            let received = self.shared.received.lock();
            let Some(message) = received.unread.front() else {
                received.stage.expect_running(place)?;
                return if is_running { Ok(()) } else { Err(ProbeError::Frozen { place }) };
            };
            let method = A::wire().and_then(|wire| wire.method_name(message));
            Err(ProbeError::Unexpected { place, method })
        }
    }

    /// Waits until a message is unread, the actor has exited, or the time has passed. Returns `false` if the time has
    /// passed and the probe's actor cannot run.
    async fn wait(&self, within: Duration) -> bool {
        if timeout(within.max(WAIT_MIN), self.shared.news()).await.is_ok() {
            return true;
        }
        if !self.is_node_running().await {
            return false;
        }
        // A message leaves the mailbox's count only after it has become unread, so it is seen here or by the caller.
        self.node.actor_info(self.pid.any()).is_none_or(|info| info.mailbox_len == 0)
            || timeout(NEXT_TIMEOUT, self.shared.news()).await.is_ok()
    }

    /// A `World` runs no task of a node that is paused or has crashed. Any other task runs before the clock advances.
    async fn is_node_running(&self) -> bool {
        self.node.platform().simulator().is_none()
            || timeout(WAIT_MIN, self.node.task(async {})).await.is_ok()
    }
}

impl<A: ?Sized + Referent<Actor: Actor>> Drop for Probe<A> {
    fn drop(&mut self) {
        self.node.stop(&self.pid, ExitReason::Normal);
    }
}

impl<A: ?Sized + Referent<Actor: Actor>> fmt::Debug for Probe<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Probe").field(&self.pid).finish()
    }
}

impl<A: Actor> Shared<A> {
    /// Resolves when a message is unread or the actor has exited.
    async fn news(&self) {
        while !self.has_news() {
            self.changed.notified().await;
        }
    }

    fn has_news(&self) -> bool {
        let received = self.received.lock();
        !received.unread.is_empty() || received.stage != Stage::Running
    }
}

impl Stage {
    const fn expect_running(self, place: &'static Location<'static>) -> Result<(), ProbeError> {
        match self {
            Self::Running => Ok(()),
            Self::Exited => Err(ProbeError::Exited { place }),
            Self::Overflowed => Err(ProbeError::Overflow { place }),
        }
    }
}

impl<A: Actor> Receiver<A> {
    fn receive(&self, message: A::Message) -> Result<(), ExitReason> {
        let mut received = self.0.received.lock();
        if received.unread.len() == UNREAD_MAX {
            received.stage = Stage::Overflowed;
            return Err(ExitReason::error("a probe has too many unread messages"));
        }
        received.unread.push_back(message);
        self.0.changed.notify_one();
        Ok(())
    }
}

impl<A: Actor> Drop for Receiver<A> {
    /// Drops the unread calls, as a mailbox does, so that their callers learn of the exit.
    fn drop(&mut self) {
        let mut received = self.0.received.lock();
        let (calls, casts) = std::mem::take(&mut received.unread).into_iter().partition(A::is_call);
        received.unread = casts;
        if received.stage == Stage::Running {
            received.stage = Stage::Exited;
        }
        drop(received);
        drop(calls);
        self.0.changed.notify_one();
    }
}
