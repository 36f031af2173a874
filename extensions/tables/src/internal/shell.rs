//! For the shell, which has other nodes carry out an operator's commands.

use std::path::Path;

use starlings_runtime::NodeId;
use starlings_runtime::internal::forward_to;

pub use crate::backup::RemoteBackupError;
pub use crate::durable::control::Control;
pub use crate::replica::reform::RemoteReformError;
use crate::{BackupSummary, TableError, Tables};

#[forward_to(Tables)]
pub trait TablesForShell {
    fn backup_from(
        &self,
        node: &NodeId,
        path: &Path,
    ) -> impl Future<Output = Result<BackupSummary, RemoteBackupError>> + Send;
    fn create_on(
        &self,
        node: &NodeId,
    ) -> impl Future<Output = Result<(), RemoteReformError>> + Send;
    fn reform_on(
        &self,
        node: &NodeId,
    ) -> impl Future<Output = Result<(), RemoteReformError>> + Send;
    fn set_voters_on(
        &self,
        node: &NodeId,
        voters: Vec<String>,
    ) -> impl Future<Output = Result<(), TableError>> + Send;
}
