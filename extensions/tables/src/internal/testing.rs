//! For the tests of whole nodes.

use starlings_runtime::internal::forward_to;

use crate::TablesConfig;

#[forward_to(TablesConfig)]
pub trait TablesConfigForTests {
    fn replicas_max(self, count: usize) -> TablesConfig;
}
