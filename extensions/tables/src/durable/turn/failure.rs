//! Reports a failed turn to the node's diagnostics.

use starlings_runtime::internal::services::Problem;
use starlings_runtime::{CallError, report_error};

use crate::state::instance::Instance;

/// Reports the failure as a problem of the node. If the turn has handled a cast, that cast becomes a dead letter.
pub(super) fn report(instance: &Instance, actor: &str, error: &CallError, can_be_retried: bool) {
    let is_full = *error == CallError::Overloaded;
    let why = if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };

    let cast_method = instance.state.lock().cast.take();
    if let Some(method) = cast_method {
        instance.report_lost_cast(method, &why);
    }

    // If the sender can retry, `Overloaded` loses no message, so it is counted but not logged.
    let is_backpressure = is_full && can_be_retried;
    let is_logged = !is_backpressure;
    let node = instance.tables.node();
    let problem = Problem::error("RolledBack", actor, &why).of(&instance.pid);
    report_error!(node, problem, is_logged: is_logged, "a handler of a durable actor was rolled back",
        node = %node.name(), pid = %instance.pid, kind = actor, error = %why);
}
