//! What happens to an actor that loses its name to another one.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::names::{ExitReasonForNames, NodeForNames};
use starlings_runtime::internal::services::{NodeForServices, Topic};
use starlings_runtime::{AnyPid, BoxFuture, Escaped, ExitReason, Node, OnConflict};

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

/// What happens to a local actor if it loses its name in a conflict.
#[derive(Clone, Default)]
pub(crate) enum Policy {
    #[default]
    Exit,
    Notify,
    /// A user function decides whether the actor exits.
    Resolve(Arc<Resolve>),
    /// The claim has not been granted yet, so its caller learns of the loss.
    Proposed,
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
            // Call it inside the future, so that a panic in user code happens in the future's task.
            Box::pin(async move { resolve(loser, conflict).await })
        }))
    }

    pub(super) const fn is_default(&self) -> bool {
        matches!(self, Self::Exit)
    }

    /// Encodes the policy for another node as whether the loser is notified. A function cannot be sent.
    pub(super) fn notifies_on_wire(&self) -> Result<bool, NamesError> {
        match self {
            Self::Exit => Ok(false),
            Self::Notify => Ok(true),
            Self::Resolve(_) | Self::Proposed => Err(NamesError::LocalOnly),
        }
    }
}

/// A local actor has lost its name.
pub(super) struct Loss {
    pub(super) loser: AnyPid,
    pub(super) policy: Policy,
    pub(super) conflict: NameConflict,
    /// Whether the winner's claim says that the newest wins. The loss is then expected, and no sign of a split brain.
    pub(super) is_by_newer: bool,
}

impl Loss {
    /// Applies the loser's policy, without blocking the caller.
    pub(super) fn apply(self, node: &Node, scope: &str) {
        let Self { loser, policy, conflict, is_by_newer } = self;
        let NameConflict { name, winner } = &conflict;
        if matches!(policy, Policy::Proposed) {
            tracing::debug!(name = %Escaped(name), %loser, %winner, "another node has claimed the same name at the same time");
        } else if is_by_newer {
            tracing::info!(name = %Escaped(name), %loser, %winner, "a cluster name moved to an actor that claimed it with `newest_wins`");
            let why = format_args!("{winner} has claimed the name with `newest_wins`");
            node.journal().note((Topic::Names, "Moved"), name, Some(&loser), &why);
        } else {
            tracing::warn!(name = %Escaped(name), %loser, %winner, "name conflict lost: two actors had registered the same cluster name, and the actor logged as `winner` keeps the name");
            let why = format_args!("{winner} had registered the same name, and won the conflict");
            node.journal().note((Topic::Names, "Conflict"), name, Some(&loser), &why);
        }

        let why = format!("{name} belongs to {winner}");
        let reason = if is_by_newer {
            ExitReason::after_newer_claim(&loser, why)
        } else {
            ExitReason::custom(ExitReason::NAME_CONFLICT, why)
        };
        // The actor may fail before it obeys, and a restart would then take the name back.
        if is_by_newer && matches!(policy, Policy::Exit | Policy::Resolve(_)) {
            node.note_replaced(&loser, scope, name.as_str());
        }

        match policy {
            Policy::Exit => node.exit_within(&loser, reason, RESOLVE_MAX),
            Policy::Notify => drop(node.notify_failure(&loser, conflict)),
            Policy::Proposed => {}
            Policy::Resolve(resolve) => {
                let (host, scope, name) = (node.clone(), scope.to_owned(), name.clone());
                node.run(async move {
                    // Use a separate task, so that a panic in user code aborts only that task.
                    let resolving = resolve(loser.clone(), conflict);
                    let mut resolving = host.run(resolving);
                    let should_exit = tokio::time::timeout(RESOLVE_MAX, &mut resolving).await;
                    resolving.abort();
                    if !matches!(should_exit, Ok(Ok(false))) {
                        host.exit_within(&loser, reason, RESOLVE_MAX);
                    } else if is_by_newer {
                        host.note_spared(&loser, &scope, name.as_str());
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
            Self::Proposed => "Proposed",
        })
    }
}
