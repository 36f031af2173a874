//! For `starlings-runner`, which decides when a store may be created, and seals tables that were copied to a database.

use starlings_runtime::internal::forward_to;

use crate::Tables;
pub use crate::database::DatabaseGate;
use crate::table::reserved::ReservedSnapshot;
pub use crate::table::reserved::ReservedTable;

#[forward_to(Tables)]
pub trait TablesForRunner {
    fn reserved_snapshot(&self) -> Option<ReservedSnapshot>;
}
