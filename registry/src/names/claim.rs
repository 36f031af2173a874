//! The registration of a name, with its options.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Actor, AnyPid, Pid};
use tokio::task::coop::consume_budget;

use super::conflict::Policy;
use super::remote::{Question, Registration};
use super::{NameConflict, Names, NamesError};
use crate::key::{Key, Metadata};

/// How long a claim with `newest_wins` waits for the previous owner's exit. That actor may hang on a dead socket, and a user
/// is waiting for the login.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// A request to register a name, returned by [`Names::claim`]. Set its options, then await it.
#[must_use = "the name is not registered until this is awaited"]
pub struct Claim {
    names: Names,
    name: String,
    pid: AnyPid,
    terms: Terms,
}

/// The options of a claim.
pub(crate) struct Terms {
    pub(crate) metadata: Metadata,
    pub(crate) policy: Policy,
    pub(crate) takes_over: bool,
    pub(crate) newest_wins: bool,
}

impl Default for Terms {
    fn default() -> Self {
        Self {
            metadata: Metadata::EMPTY,
            policy: Policy::Exit,
            takes_over: false,
            newest_wins: false,
        }
    }
}

impl Claim {
    pub(super) fn new(names: Names, name: &str, pid: AnyPid) -> Self {
        Self { names, name: name.to_owned(), pid, terms: Terms::default() }
    }

    /// Attaches metadata to the name, which any node can read.
    pub fn metadata(mut self, metadata: Metadata) -> Self {
        self.terms.metadata = metadata;
        self
    }

    /// Takes the name from its current owner, which keeps running. If two nodes do so at the same moment, both succeed, as if one had
    /// followed the other.
    pub const fn take_over(mut self) -> Self {
        self.terms.takes_over = true;
        self
    }

    /// Takes the name from an actor that also claimed it with this option, and stops that actor. Use this if a user's new login
    /// should end the old one.
    ///
    /// The previous owner runs `terminate` and exits with `NameConflict`, unless its own claim chose [`notify`](Self::notify),
    /// [`merge`](Self::merge) or [`resolve`](Self::resolve). The claim returns when the previous owner has exited, on any
    /// node, or after 1 s. A slower `terminate` continues after that. If the two nodes cannot reach each other, as in a pause or
    /// a partition, it runs when they meet, provided that the newer actor is still running.
    ///
    /// If the previous owner is a transient child, it has then finished, even if it fails before it can stop, or traps exits and
    /// fails later. That does not apply after `notify`, or once `resolve` has returned `false`. A permanent child is restarted, and
    /// so replaces the newer actor if it claims the name in `init`.
    ///
    /// A claim is newer than all those to the same name that its node has seen. Between other claims, the wall clocks of their
    /// nodes decide, and then the nodes' names.
    ///
    /// Against a claim without this option, the usual rules apply: the claim fails with `Taken` if that owner is known, unless you
    /// add [`take_over`](Self::take_over), and the ordinary rule decides a conflict. Avoid mixing the two kinds for one name: if an
    /// ordinary claim is in conflict with an older and a newer one of this kind, all three actors may lose.
    ///
    /// Since a slow `terminate` can run after the new owner's `init`, it should not mark the user as offline if the reason is
    /// `NameConflict`.
    #[doc(alias("last writer wins", "latest wins", "single session", "login"))]
    pub const fn newest_wins(mut self) -> Self {
        self.terms.newest_wins = true;
        self
    }

    /// If the actor loses the name in a conflict, it receives a [`NameConflict`] event instead of exiting.
    pub fn notify(mut self) -> Self {
        self.terms.policy = Policy::Notify;
        self
    }

    /// If the actor loses the name in a conflict, lets it pass its state to the winner before it exits.
    ///
    /// `hand_over` is called on the loser's node with the loser and the winner, and may run for at most
    /// [`RESOLVE_MAX`](super::RESOLVE_MAX).
    ///
    /// This works only for a local actor, because functions cannot be sent between nodes.
    pub fn merge<A: Actor, F>(
        self,
        hand_over: impl Fn(Pid<A>, Pid<A>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = self.names.0.node().clone();
        self.resolve(move |loser, conflict| {
            let merged = hand_over(node.pid(&loser), node.pid(&conflict.winner));
            async move {
                merged.await;
                true
            }
        })
    }

    /// Sets a function that decides whether the actor exits if it loses the name in a conflict.
    ///
    /// The actor exits if `resolve` returns `true`, panics, or takes longer than [`RESOLVE_MAX`](super::RESOLVE_MAX).
    /// `resolve` runs only on the loser's node.
    ///
    /// This works only for a local actor, because functions cannot be sent between nodes.
    pub fn resolve<F>(
        mut self,
        resolve: impl Fn(AnyPid, NameConflict) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = bool> + Send + 'static,
    {
        self.terms.policy = Policy::resolve(resolve);
        self
    }

    /// Registers the name at once, for a local actor. Use this in synchronous code, or for a name that no other node claims, such
    /// as one that contains a random id.
    ///
    /// The name is visible on this node when the call returns, and on other nodes shortly after, or
    /// [before they handle this node's next message](crate::Groups#order-with-messages). If two nodes do claim it at the same moment,
    /// both succeed, and one of the actors then loses the name, and by default exits with `NameConflict`.
    ///
    /// # Errors
    /// Any [`NamesError`]; nothing is changed.
    pub fn without_waiting(self) -> Result<(), NamesError> {
        self.names.put(&Key::new(&self.name)?, &self.pid, self.terms).map(drop)
    }

    async fn run(self) -> Result<(), NamesError> {
        consume_budget().await;
        let Self { names, name, pid, terms } = self;
        let name = Key::new(&name)?;
        let previous = if pid.is_local() {
            names.register_local(&name, &pid, terms).await?
        } else {
            Self::register_remote(&names, name, &pid, terms).await?
        };

        if let Some(previous) = previous {
            let exit = names.0.node().monitor(&previous);
            let _ = tokio::time::timeout(EXIT_WAIT_MAX, exit).await;
        }
        Ok(())
    }

    /// Like [`Names::put`], for an actor on another node.
    async fn register_remote(
        names: &Names,
        name: Key,
        pid: &AnyPid,
        terms: Terms,
    ) -> Result<Option<AnyPid>, NamesError> {
        let Terms { metadata, policy, takes_over, newest_wins } = terms;
        let notifies = policy.notifies_on_wire()?;
        let previous = if newest_wins {
            names.0.read(|state| state.replaced_by_newest(&name, pid))
        } else {
            None
        };

        let registration =
            Registration { name, serial: pid.serial(), metadata, notifies, takes_over };
        let question = if newest_wins {
            Question::RegisterNewest(registration)
        } else {
            Question::Register(registration)
        };
        names.ask(pid, &question).await?;
        Ok(previous.map(|previous| names.0.node().bind(&previous)))
    }
}

impl Names {
    /// Like [`Names::put`], but waits for the peers if their claims could make this one fail.
    pub(super) async fn register_local(
        &self,
        name: &Key,
        pid: &AnyPid,
        terms: Terms,
    ) -> Result<Option<AnyPid>, NamesError> {
        if terms.newest_wins || !self.0.node().has_transport() {
            return self.put(name, pid, terms);
        }
        self.claim_among_peers(name, pid, &terms).await?;
        Ok(None)
    }
}

impl IntoFuture for Claim {
    type Output = Result<(), NamesError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Claim").field("name", &self.name).field("pid", &self.pid).finish()
    }
}
