//! What the runner uses. It may change in any release.

use starlings_runtime::internal::forward_to;
use starlings_tables::store::DatabaseError;

use crate::Postgres;

#[forward_to(Postgres)]
pub trait PostgresForRunner {
    fn is_new(&self) -> impl Future<Output = Result<bool, DatabaseError>> + Send;
}
