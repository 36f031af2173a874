//! The command line.

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;

use starlings::tables::TablesConfig;

/// What `starlings --help` prints.
pub(crate) const HELP: &str = "\
Starlings: a node with a prompt.

usage: starlings shell --name NAME@HOST [options]
       starlings attach NODE[=ADDRESS] [options]
                                         a prompt whose commands are about a node that runs
       starlings observe --connect NODE[=ADDRESS] [options]
                                         shows a cluster in the browser
       starlings names [HOST[:PORT]]     lists the nodes of a machine

options:
  --name NAME@HOST          the name of the node; required for shell
  --listen HOST:PORT        where other nodes find it [127.0.0.1:0: any free port]
  --connect NODE[=ADDRESS]  connects to a node at the start, and stays connected if its
                            address is given, also if it starts later; may be repeated
  --discover URL            looks for other nodes, and connects with them; may be repeated:
                            hosts:ADDRESS,…  hosts:/FILE  dns:NAME:PORT  multicast:  machine:
                            [the variable STARLINGS_DISCOVER]
  --cookie-file FILE        the secret that the nodes of a cluster share
                            [the variable STARLINGS_COOKIE, else ~/.starlings.cookie,
                            which is made on first use]
  --tables NODE,NODE,NODE   the nodes that agree on tables, locks and strong names, the
                            same on all nodes [this node alone]
  --tables-file FILE        keeps the tables in this file [in memory]
  --observer HOST:PORT      serves the page, metrics and probes there; the token is random,
                            or STARLINGS_OBSERVER_TOKEN [for observe 127.0.0.1:9911]
  --hidden                  has groups, names and caches of its own alone
  --json                    no prompt: one JSON object a line for each command
  --eval 'COMMAND; …'       runs these commands first

  -h, --help                prints this
  -V, --version             prints the version

The commands of the shell: `starlings shell --help`, or `help` at its prompt.
RUST_LOG sets what is logged to standard error [error].
The status is 2 for wrong options, and 1 if the node does not start. With --eval and no
prompt, it is 1 too if a command fails.
";

/// What the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Help,
    /// As `Help`, with the commands of the shell.
    ShellHelp,
    Version,
    /// The nodes of a machine: see `starlings names`.
    Names(String),
    Shell(Args),
    /// A hidden node that only serves the page.
    Observe(Args),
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
    /// Whether the commands are about the first node of `connect`.
    pub(crate) is_attached: bool,
    pub(crate) hidden: bool,
    pub(crate) json: bool,
    pub(crate) eval: Option<String>,
}

impl Args {
    /// What the options say of tables, if anything.
    pub(crate) fn tables(&self) -> Option<TablesConfig> {
        let voters = self.tables.as_ref().map(|list| TablesConfig::voters(list.split(',')));
        let Some(file) = &self.tables_file else { return voters };
        Some(voters.unwrap_or_else(TablesConfig::alone).stored_in(file))
    }
}

/// Reads the command line, without the name of the program.
pub(crate) fn parse(args: impl IntoIterator<Item = String>) -> Result<Action, String> {
    let mut args = args.into_iter();
    match args.next().as_deref() {
        Some(mode @ ("shell" | "attach" | "observe")) => shell(mode, args),
        Some("names") => Ok(Action::Names(args.next().unwrap_or_else(|| "localhost".to_owned()))),
        Some("-h" | "--help" | "help") => Ok(Action::Help),
        Some("-V" | "--version" | "version") => Ok(Action::Version),
        Some(other) => {
            Err(format!("{other:?} is none of `shell`, `attach`, `observe` and `names`"))
        }
        None => Err("what to do is missing: `shell`".to_owned()),
    }
}

fn shell(mode: &str, args: impl Iterator<Item = String>) -> Result<Action, String> {
    let mut words = args.flat_map(|arg| match arg.split_once('=') {
        // `--option=value` is the same as `--option value`.
        Some((option, value)) if option.starts_with("--") => {
            vec![option.to_owned(), value.to_owned()]
        }
        _ => vec![arg],
    });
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
            _ => return Err(format!("{word:?} is not an option")),
        }
    }
    if mode == "attach" && !parsed.is_attached {
        return Err("the node is missing, as in `starlings attach shop@h1=h1:4040`".to_owned());
    }
    if mode == "observe" && parsed.connect.is_empty() && parsed.discover.is_empty() {
        return Err(
            "--connect or --discover is missing, as in --connect shop@h1=h1:4040".to_owned()
        );
    }
    if parsed.name.is_empty() && mode != "shell" {
        // Containers have the same process ids.
        parsed.name = format!("{mode}-{:08x}@localhost", RandomState::new().hash_one(()) >> 32);
    }
    if parsed.name.is_empty() {
        return Err("--name is missing, as in --name node1@localhost".to_owned());
    }
    if parsed.hidden && parsed.tables.is_some() {
        return Err("a hidden shell shares no tables: leave out --hidden or --tables".to_owned());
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
        parse(line.split_whitespace().map(ToOwned::to_owned))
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
        assert_eq!(parsed("--help"), Ok(Action::Help));
        assert_eq!(parsed("shell --help"), Ok(Action::ShellHelp));
        assert_eq!(parsed("-V"), Ok(Action::Version));
    }
}
