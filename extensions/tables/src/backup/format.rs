//! The bytes of a backup. Frozen: files have them.
//!
//! ```text
//!   "starlings-backup", format u32
//!   a record with the `Header`, in postcard
//!   for each table of the header: a record with the bytes of each `Row`, in key order, and then an empty record
//!   checksum u128: the XXH3 of all bytes before it
//! ```
//!
//! A record is its length as a `u32`, and then its bytes. Numbers are little-endian.

use std::fs::{self, File};
use std::io::{BufReader, ErrorKind, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use xxhash_rust::xxh3::Xxh3;

use super::{BackupSummary, Fault};
use crate::proto::View;
use crate::proto::row::Row;
use crate::proto::tree::Cursor;
use crate::proto::wire::Group;
use crate::table::catalog::{STATES, check_name, has_durable_rows};

const MAGIC: &[u8; 16] = b"starlings-backup";

/// The latest format. It has the bytes of format 1, and marks tables in which durable actors use rows, so that a reader of format 1 refuses them.
pub(super) const FORMAT: u32 = 2;

/// The bytes that are written to the file, or sent to another node, at a time. 256 KiB: a gigabyte takes 4,096 round
/// trips, and a link of 60 KB/s still delivers a chunk within the 5 s of a call.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// A longer record is taken for damage instead of being read into memory. 64 MiB: a row has about 1 MiB at most, and this
/// leaves room for the names of 100,000 tables and indexes. When fuzzing, it is just above the size of an input.
const RECORD_BYTES_MAX: u32 = if cfg!(starlings_fuzz) { 8 << 10 } else { 64 << 20 };

/// A higher index is taken for damage, because the Raft log could not continue after it.
const INDEX_MAX: u64 = 1 << 61;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) group: Group,
    /// The last entry of the log that the rows reflect.
    pub(super) index: u64,
    /// The list of voters of the node that made the backup; empty if it had none.
    pub(super) voters: Vec<String>,
    /// Each table, and the last entry that changed it.
    pub(super) tables: Vec<(String, u64)>,
}

/// What a verified backup has besides its rows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) header: Header,
    pub(super) summary: BackupSummary,
}

/// Yields the bytes of a backup, in chunks of at most [`CHUNK_BYTES`]. It leaves out rows that have an owner.
pub(super) struct Encoder {
    /// The rows that are left, with the next table last.
    tables: Vec<Cursor<Row>>,
    /// Bytes that are encoded, but not yet yielded.
    buffer: Vec<u8>,
    /// `None` once the checksum is encoded.
    hasher: Option<Box<Xxh3>>,
}

impl Encoder {
    pub(super) fn new(view: &View, voters: Vec<String>) -> Self {
        let tables = view.rows.tables().map(|it| (it.name.to_string(), it.written)).collect();
        let header = Header { group: view.group, index: view.index, voters, tables };
        let format = if has_durable_rows(&view.rows) { FORMAT } else { 1 };
        let mut buffer = [&MAGIC[..], &format.to_le_bytes()].concat();
        put_record(&mut buffer, &batch::encode(&header));
        let mut hasher = Box::new(Xxh3::new());
        hasher.update(&buffer);
        let mut tables: Vec<_> = view.rows.tables().map(|it| it.rows.from(&[])).collect();
        tables.reverse();
        Self { tables, buffer, hasher: Some(hasher) }
    }

    /// Encodes until the buffer has a whole chunk, or the end of the backup.
    fn fill(&mut self) {
        let Some(hasher) = &mut self.hasher else { return };
        let hashed = self.buffer.len();
        while self.buffer.len() < CHUNK_BYTES
            && let Some(rows) = self.tables.last_mut()
        {
            match rows.advance() {
                Some(row) if row.owner().is_some() => {}
                Some(row) => put_record(&mut self.buffer, row.bytes()),
                None => {
                    put_record(&mut self.buffer, &[]);
                    self.tables.pop();
                }
            }
        }
        hasher.update(self.buffer.get(hashed..).unwrap_or_default());
        if self.tables.is_empty() {
            self.buffer.extend(hasher.digest128().to_le_bytes());
            self.hasher = None;
        }
    }
}

impl Iterator for Encoder {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        self.fill();
        let rest = self.buffer.split_off(self.buffer.len().min(CHUNK_BYTES));
        Some(std::mem::replace(&mut self.buffer, rest)).filter(|chunk| !chunk.is_empty())
    }
}

fn put_record(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Reads the rows of a backup one by one. They can be trusted only once [`Decoder::finish`] has succeeded.
pub(super) struct Decoder<R> {
    input: Input<R>,
    header: Header,
    summary: BackupSummary,
    /// The position in the header of the table that is being read.
    table: usize,
    /// The rows that were read of that table.
    row_count: u64,
}

impl<R: Read> Decoder<R> {
    pub(super) fn new(mut reader: R) -> Result<Self, Fault> {
        read_magic(&mut reader)?;
        let mut input = Input { reader, hasher: Box::new(Xxh3::new()), bytes: 0, record: vec![] };
        input.note(MAGIC);
        match u32::from_le_bytes(input.array()?) {
            1..=FORMAT => {}
            0 => return Err(Fault::Damaged("its format number is 0")),
            later => return Err(Fault::LaterFormat(later)),
        }
        let header = postcard::from_bytes::<Header>(input.record()?).ok();
        let header = header
            .filter(|header| header.index <= INDEX_MAX)
            .ok_or(Fault::Damaged("its header is malformed"))?;
        let summary = BackupSummary { version: header.index, ..BackupSummary::default() };
        Ok(Self { input, header, summary, table: 0, row_count: 0 })
    }

    pub(super) const fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the next row with the name of its table.
    pub(super) fn next_row(&mut self) -> Result<Option<(&str, Row)>, Fault> {
        while let Some((table, _)) = self.header.tables.get(self.table) {
            let record = self.input.record()?;
            if !record.is_empty() {
                let row = Row::decode(record)
                    .filter(|row| row.owner().is_none() && row.version() <= self.header.index)
                    .ok_or(Fault::Damaged("a row is malformed"))?;
                self.row_count += 1;
                return Ok(Some((table, row)));
            }
            let row_count = std::mem::take(&mut self.row_count);
            if table == STATES {
                self.summary.saved_states = row_count;
            } else if check_name(table).is_ok() && row_count > 0 {
                self.summary.tables += 1;
                self.summary.rows += row_count;
            }
            self.table += 1;
        }
        Ok(None)
    }

    /// Reads the rest of the backup, and verifies its checksum.
    pub(super) fn finish(mut self) -> Result<Contents, Fault> {
        while self.next_row()?.is_some() {}
        let checksum = self.input.hasher.digest128();
        if u128::from_le_bytes(self.input.array()?) != checksum {
            return Err(Fault::Damaged("its checksum does not match its contents"));
        }
        if self.input.reader.take(1).read_to_end(&mut Vec::new())? > 0 {
            return Err(Fault::Damaged("it continues after its checksum"));
        }
        let summary = BackupSummary { bytes: self.input.bytes, ..self.summary };
        Ok(Contents { header: self.header, summary })
    }
}

/// A reader that counts and hashes what it reads.
struct Input<R> {
    reader: R,
    hasher: Box<Xxh3>,
    bytes: u64,
    /// The last record.
    record: Vec<u8>,
}

impl<R: Read> Input<R> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn record(&mut self) -> Result<&[u8], Fault> {
        let len = u32::from_le_bytes(self.array()?);
        if len > RECORD_BYTES_MAX {
            return Err(Fault::Damaged("a record is too long"));
        }
        let mut record = std::mem::take(&mut self.record);
        record.resize(len as usize, 0);
        self.fill(&mut record)?;
        self.record = record;
        Ok(&self.record)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Fault> {
        match self.reader.read_exact(bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Err(Fault::Truncated),
            read => read?,
        }
        self.note(bytes);
        Ok(())
    }

    fn note(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
    }
}

/// Opens a file for a [`Decoder`].
pub(super) fn open(path: &Path) -> Result<BufReader<File>, Fault> {
    // Opening a named pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(Fault::NotRegular);
    }
    Ok(BufReader::with_capacity(CHUNK_BYTES, File::open(path)?))
}

/// Checks that a file begins as a backup of any format does.
pub(super) fn read_magic(reader: &mut impl Read) -> Result<(), Fault> {
    let mut start = Vec::new();
    reader.take(MAGIC.len() as u64).read_to_end(&mut start)?;
    match &start[..] {
        [] => Err(Fault::Empty),
        start if start == MAGIC => Ok(()),
        start if MAGIC.starts_with(start) => Err(Fault::Truncated),
        _ => Err(Fault::Foreign),
    }
}

/// Reads a whole backup.
pub(super) fn verify(path: &Path) -> Result<Contents, Fault> {
    Decoder::new(open(path)?)?.finish()
}
