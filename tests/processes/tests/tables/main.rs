//! Tables and locks with real files, threads and processes. The tests in virtual time are in `tests/extensions`.

mod backups;
mod blocked;
mod commands;
mod files;
mod formats;
mod full_disk;
#[expect(dead_code, reason = "the tests in virtual time use the rest")]
#[path = "../../../extensions/tests/tables/saved_state/journal.rs"]
mod journal;
mod lock_model;
mod named_file;
mod processes;
#[expect(dead_code, reason = "the other binary uses all of it")]
#[path = "../it/shell.rs"]
mod shell;
mod shell_values;
mod threads;

use starlings_processes::binary;
