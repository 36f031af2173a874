//! The wall clock, for the stamps of writes.

use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;

/// Milliseconds since 1970. It may jump, which the hybrid clock tolerates.
pub(super) fn wall_ms(node: &Node) -> u64 {
    u64::try_from(node.platform().wall_clock().as_millis()).unwrap_or(u64::MAX)
}
