//! For the services that fill reports, and for the builder and the observer, which serve them.

use starlings_runtime::ChildSpec;
use starlings_runtime::internal::forward_to;
use starlings_runtime::internal::services::Platform;

use crate::{Cell, Query, Report, ReportError, Reports, Rows};

#[forward_to(Reports)]
pub trait ReportsForServers {
    fn child() -> ChildSpec;
    fn make(&self, query: Query) -> impl Future<Output = Result<Report, ReportError>> + Send;
}

#[forward_to(Rows)]
pub trait RowsForServices: Sized {
    fn filter(&self) -> Option<&str>;
    fn take_filter(&mut self) -> Option<String>;
    fn is_selected_by(&self, column: &str) -> bool;
    fn selected_mut(&mut self) -> &mut [Vec<Cell>];
    fn count_omitted(&mut self, rows: usize);
    fn aside_on(
        self,
        platform: &Platform,
        fill: impl FnOnce(&mut Self) + Send + 'static,
    ) -> impl Future<Output = Self> + Send;
}
