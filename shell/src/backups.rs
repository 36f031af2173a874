//! The subcommands `verify` and `restore`, which work on files and start no node.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde_json::json;
use starlings::tables::{BackupSummary, TablesConfig, verify_backup};

use crate::args::TablesArgs;
use crate::failure::Failure;
use crate::output::{Output, print_error};
use crate::session::{Answer, Outcome};
use crate::signals;

/// The command line of `verify` or `restore`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BackupArgs {
    pub(crate) backup: PathBuf,
    /// `None` for `verify`.
    pub(crate) restore: Option<Restore>,
    pub(crate) json: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Restore {
    pub(crate) name: String,
    pub(crate) tables: TablesArgs,
    pub(crate) allows_other_cluster: bool,
}

/// Runs the subcommand, and prints its answer as the shell prints that of its first command.
pub(crate) async fn run(args: BackupArgs) -> Result<ExitCode, Box<dyn std::error::Error>> {
    let (mut terminate, mut interrupt) = (signals::terminate()?, signals::interrupt()?);
    // Dropping a restore removes its temporary file.
    let outcome = tokio::select! {
        biased;
        outcome = verify_or_restore(&args) => outcome,
        _ = terminate.recv() => Err(Failure::interrupted()),
        _ = interrupt.recv() => Err(Failure::interrupted()),
    };
    Output { json: args.json }.answer(1, &outcome, None, None)?;
    Ok(if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn verify_or_restore(BackupArgs { backup, restore, .. }: &BackupArgs) -> Outcome {
    let Some(Restore { name, tables, allows_other_cluster }) = restore else {
        return Ok(answer(verify_backup(backup).await?));
    };
    tables.warning().into_iter().for_each(print_error);
    if let Some(file) = &tables.file {
        check_stopped(file)?;
    }

    let config = tables.config().unwrap_or_else(TablesConfig::alone);
    let summary = if *allows_other_cluster {
        config.restore_from_other_cluster(name, backup).await
    } else {
        config.restore(name, backup).await
    };
    Ok(answer(summary?))
}

/// Fails if the runner has locked the folder of a tables file. The file's own lock would move away with the file.
fn check_stopped(tables_file: &Path) -> Result<(), Failure> {
    let folder = File::open(tables_file.with_file_name("."));
    if folder.is_ok_and(|folder| matches!(folder.try_lock(), Err(TryLockError::WouldBlock))) {
        let why = format!(
            "a running service uses the folder of {}, so nothing was restored: stop all nodes, and then move their tables files away",
            tables_file.display()
        );
        return Err(Failure::new("Storage", why));
    }
    Ok(())
}

/// The answer of every command that concerns a backup.
pub(crate) fn answer(summary: BackupSummary) -> Answer {
    let BackupSummary { version, tables, rows, saved_states, bytes, .. } = summary;
    let value = json!({"version": version, "tables": tables, "rows": rows, "saved_states": saved_states, "bytes": bytes});
    value.into()
}
