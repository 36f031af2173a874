//! Checks the store that the settings name, and starts a node on it.

use std::{fs, path::Path, path::PathBuf};

use starlings::internal::runner::NodeBuilderForRunner;
use starlings::nodes::{NodeBuilder, StartNodeError};
use starlings::prelude::*;

use crate::database::{self, Usage};
use crate::settings::{database_of, is_folder};
use crate::{Fallible, Runner, Settings, creation};

/// The name of the tables file within its folder. It is the same for all nodes, so that a node finds and refuses the
/// file of another, instead of starting empty beside it.
const FILE: &str = "starlings.tables";

const OWN_FOLDER: &str = "each node needs a writable folder of its own, and must keep its name";

const NO_PLACE: &str = "in a cluster, set STARLINGS_VOTERS, and STARLINGS_STORE to a folder; \
    beside a database, set STARLINGS_TABLES to a folder; to keep jobs in Postgres, call `jobs_in_postgres` on the runner";

/// Adds the findings about the folder and the database, and decides whether the store may be created.
pub(crate) fn check(settings: &mut Settings) {
    for name in ["STORE", "COPY_TO"] {
        if let Some(Err(error)) = settings.value(name).map(parse_url) {
            settings.refuse(format_args!("{name} cannot be used: {error}"));
        }
    }

    let name = if settings.database().is_some() { "TABLES" } else { "STORE" };
    if !settings.is_default_folder
        && let Some(folder) = settings.value(name).filter(|place| is_folder(place))
        && let Err(error) = file_in(folder, false)
    {
        settings.refusals.push(format!("{error} (see STARLINGS_{name})"));
    }

    match creation::is_allowed(settings) {
        // The copy of a wrong folder, which is empty, would seem to succeed.
        Ok(_) if settings.has("COPY_TO") => {}
        Ok(is_allowed) => settings.may_create = is_allowed || settings.is_default_folder,
        Err(error) => settings.refusals.push(error.to_string()),
    }
}

/// The runner is borrowed mutably only because it is not `Sync`, and the future must be `Send`.
pub(crate) async fn start_node(
    builder: NodeBuilder,
    runner: &mut Runner,
    settings: &Settings,
) -> Fallible<Node> {
    let voters = TablesConfig::voters(settings.list("VOTERS"));
    let builder = match settings.value("TABLES") {
        None => builder.remedy_for_no_tables(NO_PLACE),
        Some("memory") => builder.tables(voters.in_memory()),
        Some(folder) => {
            let file = file_in(folder, settings.is_default_folder)?;
            builder.tables(voters.stored_in(file).bootstrap(settings.may_create))
        }
    };
    let usage = Usage { service: &runner.name, has_jobs: runner.has_jobs_in_postgres };
    let builder = database::apply(builder, settings, usage).await?;

    let node = match builder.start().await {
        Err(StartNodeError::Tables(why)) => return Err(format!("{why}; {OWN_FOLDER}").into()),
        started => started?,
    };
    creation::warn(&node, settings);
    Ok(node)
}

/// Marks the folder as in use, so that the shell restores nothing into it. Not every system can lock a folder.
pub(crate) fn lock_folder(settings: &Settings) -> Option<fs::File> {
    let path = settings.value("TABLES").filter(|place| *place != "memory")?;
    let folder = fs::File::open(path).ok()?;
    folder.try_lock_shared().ok()?;
    Some(folder)
}

/// Returns the path of the tables file. Only the default folder is created, because any other may be mistyped.
fn file_in(folder: &str, is_default: bool) -> Fallible<PathBuf> {
    if is_default {
        let failure =
            |why| format!("cannot create the folder {folder}: {why}; set STARLINGS_STORE");
        fs::create_dir_all(folder).map_err(failure)?;
    }
    let failure = |why| format!("cannot use the folder {folder}, which must exist: {why}");
    let entries = fs::read_dir(folder).map_err(failure)?;
    let mut names = entries.flatten().map(|it| it.file_name().to_string_lossy().into_owned());
    match names.find(|name| name.ends_with(".tables") && name != FILE) {
        Some(it) => Err(format!("{folder} has {it}: rename it to {FILE}, or move it away").into()),
        None => Ok(Path::new(folder).join(FILE)),
    }
}

fn parse_url(url: &str) -> Fallible {
    match database_of(url) {
        None => Ok(()),
        #[cfg(feature = "postgres")]
        Some("postgres") => Ok(starlings_postgres::Postgres::new(url).map(drop)?),
        #[cfg(feature = "redis")]
        Some("redis") => Ok(starlings_redis::Redis::new(url).map(drop)?),
        Some(kind) => Err(format!("it needs the feature `{kind}` of starlings-runner").into()),
    }
}
