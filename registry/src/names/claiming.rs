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

/// The registration of a name: awaiting it carries it out. Made by [`Names::claim`].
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
        let (metadata, policy) = (Metadata::EMPTY, Policy::default());
        Self { names, name: name.to_owned(), pid, metadata, policy, takes_over: false }
    }

    /// Bytes that the name carries for its readers.
    pub fn metadata(mut self, metadata: Metadata) -> Self {
        self.metadata = metadata;
        self
    }

    /// Takes the name from the actor that has it, which keeps running.
    pub const fn take_over(mut self) -> Self {
        self.takes_over = true;
        self
    }

    /// An actor that loses the name in a conflict gets a [`NameConflict`] event, and does not end.
    pub fn notify(mut self) -> Self {
        self.policy = Policy::Notify;
        self
    }

    /// An actor that loses the name in a conflict hands its state to the winner, and then ends. `hand_over` runs on
    /// the loser's node, with the loser and the winner, for at most [`RESOLVE_MAX`](super::RESOLVE_MAX).
    ///
    /// Only for an actor of this node: functions are not sent.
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

    /// What happens to an actor that loses the name in a conflict: `resolve` says whether it ends. It runs on the
    /// loser's node alone, for at most [`RESOLVE_MAX`](super::RESOLVE_MAX); if it takes longer or panics, the actor
    /// ends.
    ///
    /// Only for an actor of this node: functions are not sent.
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
        let notifies = policy.travels()?;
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
