//! Records the exit of an actor on its own node: in the journal, and in the log unless a supervisor logs it.

use tracing::field::display;

use crate::actor::cell::AnyCell;
use crate::diagnostics::activity::Activity;
use crate::diagnostics::journal::{Details, Topic, format_truncated};
use crate::escaped::Escaped;
use crate::node::Node;
use crate::panics::catch_panic;
use crate::reason::ExitReason;

/// An error or a panic of which no supervisor and no spawner is told.
pub(crate) struct UnseenFailure {
    key: Option<String>,
    method: Option<&'static str>,
}

impl Node {
    /// Adds an exit to the journal, unless it was a planned one. Returns what the log must say about it.
    pub(crate) fn record_exit(
        &self,
        actor: &dyn AnyCell,
        reason: &ExitReason,
    ) -> Option<UnseenFailure> {
        let kind = failure_kind(reason)?;
        let core = actor.core();
        let is_supervised = core.is_supervised() && core.parent().is_some();
        let is_running_program =
            actor.activity().is_some_and(|it| !it.is_built_in() && !it.is_starting());
        let has_crashed = matches!(reason, ExitReason::Error(_) | ExitReason::Panic(_));

        let key = core.handoff().map(|it| format_truncated(String::new(), &it.address()));
        let method = actor.activity().and_then(Activity::note_failure);
        let unseen = if has_crashed && is_running_program && !is_supervised {
            Some(UnseenFailure { key: key.clone(), method })
        } else {
            None
        };

        let details = Details { count: 0, key, method, is_supervised: Some(is_supervised) };
        let pid = Some(core.pid());
        self.journal().push((Topic::Failures, kind), &core.type_name(), pid, reason, details);
        unseen
    }

    pub(crate) fn log_failure(
        &self,
        actor: &dyn AnyCell,
        failure: UnseenFailure,
        reason: &ExitReason,
    ) {
        let (pid, kind) = (actor.core().pid(), actor.core().type_name());
        let Some(line) = self.admit_log_line(kind) else { return };

        let UnseenFailure { key, method } = failure;
        let key = key.map(|key| display(Escaped(key)));
        // The program's subscriber may panic, and the actor's links have not been told yet.
        let _ = catch_panic(|| {
            tracing::warn!(node = %self.name(), %pid, kind, key, method, %reason, omitted = line.omitted, "actor failed");
        });
    }
}

/// Returns the label of an exit in the journal, or `None` if it is no failure.
fn failure_kind(reason: &ExitReason) -> Option<&'static str> {
    match reason {
        ExitReason::Normal | ExitReason::Shutdown => None,
        // `Idle` is a passivated keyed actor, and `Stopped` is a ractor actor that was stopped with a reason.
        ExitReason::Custom { kind, .. } if kind == "Idle" || kind == "Stopped" => None,
        ExitReason::Custom { .. } if reason.is_succession() => None,
        ExitReason::Killed => Some("Killed"),
        ExitReason::NoProc => Some("NoProc"),
        ExitReason::NoConnection => Some("NoConnection"),
        ExitReason::Panic(_) => Some("Panic"),
        ExitReason::Error(_) => Some("Error"),
        ExitReason::Custom { .. } => Some("Custom"),
    }
}
