//! For `starlings-jobs`, which keeps queues in reserved tables, and commits jobs and reminders with an actor's state.

use starlings_runtime::Node;
use starlings_runtime::internal::forward_to;

pub use crate::durable::reminder_worker::{Codec, DueReminder, Progress, Reminding};
pub use crate::durable::reminders::{
    CancelReminders, EndReminder, missed_occurrences, revoke_ticket,
};
pub use crate::durable::staging::add_change;
pub use crate::durable::wire::{Occurrence, ReminderId};
pub use crate::proto::keys::{Span, bytes_of};
pub use crate::proto::row::Row;
pub use crate::proto::tree::Item;
pub use crate::service::NoTables;
pub use crate::state::OwnerFence;
use crate::store::Store;
pub use crate::table::reserved::{ReservedSnapshot, ReservedTable};
use crate::{TableError, Tables, Tx};

#[forward_to(Tables)]
pub trait TablesForJobs {
    fn of(node: &Node) -> Tables;
    fn node(&self) -> &Node;
    fn are_configured(&self) -> bool;
    fn check_configured(&self) -> Result<(), TableError>;
    fn are_private_in_a_cluster(&self) -> bool;
    fn reserved_snapshot(&self) -> Option<ReservedSnapshot>;
    fn fresh_reserved_snapshot(
        &self,
    ) -> impl Future<Output = Result<ReservedSnapshot, TableError>> + Send;
    fn rehearse(
        &self,
        change: &dyn Fn(&mut Tx<'_>) -> Result<(), TableError>,
    ) -> Result<(), TableError>;
    fn check_copy(&self) -> impl Future<Output = Result<(), TableError>> + Send;
    fn copy_states_with(
        &self,
        store: &dyn Store,
        rest: impl Future<Output = Result<u64, TableError>> + Send,
    ) -> impl Future<Output = Result<u64, TableError>> + Send;
}

#[forward_to(Tx<'_>)]
pub trait TxForJobs {
    fn node(&self) -> &Node;
}
