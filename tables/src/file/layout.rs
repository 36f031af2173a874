//! Where the parts of a tables file lie.
//!
//! ```text
//!   format 1   database
//!   format 2   header (4 KiB) | write-ahead log (2 MiB) | database
//! ```
//!
//! All parts are in one file, so that nobody can copy, move or mount one of them without the others. A new file has format 2,
//! and a file keeps its format.

use redb::StorageBackend as _;
use starlings_replication::disc::{Kept, Refusal};

/// A header is these bytes, the format as a little-endian `u32`, the mark of the write-ahead log, and zeros.
const MAGIC: &[u8; 16] = b"starlings tables";
const MARK_OFFSET: u64 = 512;
const HEADER_BYTES: usize = 4096;

/// The size of the write-ahead log. A snapshot, which empties the log, is due after 1 MiB of Raft entries.
pub(super) const WAL_BYTES: usize = 2 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    DatabaseOnly = 1,
    WithLog = 2,
}

/// The parts of an open file.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) format: Format,
    pub(super) wal: Option<WalParts>,
    pub(super) database: Kept,
}

#[derive(Debug, Clone)]
pub(super) struct WalParts {
    pub(super) mark: Kept,
    pub(super) log: Kept,
}

/// A read may fail although the file is intact, for example on Windows while another process has locked it.
pub(super) fn unreadable(error: std::io::Error) -> Refusal {
    Refusal::Unfit(error.into())
}

/// Returns what precedes the database in a new file.
pub(super) fn prefix() -> Vec<u8> {
    let mut bytes = [&MAGIC[..], &(Format::WithLog as u32).to_le_bytes()].concat();
    bytes.resize(MARK_OFFSET as usize, 0);
    bytes.extend(super::wal::Mark::default().to_bytes());
    bytes.extend_from_slice(&vec![0; HEADER_BYTES + WAL_BYTES - bytes.len()]);
    bytes
}

pub(super) fn format_of(number: u32) -> Result<Format, Refusal> {
    match number {
        0 => Err(Refusal::Damaged("the format is 0".into())),
        1 => Ok(Format::DatabaseOnly),
        2 => Ok(Format::WithLog),
        _ => Err(Refusal::Unfit(
            format!("the file has format {number}, but this build reads only formats up to 2: use a newer release").into(),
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
            return Ok(Self { format: Format::DatabaseOnly, wal: None, database: file });
        }
        match format_of(u32::from_le_bytes(number))? {
            Format::DatabaseOnly => Err(Refusal::Damaged("format 1 has no header".into())),
            format @ Format::WithLog => {
                let log = file.skip(HEADER_BYTES as u64);
                let database = log.skip(WAL_BYTES as u64);
                Ok(Self {
                    format,
                    database,
                    wal: Some(WalParts { mark: file.skip(MARK_OFFSET), log }),
                })
            }
        }
    }
}
