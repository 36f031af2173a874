//! What the runner and the benchmarks use. It may change in any release.

use starlings_runtime::internal::forward_to;
use starlings_tables::store::DatabaseError;

use crate::Redis;
pub use crate::scripts::{LOCKS_LUA, STATES_LUA};

#[forward_to(Redis)]
pub trait RedisForRunner {
    fn is_new(&self) -> impl Future<Output = Result<bool, DatabaseError>> + Send;
}
