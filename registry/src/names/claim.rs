//! The registration of a name, with its options.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;

use starlings_runtime::{Actor, AnyPid, Pid};
use tokio::task::coop::consume_budget;

use super::conflict::Policy;
use super::remote::Question;
use super::{NameConflict, Names, NamesError};
use crate::key::{Key, Metadata};

/// A request to register a name, returned by [`Names::claim`]. Set its options, then await it.
#[must_use = "the name is not registered until this is awaited"]
pub struct Claim {
    names: Names,
    name: String,
    pid: AnyPid,
    metadata: Metadata,
    policy: Policy,
    takes_over: bool,
}

impl Claim {
    pub(super) fn new(names: Names, name: &str, pid: AnyPid) -> Self {
        let metadata = Metadata::EMPTY;
        let policy = Policy::default();
        Self { names, name: name.to_owned(), pid, metadata, policy, takes_over: false }
    }

    /// Attaches metadata to the name, which any node can read.
    pub fn metadata(mut self, metadata: Metadata) -> Self {
        self.metadata = metadata;
        self
    }

    /// Takes the name from its current owner, which keeps running.
    pub const fn take_over(mut self) -> Self {
        self.takes_over = true;
        self
    }

    /// If the actor loses the name in a conflict, it receives a [`NameConflict`] event instead of exiting.
    pub fn notify(mut self) -> Self {
        self.policy = Policy::Notify;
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
        self.policy = Policy::resolve(resolve);
        self
    }

    async fn run(self) -> Result<(), NamesError> {
        consume_budget().await;
        let Self { names, name, pid, metadata, policy, takes_over } = self;
        let name = Key::new(&name)?;
        if pid.is_local() {
            return names.put(&name, &pid, metadata, policy, takes_over);
        }
        let notifies = policy.notifies_on_wire()?;
        let serial = pid.serial();
        let question = Question::Register { name, serial, metadata, notifies, takes_over };
        names.ask(&pid, &question).await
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
