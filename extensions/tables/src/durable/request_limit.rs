//! The limit on the request IDs in the tables: its warning, its report and its refusal. A database has only its own limits.

use starlings_replication::{Reports, Rows};
use starlings_runtime::Node;
use starlings_runtime::internal::services::{LogRate, NodeForServices, Problem};

use super::row_store::table_name;
use super::stored::{EXPIRIES, REQUESTS};
use crate::service::Tables;
use crate::state::instance::Instance;

/// Most bytes of all request IDs and replies in the tables, since each replica has them in memory. Calls with new IDs then fail.
const TABLES_BYTES_MAX: usize = 256 << 20;

/// From this size on, calls with new IDs cause a warning. The example alert has the same threshold.
const WARNING_BYTES: usize = TABLES_BYTES_MAX / 4 * 3;

pub(super) fn add_report(node: &Node) {
    let columns = &["bytes", "bytes_max"];
    Reports::of(node).add("idempotency_keys", columns, async |node, rows| fill(&node, rows));
}

fn fill(node: &Node, mut rows: Rows) -> Rows {
    if let Some(bytes) = stored_bytes(&Tables::of(node)) {
        rows.push([bytes.into(), TABLES_BYTES_MAX.into()]);
    }
    rows
}

impl Instance {
    /// Whether a call with a new request ID may run. Reports a refusal, and warns before the first one.
    pub(super) fn admit_request_id(&self, actor: &str) -> bool {
        let node = self.tables.node();
        let bytes = stored_bytes(&self.tables).unwrap_or(0);
        if bytes >= WARNING_BYTES {
            warn(node, bytes);
        }
        if bytes < TABLES_BYTES_MAX {
            return true;
        }

        let why = "the tables have 256 MiB of idempotency keys and replies: free some with `durable forget-keys` in the shell, and then lower `idempotency_secs` or use a database";
        let problem = Problem::error("RequestIdsFull", actor, &why).of(&self.pid);
        node.report_problem(problem.described("a call with a new idempotency key was refused"));
        false
    }
}

/// Returns `None` if the node has a database, or has no replica.
fn stored_bytes(tables: &Tables) -> Option<usize> {
    let view = tables.replica_of_rows()?;
    let bytes_of = |table| view.rows.table(table_name(table)).map_or(0, |table| table.bytes);
    Some(bytes_of(REQUESTS) + bytes_of(EXPIRIES))
}

fn warn(node: &Node, bytes: usize) {
    let Some(line) = node.admit_log_line(LogRate::CONDITION, "idempotency keys", "") else {
        return;
    };
    tracing::warn!(node = %node.name(), bytes, bytes_max = TABLES_BYTES_MAX, omitted = line.omitted,
        "idempotency keys and replies have filled three quarters of their room in the tables, and at the limit calls with new keys are refused: free some with `durable forget-keys` in the shell, and then lower `idempotency_secs` or use a database");
}
