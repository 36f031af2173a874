//! Turns the command line into the action that it asks for.

mod grammar;

use std::ffi::OsString;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{ArgMatches, Error};
use serde_json::Value;
use starlings::NodeId;
use starlings::tables::TablesConfig;

use crate::backups::{BackupArgs, Restore};
use crate::peers::Peer;
use crate::words::split_commands;

/// What `--version` prints, after any subcommand.
const VERSION: &str = concat!("starlings ", env!("CARGO_PKG_VERSION"), "\n");

/// What the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Prints help, the version or a completion script.
    Print(String),
    /// Lists the nodes of a machine: see `starlings names`.
    Names(String),
    Shell(Args),
    /// Runs a hidden node that only serves the dashboard.
    Observe(Args),
    /// Verifies or restores a backup.
    Backup(BackupArgs),
}

/// The options of `shell`, `attach` and `observe`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Args {
    pub(crate) name: String,
    /// Whether `--name` was left out.
    pub(crate) is_name_random: bool,
    pub(crate) listen: Option<String>,
    /// The node that commands apply to.
    pub(crate) attach: Option<Peer>,
    pub(crate) connect: Vec<Peer>,
    pub(crate) discover: Vec<String>,
    pub(crate) cookie_file: Option<PathBuf>,
    pub(crate) tls: Vec<TlsOption>,
    pub(crate) tables: TablesArgs,
    pub(crate) observer: Option<String>,
    pub(crate) hidden: bool,
    pub(crate) json: bool,
    /// The commands of `--eval`, followed by those after the attached node. `None` if there are neither.
    pub(crate) script: Option<Vec<String>>,
    /// Whether the shell exits after `script`, without reading standard input.
    pub(crate) is_one_shot: bool,
}

/// One of the options `--tls-*-file`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TlsOption {
    /// The variable that it overrides.
    pub(crate) variable: String,
    pub(crate) file: PathBuf,
}

/// The options `--tables` and `--tables-file`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TablesArgs {
    /// The list of each `--tables`.
    lists: Vec<Vec<String>>,
    pub(crate) file: Option<PathBuf>,
}

impl TablesArgs {
    /// Returns the tables configuration, if the options specify one.
    pub(crate) fn config(&self) -> Option<TablesConfig> {
        let voters = self.voters().map(TablesConfig::voters);
        let Some(file) = &self.file else { return voters.map(TablesConfig::in_memory) };
        Some(voters.unwrap_or_else(TablesConfig::alone).stored_in(file))
    }

    /// Returns the last list. Merging the lists would change the voters of a script that overrides a default.
    pub(crate) fn voters(&self) -> Option<&Vec<String>> {
        self.lists.last()
    }

    /// Returns a warning if a voter's name looks like an address, or if the last list has replaced a different one.
    pub(crate) fn warning(&self) -> Option<String> {
        let voters = self.voters()?;
        let has_port = |name: &&String| {
            name.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        };
        if let Some(name) = voters.iter().find(has_port) {
            return Some(format!(
                "--tables takes the names of nodes, but {name} ends in a port: only a node with exactly that name will vote"
            ));
        }
        self.lists.iter().any(|list| list != voters).then(|| {
            format!(
                "--tables was given more than once, and only the last list applies ({}): name all voters in one list",
                voters.join(",")
            )
        })
    }

    fn read(matches: &ArgMatches) -> Self {
        let lists = texts(matches, "tables").iter().map(|list| entries(list)).collect();
        Self { lists, file: path(matches, "tables-file") }
    }
}

/// Parses the command line, without the name of the program.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Action, Error> {
    let mut program = grammar::program();
    let args = std::iter::once("starlings".into()).chain(args);
    let matches = match program.try_get_matches_from_mut(args) {
        Err(help) if help.kind() == ErrorKind::DisplayHelp => {
            return Ok(Action::Print(help.to_string()));
        }
        Err(version) if version.kind() == ErrorKind::DisplayVersion => {
            return Ok(Action::Print(VERSION.to_owned()));
        }
        matches => matches?,
    };
    let Some((name, matches)) = matches.subcommand() else {
        return Err(program.error(ErrorKind::MissingSubcommand, "a subcommand is missing"));
    };
    match name {
        "shell" | "attach" => node_args(name, matches).map(Action::Shell),
        "observe" => node_args(name, matches).map(Action::Observe),
        "names" => Ok(Action::Names(text(matches, "host").unwrap_or_default())),
        "verify" => Ok(Action::Backup(backup_args(matches, None))),
        "restore" => Ok(Action::Backup(backup_args(matches, Some(restore(matches))))),
        "completions" => Ok(Action::Print(completion_script(matches))),
        "version" => Ok(Action::Print(VERSION.to_owned())),
        _ => {
            let about =
                text(matches, "subcommand").filter(|it| program.find_subcommand(it).is_some());
            return parse(about.into_iter().chain(["--help".to_owned()]).map(Into::into));
        }
    }
    .map_err(|why| match program.find_subcommand_mut(name) {
        Some(subcommand) => subcommand.error(ErrorKind::ValueValidation, why),
        None => program.error(ErrorKind::ValueValidation, why),
    })
}

fn node_args(mode: &str, matches: &ArgMatches) -> Result<Args, &'static str> {
    let (attach, words) = match mode {
        "attach" => (text(matches, "node").map(|it| Peer::new(&it)), texts(matches, "command")),
        _ => (None, Vec::new()),
    };
    let mut connect = Vec::new();
    for list in texts(matches, "connect") {
        let peers = entries(&list);
        // An empty list is usually a variable that is not set. It fails like any other invalid name.
        connect.extend(peers.is_empty().then(|| Peer::new(&list)));
        connect.extend(peers.iter().map(|peer| Peer::new(peer)));
    }
    let name = text(matches, "name").filter(|name| !name.is_empty());
    let is_name_random = name.is_none();
    let name = match name {
        Some(name) => name,
        None if mode == "shell" => return Err("--name must not be empty"),
        None => random_name(mode, attach.as_ref().or_else(|| connect.first())),
    };
    let hidden = mode != "shell" || matches.get_flag("hidden");
    let tables = TablesArgs::read(matches);
    if hidden && tables.voters().is_some() {
        return Err("a hidden node cannot share tables: use --tables only without --hidden");
    }
    let eval = text(matches, "eval");
    let is_one_shot = !words.is_empty();
    if is_one_shot && words.iter().all(|word| word.trim().is_empty()) {
        return Err("the command after the node must not be empty");
    }
    let script = (eval.is_some() || is_one_shot)
        .then(|| [commands_in(&eval.unwrap_or_default()), one_shot(&words)].concat());
    Ok(Args {
        name,
        is_name_random,
        listen: text(matches, "listen"),
        attach,
        connect,
        discover: texts(matches, "discover"),
        cookie_file: path(matches, "cookie-file"),
        tls: tls_options(matches),
        tables,
        observer: text(matches, "observer"),
        hidden,
        json: mode != "observe" && matches.get_flag("json"),
        script,
        is_one_shot,
    })
}

fn tls_options(matches: &ArgMatches) -> Vec<TlsOption> {
    let option = |id: &str| {
        let variable = format!("STARLINGS_{}", id.to_ascii_uppercase().replace('-', "_"));
        Some(TlsOption { variable, file: path(matches, id)? })
    };
    ["tls-cert-file", "tls-key-file", "tls-ca-file"].into_iter().filter_map(option).collect()
}

/// Names a node that was started without `--name`. The suffix is random, since process ids repeat across containers.
///
/// The port mapper finds only nodes whose host is local or the same as that of the node that asks. So if the first peer
/// has no address, the name takes that peer's host.
fn random_name(mode: &str, first: Option<&Peer>) -> String {
    let first: Option<NodeId> = match first {
        Some(Peer::Named { node, address: None }) => node.parse().ok(),
        Some(Peer::Named { .. } | Peer::At(_)) | None => None,
    };
    let is_loopback = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let host = first.as_ref().map(NodeId::host).filter(|host| !is_loopback(host));
    let suffix = RandomState::new().hash_one(()) >> 32;
    format!("{mode}-{suffix:08x}@{}", host.unwrap_or("localhost"))
}

/// Returns the commands in the arguments after the attached node. A single argument is read like `--eval`. Several are
/// the words of one command, so the quotes that the user's shell has removed are put back.
fn one_shot(words: &[String]) -> Vec<String> {
    if let [commands] = words {
        return commands_in(commands);
    }
    let quote = |word: &String| {
        let is_one_word = !word.is_empty() && !word.contains(char::is_whitespace);
        if is_one_word || serde_json::from_str::<Value>(word).is_ok() {
            return word.clone();
        }
        Value::from(word.as_str()).to_string()
    };
    vec![words.iter().map(quote).collect::<Vec<_>>().join(" ")]
}

fn commands_in(text: &str) -> Vec<String> {
    split_commands(text).into_iter().map(ToOwned::to_owned).collect()
}

/// Splits a list of nodes at commas and white space, except for white space around `=`.
fn entries(list: &str) -> Vec<String> {
    let list = list.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    let entries = list.split(|at: char| at == ',' || at.is_whitespace());
    entries.filter(|entry| !entry.is_empty()).map(ToOwned::to_owned).collect()
}

fn backup_args(matches: &ArgMatches, restore: Option<Restore>) -> BackupArgs {
    let backup = path(matches, "backup").unwrap_or_default();
    BackupArgs { backup, restore, json: matches.get_flag("json") }
}

fn restore(matches: &ArgMatches) -> Restore {
    Restore {
        name: text(matches, "name").unwrap_or_default(),
        tables: TablesArgs::read(matches),
        allows_other_cluster: matches.get_flag("other-cluster"),
    }
}

fn completion_script(matches: &ArgMatches) -> String {
    let mut script = Vec::new();
    if let Some(shell) = matches.get_one::<clap_complete::Shell>("shell") {
        clap_complete::generate(*shell, &mut grammar::program(), "starlings", &mut script);
    }
    String::from_utf8_lossy(&script).into_owned()
}

/// Like `texts` and `path`, it treats an option that the subcommand does not have as not given.
fn text(matches: &ArgMatches, id: &str) -> Option<String> {
    matches.try_get_one(id).ok()?.cloned()
}

fn texts(matches: &ArgMatches, id: &str) -> Vec<String> {
    matches.try_get_many(id).ok().flatten().into_iter().flatten().cloned().collect()
}

fn path(matches: &ArgMatches, id: &str) -> Option<PathBuf> {
    matches.try_get_one::<OsString>(id).ok()?.map(PathBuf::from)
}

#[cfg(test)]
mod tests;
