//! The command line.

use std::ffi::OsString;
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;

use starlings::tables::TablesConfig;

use crate::backups::{self, BackupArgs};

/// What `starlings --help` prints.
pub(crate) const HELP: &str = "\
An interactive shell and tools for Starlings clusters.

usage: starlings shell --name NAME@HOST [options]
                                         starts a node with a prompt
       starlings attach NODE[=ADDRESS] [options]
                                         opens a prompt on a running node
       starlings observe --connect NODE[=ADDRESS] [options]
                                         serves a web page that shows a cluster
       starlings names [HOST[:PORT]]     lists the nodes on a machine
       starlings verify BACKUP [--json]  checks a backup of tables
       starlings restore BACKUP --name NAME@HOST --tables-file FILE
                 [--tables NODE,NODE,NODE] [--other-cluster] [--json]
                                         creates a node's tables file from a backup;
                                         --other-cluster accepts one with other voters

options, with their defaults in brackets:
  --name NAME@HOST          the name of this node; required for shell
  --listen HOST:PORT        the address to listen on [127.0.0.1:0, any free port]
  --connect NODE[=ADDRESS]  connects to a node; with an address, keeps retrying and
                            reconnecting; can be repeated
  --discover URL            finds other nodes and connects to them; can be repeated:
                            hosts:ADDRESS,…  hosts:/FILE  dns:NAME:PORT  multicast:  machine:
                            [the variable STARLINGS_DISCOVER]
  --cookie-file FILE        the file with the cluster's shared secret
                            [the variable STARLINGS_COOKIE, or else ~/.starlings.cookie,
                            which is created on first use]
  --tables NODE,NODE,NODE   the voters for tables, locks and strong names; must be the
                            same on all nodes [this node alone]
  --tables-file FILE        stores the tables in this file [in memory]
  --observer HOST:PORT      serves the web page, metrics and health probes; the token is
                            STARLINGS_OBSERVER_TOKEN or random [127.0.0.1:9911 for observe]
  --hidden                  connects without sharing groups, names or caches
  --json                    prints one JSON object per command, and no prompt
  --eval 'COMMAND; …'       runs these commands first

  -h, --help                prints this help
  -V, --version             prints the version

For the shell's commands, run `starlings shell --help`, or type `help` at the prompt.
RUST_LOG sets the level of the log on standard error [error].
The exit status is 2 for invalid options, and 1 if the node does not start. With --eval
and no prompt, it is also 1 if a command fails. It is 1 if verify or restore fails.
";

/// What the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Help,
    /// Like `Help`, but also lists the shell's commands.
    ShellHelp,
    Version,
    /// Lists the nodes of a machine: see `starlings names`.
    Names(String),
    Shell(Args),
    /// Runs a hidden node that only serves the dashboard.
    Observe(Args),
    /// Verifies or restores a backup.
    Backup(BackupArgs),
}

/// The options of `starlings shell`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Args {
    pub(crate) name: String,
    pub(crate) listen: Option<String>,
    pub(crate) connect: Vec<(String, Option<String>)>,
    pub(crate) discover: Vec<String>,
    pub(crate) cookie_file: Option<PathBuf>,
    pub(crate) tables: Option<String>,
    pub(crate) tables_file: Option<PathBuf>,
    pub(crate) observer: Option<String>,
    /// Whether commands apply to the first node of `connect`.
    pub(crate) is_attached: bool,
    pub(crate) hidden: bool,
    pub(crate) json: bool,
    pub(crate) eval: Option<String>,
}

impl Args {
    /// Returns the tables configuration, if the options specify one.
    pub(crate) fn tables(&self) -> Option<TablesConfig> {
        let voters = self.tables.as_ref().map(|list| TablesConfig::voters(list.split(',')));
        let Some(file) = &self.tables_file else { return voters };
        Some(voters.unwrap_or_else(TablesConfig::alone).stored_in(file))
    }
}

/// Parses the command line, without the name of the program.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Action, String> {
    let args: Result<Vec<_>, _> = args.into_iter().map(OsString::into_string).collect();
    let not_utf8 = |arg: OsString| {
        format!("an argument must be UTF-8, but {:?} is not", arg.to_string_lossy())
    };
    let mut args = args.map_err(not_utf8)?.into_iter();
    match args.next().as_deref() {
        Some(mode @ ("shell" | "attach" | "observe")) => shell(mode, args),
        Some(mode @ ("verify" | "restore")) => Ok(backups::parse(mode, args)?.map_or(Action::Help, Action::Backup)),
        Some("names") => Ok(Action::Names(args.next().unwrap_or_else(|| "localhost".to_owned()))),
        Some("-h" | "--help" | "help") => Ok(Action::Help),
        Some("-V" | "--version" | "version") => Ok(Action::Version),
        Some(other) => Err(format!(
            "unknown subcommand {other:?}: use `shell`, `attach`, `observe`, `names`, `verify` or `restore`"
        )),
        None => {
            Err("a subcommand is missing: use `shell`, `attach`, `observe`, `names`, `verify` or `restore`".to_owned())
        }
    }
}

/// Turns each `--option=value` into `--option value`.
pub(crate) fn split_options(args: impl Iterator<Item = String>) -> impl Iterator<Item = String> {
    args.flat_map(|arg| match arg.split_once('=') {
        Some((option, value)) if option.starts_with("--") => {
            vec![option.to_owned(), value.to_owned()]
        }
        _ => vec![arg],
    })
}

fn shell(mode: &str, args: impl Iterator<Item = String>) -> Result<Action, String> {
    let mut words = split_options(args);
    let mut parsed = Args { hidden: mode != "shell", ..Args::default() };
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match word.as_str() {
            "--name" => parsed.name = value()?,
            "--listen" => parsed.listen = Some(value()?),
            "--connect" => parsed.connect.push(peer(&value()?)),
            "--discover" => parsed.discover.push(value()?),
            "--cookie-file" => parsed.cookie_file = Some(value()?.into()),
            "--tables" => parsed.tables = Some(value()?),
            "--tables-file" => parsed.tables_file = Some(value()?.into()),
            "--eval" => parsed.eval = Some(value()?),
            "--observer" => parsed.observer = Some(value()?),
            "--hidden" => parsed.hidden = true,
            "--json" => parsed.json = true,
            "-h" | "--help" => return Ok(Action::ShellHelp),
            "-V" | "--version" => return Ok(Action::Version),
            node if mode == "attach" && !parsed.is_attached && !node.starts_with('-') => {
                parsed.connect.insert(0, peer(node));
                parsed.is_attached = true;
            }
            _ if word.starts_with('-') => return Err(format!("unknown option {word:?}")),
            _ => return Err(format!("unexpected argument {word:?}")),
        }
    }
    if mode == "attach" && !parsed.is_attached {
        return Err("`attach` needs a node, as in `starlings attach shop@h1=h1:4040`".to_owned());
    }
    if mode == "observe" && parsed.connect.is_empty() && parsed.discover.is_empty() {
        return Err(
            "`observe` needs --connect or --discover, as in --connect shop@h1=h1:4040".to_owned()
        );
    }
    if parsed.name.is_empty() && mode != "shell" {
        // Use a random suffix, since process ids repeat across containers.
        parsed.name = format!("{mode}-{:08x}@localhost", RandomState::new().hash_one(()) >> 32);
    }
    if parsed.name.is_empty() {
        return Err("`shell` needs --name, as in --name node1@localhost".to_owned());
    }
    if parsed.hidden && parsed.tables.is_some() {
        return Err("a hidden shell cannot share tables: remove --hidden or --tables".to_owned());
    }
    Ok(if mode == "observe" { Action::Observe(parsed) } else { Action::Shell(parsed) })
}

fn peer(text: &str) -> (String, Option<String>) {
    match text.split_once('=') {
        Some((node, address)) => (node.to_owned(), Some(address.to_owned())),
        None => (text.to_owned(), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Action, String> {
        parse(line.split_whitespace().map(OsString::from))
    }

    #[cfg(unix)]
    #[test]
    fn an_argument_that_is_not_utf8_is_refused() {
        let path = std::os::unix::ffi::OsStringExt::from_vec(vec![0xff]);
        assert!(parse(["verify".into(), path]).unwrap_err().contains("UTF-8"));
    }

    #[test]
    fn options_come_in_both_forms() {
        let line = "shell --name=a@h --connect b@h=1.2.3.4:5 --connect=c@h=:6 --json --connect d@h";
        let Ok(Action::Shell(args)) = parsed(line) else { panic!("not a shell") };
        assert_eq!((&*args.name, args.json), ("a@h", true));
        let connect = [
            ("b@h".to_owned(), Some("1.2.3.4:5".to_owned())),
            ("c@h".to_owned(), Some(":6".to_owned())),
            ("d@h".to_owned(), None),
        ];
        assert_eq!(args.connect, connect);
    }

    #[test]
    fn what_is_wrong_is_named() {
        assert!(parsed("shell --name a@h --loud").unwrap_err().contains("--loud"));
        assert!(parsed("shell --name").unwrap_err().contains("--name"));
        assert!(parsed("shell").unwrap_err().contains("--name"));
        assert!(parsed("sing").unwrap_err().contains("sing"));
        assert!(parsed("").is_err());
        assert!(parsed("verify").unwrap_err().contains("path"));
        assert!(parsed("verify b --name a@h").unwrap_err().contains("--name"));
        assert!(parsed("restore b --name=a@h").unwrap_err().contains("--tables-file"));
        assert!(parsed("verify a b").unwrap_err().contains("unexpected argument \"b\""));
        assert!(parsed("shell b").unwrap_err().contains("unexpected argument \"b\""));
        let no_file = parsed("restore b --name a@h --tables-file --json");
        assert_eq!(no_file.unwrap_err(), "--tables-file needs a value");
        assert_eq!(parsed("--help"), Ok(Action::Help));
        assert_eq!(parsed("shell --help"), Ok(Action::ShellHelp));
        assert_eq!(parsed("-V"), Ok(Action::Version));
    }
}
