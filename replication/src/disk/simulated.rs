//! A file of a simulated disk, as the backend of a database.

use std::sync::Arc;

use redb::{BackendError, StorageBackend};
use starlings_runtime::internal::simulator::SimulatedFile;

/// This backend needs no range locks, since the simulator locks the whole file.
#[derive(Debug)]
pub(super) struct Backend(pub(super) Arc<dyn SimulatedFile>);

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, data)?)
    }
}
