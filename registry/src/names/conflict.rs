//! What happens to an actor that loses its name to another one.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{AnyPid, BoxFuture, ExitReason, Node, OnConflict, Plain, Topic};

use super::NamesError;
use crate::key::Key;

/// How long the loser of a name conflict may take to resolve it, to hand its state over, or to stop. The limit is 5 s,
/// like the default timeout of a call.
pub const RESOLVE_MAX: Duration = Duration::from_secs(5);

/// The event that tells an actor that it has lost its cluster name to another actor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameConflict {
    /// The name.
    pub name: Key,
    /// The actor that now has the name.
    pub winner: AnyPid,
}

type Resolve = dyn Fn(AnyPid, NameConflict) -> BoxFuture<'static, bool> + Send + Sync;

/// What happens to the actor of this node that has a name, should it lose it.
#[derive(Clone, Default)]
pub(super) enum Policy {
    #[default]
    Exit,
    Notify,
    /// The program says whether the actor ends.
    Resolve(Arc<Resolve>),
}

impl From<OnConflict> for Policy {
    fn from(on_conflict: OnConflict) -> Self {
        match on_conflict {
            OnConflict::Exit => Self::Exit,
            OnConflict::Notify => Self::Notify,
        }
    }
}

impl Policy {
    pub(super) fn resolve<F: Future<Output = bool> + Send + 'static>(
        resolve: impl Fn(AnyPid, NameConflict) -> F + Send + Sync + 'static,
    ) -> Self {
        let resolve = Arc::new(resolve);
        Self::Resolve(Arc::new(move |loser, conflict| {
            let resolve = Arc::clone(&resolve);
            // Called within the future, so that a panic of the program is one of its task.
            Box::pin(async move { resolve(loser, conflict).await })
        }))
    }

    pub(super) const fn is_default(&self) -> bool {
        matches!(self, Self::Exit)
    }

    /// Whether the loser is notified, for a policy that can be sent to another node.
    pub(super) fn travels(&self) -> Result<bool, NamesError> {
        match self {
            Self::Exit => Ok(false),
            Self::Notify => Ok(true),
            Self::Resolve(_) => Err(NamesError::LocalOnly),
        }
    }

    /// Carries it out, beside whatever calls this.
    pub(super) fn apply(self, node: &Node, name: Key, loser: AnyPid, winner: AnyPid) {
        tracing::warn!(name = %Plain(&name), %loser, %winner, "name conflict lost: two actors had registered the same cluster name, and the actor logged as `winner` keeps the name");
        let why = format_args!("{winner} had registered the same name, and won the conflict");
        node.journal().note((Topic::Names, "Conflict"), &name, Some(&loser), &why);
        let reason =
            ExitReason::custom(ExitReason::NAME_CONFLICT, format!("{name} belongs to {winner}"));
        let conflict = NameConflict { name, winner };
        match self {
            Self::Exit => node.exit_within(&loser, reason, RESOLVE_MAX),
            Self::Notify => drop(node.notify_failure(&loser, conflict)),
            Self::Resolve(resolve) => {
                let host = node.clone();
                node.run(async move {
                    // In a task of its own: a panic of the program ends only that.
                    let resolving = resolve(loser.clone(), conflict);
                    let mut resolving = host.run(resolving);
                    let ends = tokio::time::timeout(RESOLVE_MAX, &mut resolving).await;
                    resolving.abort();
                    if !matches!(ends, Ok(Ok(false))) {
                        host.exit_within(&loser, reason, RESOLVE_MAX);
                    }
                });
            }
        }
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Exit => "Exit",
            Self::Notify => "Notify",
            Self::Resolve(_) => "Resolve",
        })
    }
}
