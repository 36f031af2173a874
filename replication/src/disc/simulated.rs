//! A file of a simulated disk, as the backend of a database.

use std::io::Result;
use std::path::Path;
use std::sync::Arc;

use redb::StorageBackend;
use starlings_runtime::service::{SimulatedFile, Simulator};

use super::Failure;

/// This backend needs no range locks, since the simulator locks the whole file.
#[derive(Debug, Clone)]
pub(super) struct Backend(Arc<dyn SimulatedFile>);

/// Opens a file. A new one gets its name only when it is complete, as on a real disk.
pub(super) fn open_or_make(
    simulator: &dyn Simulator,
    path: &Path,
) -> std::result::Result<Backend, Failure> {
    let file = Backend(simulator.open_file(path)?.into());
    if file.len()? == 0 {
        super::format(file.clone())?;
        file.0.link()?;
    }
    Ok(file)
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<()> {
        self.0.sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.0.write(offset, data)
    }
}
