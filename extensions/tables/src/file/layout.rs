//! Where the parts of a tables file lie.
//!
//! ```text
//!   layout 1   database
//!   layout 2   header (4 KiB) | write-ahead log (2 MiB) | database
//!   layout 3   header (4 KiB) | write-ahead log (2 MiB) | write-ahead log (2 MiB) | database
//! ```
//!
//! All parts are in one file, so that nobody can copy, move or mount one of them without the others. Formats 1 to 3 have the
//! layout with their number. Format 4, which only the database records, can have any layout. Only format 4 in layout 3 is written.

use redb::StorageBackend as _;
use starlings_replication::disk::{Kept, Refusal};

/// A header is these bytes, the layout as a little-endian `u32`, the mark of each write-ahead log, and zeros.
const MAGIC: &[u8; 16] = b"starlings tables";
/// Each mark has a sector of its own.
const MARK_OFFSETS: [usize; 2] = [512, 1024];
const HEADER_BYTES: usize = 4096;

/// The size of a write-ahead log. A snapshot, which empties the log, is due after 1 MiB of Raft entries.
/// When fuzzing, it is so small that a few saves fill it.
pub(super) const WAL_BYTES: usize = if cfg!(starlings_fuzz) { 512 } else { 2 << 20 };

/// The layout and the format that are written.
const LAYOUT: u32 = 3;
pub(super) const FORMAT: u32 = 4;

/// The parts of an open file.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) logs: Vec<WalParts>,
    pub(super) database: Kept,
}

#[derive(Debug, Clone)]
pub(super) struct WalParts {
    pub(super) mark: Kept,
    pub(super) log: Kept,
}

/// A read may fail although the file is intact, for example on Windows while another process has locked it.
pub(super) fn unreadable(error: redb::BackendError) -> Refusal {
    Refusal::Unfit(std::io::Error::from(error).into())
}

/// Returns what precedes the database in a new file.
pub(super) fn prefix() -> Vec<u8> {
    let mut bytes = [&MAGIC[..], &LAYOUT.to_le_bytes()].concat();
    for offset in MARK_OFFSETS {
        bytes.resize(offset, 0);
        bytes.extend(super::wal::Mark::default().to_bytes());
    }
    bytes.extend_from_slice(&vec![0; HEADER_BYTES + 2 * WAL_BYTES - bytes.len()]);
    bytes
}

/// Refuses a number that no format up to [`FORMAT`] has.
pub(super) fn check_format(number: u32) -> Result<(), Refusal> {
    match number {
        0 => Err(Refusal::Damaged("the format is 0".into())),
        1..=FORMAT => Ok(()),
        _ => Err(Refusal::Unfit(
            format!("the file has format {number}, but this build reads only formats up to {FORMAT}: use a newer release").into(),
        )),
    }
}

impl Layout {
    pub(super) fn of(file: Kept) -> Result<Self, Refusal> {
        let mut magic = [0; MAGIC.len()];
        let mut number = [0; 4];
        if file.len().map_err(unreadable)? >= HEADER_BYTES as u64 {
            file.read(0, &mut magic).map_err(unreadable)?;
            file.read(MAGIC.len() as u64, &mut number).map_err(unreadable)?;
        }
        if magic != *MAGIC {
            return Ok(Self { logs: Vec::new(), database: file });
        }
        let number = u32::from_le_bytes(number);
        check_format(number)?;
        let log_count = match number {
            2 => 1,
            LAYOUT => 2,
            _ => return Err(Refusal::Damaged("the header has an unknown layout".into())),
        };
        let after_logs = |count| file.skip((HEADER_BYTES + count * WAL_BYTES) as u64);
        let parts = |(index, mark_offset)| WalParts {
            mark: file.skip(mark_offset as u64),
            log: after_logs(index),
        };
        let logs = MARK_OFFSETS.into_iter().take(log_count).enumerate().map(parts).collect();
        Ok(Self { logs, database: after_logs(log_count) })
    }
}
