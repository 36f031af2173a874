//! The internals of this crate that the fuzz targets in `tests/fuzz/` need. Exists only with `--cfg starlings_fuzz`.

pub use crate::backup::fuzzing::{read_backup, with_checksum, write_backup};
pub use crate::file::fuzzing::{Contents, MemoryFile};
pub use crate::proto::row::Row;
pub use crate::proto::rows::Rows;
pub use crate::proto::wire::{Change, Config, Entry, Group, HELLO, Outcome, Write};
pub use crate::proto::{Answer, Event, Identity, Setup, Sizes, State, View};
