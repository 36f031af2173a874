//! The subcommands `verify` and `restore`, which work on files and start no node.

use std::path::PathBuf;
use std::process::ExitCode;

use serde_json::json;
use starlings::tables::{BackupSummary, TablesConfig, verify_backup};

use crate::args::split_options;
use crate::failure::Failure;
use crate::output::Output;
use crate::session::{Answer, Outcome};
use crate::signals;

/// The command line of `verify` or `restore`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BackupArgs {
    backup: PathBuf,
    /// `None` for `verify`.
    restore: Option<Restore>,
    json: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Restore {
    name: String,
    tables: Option<String>,
    tables_file: PathBuf,
    allows_other_cluster: bool,
}

/// Parses the arguments after the subcommand. Returns `None` if they ask for help.
pub(crate) fn parse(
    mode: &str,
    args: impl Iterator<Item = String>,
) -> Result<Option<BackupArgs>, String> {
    let is_restore = mode == "restore";
    let [mut backup, mut name, mut tables, mut tables_file] = [const { None }; 4];
    let (mut json, mut allows_other_cluster) = (false, false);
    let mut words = split_options(args);
    while let Some(word) = words.next() {
        let mut value = || {
            words
                .next()
                .filter(|next| !next.starts_with('-'))
                .ok_or_else(|| format!("{word} needs a value"))
        };
        match word.as_str() {
            "--name" if is_restore => name = Some(value()?),
            "--tables" if is_restore => tables = Some(value()?),
            "--tables-file" if is_restore => tables_file = Some(value()?),
            "--other-cluster" if is_restore => allows_other_cluster = true,
            "--json" => json = true,
            "-h" | "--help" => return Ok(None),
            _ if word.starts_with('-') => {
                return Err(format!("unknown option {word:?} for `{mode}`"));
            }
            _ if backup.is_none() => backup = Some(word),
            _ => return Err(format!("unexpected argument {word:?}: `{mode}` takes one backup")),
        }
    }
    let need = |value: Option<String>, what| value.ok_or_else(|| format!("`{mode}` needs {what}"));
    let backup = need(backup, "the path of a backup")?.into();
    if !is_restore {
        return Ok(Some(BackupArgs { backup, restore: None, json }));
    }
    let name = need(name, "--name, the name of the node that will use the tables file")?;
    let tables_file = need(tables_file, "--tables-file, the file to create")?.into();
    let restore = Some(Restore { name, tables, tables_file, allows_other_cluster });
    Ok(Some(BackupArgs { backup, restore, json }))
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
    Output { json: args.json }.answer(1, &outcome, None)?;
    Ok(if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn verify_or_restore(BackupArgs { backup, restore, .. }: &BackupArgs) -> Outcome {
    let Some(Restore { name, tables, tables_file, allows_other_cluster }) = restore else {
        return Ok(answer(verify_backup(backup).await?));
    };
    let voters = tables.as_ref().map(|list| TablesConfig::voters(list.split(',')));
    let config = voters.unwrap_or_else(TablesConfig::alone).stored_in(tables_file);
    let summary = if *allows_other_cluster {
        config.restore_from_other_cluster(name, backup).await
    } else {
        config.restore(name, backup).await
    };
    Ok(answer(summary?))
}

/// The answer of every command that concerns a backup.
pub(crate) fn answer(summary: BackupSummary) -> Answer {
    let BackupSummary { version, tables, rows, saved_states, bytes, .. } = summary;
    let value = json!({"version": version, "tables": tables, "rows": rows, "saved_states": saved_states, "bytes": bytes});
    value.into()
}
