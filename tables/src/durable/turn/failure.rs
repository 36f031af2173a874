//! Reports a failed turn to the node's diagnostics.

use starlings_runtime::service::Problem;
use starlings_runtime::{CallError, report_error};

use crate::durable::in_memory::Receipt;
use crate::state::instance::Instance;

const LOG_TARGET: &str = "starlings_tables::saved::durable::turn";

/// Whether the sender of a message can retry it. If so, `Overloaded` is only backpressure. If not, the message is lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    /// A failure with `Overloaded` is counted but not logged.
    CanRetry,
    /// Nobody retries an ordinary cast or an event.
    CannotRetry,
}

impl Sender {
    pub(super) const fn of(receipt: &Result<Receipt, CallError>) -> Self {
        if matches!(receipt, Ok(Receipt::Cast)) { Self::CannotRetry } else { Self::CanRetry }
    }
}

/// Reports the failure as a problem of the node. If the turn has handled a cast, that cast becomes a dead letter.
pub(super) fn report(instance: &Instance, actor: &str, error: &CallError, sender: Sender) {
    let is_full = *error == CallError::Overloaded;
    let why = if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };

    let cast_method = instance.state.lock().cast.take();
    if let Some(method) = cast_method {
        instance.report_lost_cast(method, &why);
    }

    let is_logged = !is_full || sender == Sender::CannotRetry;
    let node = instance.tables.node();
    let problem = Problem::error("RolledBack", actor, &why).of(&instance.pid);
    report_error!(node, problem, is_logged: is_logged, "a handler of a durable actor was rolled back",
        target: LOG_TARGET, node = %node.name(), pid = %instance.pid, kind = actor, error = %why);
}
