//! Reports a failed turn to the node's diagnostics.

use starlings_runtime::service::Problem;
use starlings_runtime::{CallError, report_error};

use crate::durable::in_memory::Receipt;
use crate::state::instance::Instance;

const LOG_TARGET: &str = "starlings_tables::saved::durable::turn";

/// How to report a turn that fails with `Overloaded`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnOverload {
    /// The sender can retry, so the failure is only backpressure.
    CountOnly,
    /// Nobody retries an ordinary cast or an event, so it is lost.
    Log,
}

impl OnOverload {
    pub(super) const fn for_message(receipt: &Result<Receipt, CallError>) -> Self {
        if matches!(receipt, Ok(Receipt::Cast)) { Self::Log } else { Self::CountOnly }
    }
}

/// Reports the failure as a problem of the node. If the turn has handled a cast, that cast becomes a dead letter.
pub(super) fn report(instance: &Instance, actor: &str, error: &CallError, on_overload: OnOverload) {
    let is_full = *error == CallError::Overloaded;
    let why = if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };

    let cast_method = instance.state.lock().cast.take();
    if let Some(method) = cast_method {
        instance.report_lost_cast(method, &why);
    }

    let is_logged = !is_full || on_overload == OnOverload::Log;
    let node = instance.tables.node();
    let problem = Problem::error("RolledBack", actor, &why).of(&instance.pid);
    report_error!(node, problem, is_logged: is_logged, "a handler of a durable actor was rolled back",
        target: LOG_TARGET, node = %node.name(), pid = %instance.pid, kind = actor, error = %why);
}
