//! The subcommands and options of the program, with their help.
//!
//! Scripts rely on two rules: the last of a repeated option applies, and a value of a node's option may begin with `-`.

use clap::{Arg, ArgAction, ArgGroup, Command, ValueHint, value_parser};

use crate::commands::{attached, help_text};

const FOOTER: &str = "\
`starlings help SUBCOMMAND` lists the options of a subcommand.
RUST_LOG sets the level of the log on standard error [default: errors, and failures of --discover].
The exit status is 2 for invalid options, and 1 if the node does not start or if verify or restore fails.
It is also 1 if a command fails after `attach NODE`, or with --eval and no prompt.";

const ATTACH_EXAMPLES: &str = "\
Examples:
  starlings attach shop@h1
  starlings attach h1:4040 top
  starlings attach shop@h1=h1:4040 report actors sort mailbox limit 5 --json";

/// Returns the definition of the whole command line.
pub(super) fn program() -> Command {
    Command::new("starlings")
        .about("An interactive shell and tools for Starlings clusters")
        .after_help(FOOTER)
        .version(env!("CARGO_PKG_VERSION"))
        .propagate_version(true)
        .args_override_self(true)
        .arg_required_else_help(true)
        .subcommand_required(true)
        .subcommand_value_name("SUBCOMMAND")
        .subcommand_help_heading("Subcommands")
        // The built-in `help` refuses arguments that are not subcommands.
        .disable_help_subcommand(true)
        .subcommands([shell(), attach(), observe(), names(), verify(), restore(), completions()])
        .subcommand(Command::new("version").about("Print the version"))
        .subcommand(help())
}

fn shell() -> Command {
    Command::new("shell")
        .about("Start a node with a prompt")
        .args(node_options(&[]))
        .mut_arg("name", |name| name.required(true).help("The name of this node"))
        .after_help(format!("Commands:\n\n{}", help_text("").unwrap_or_default()))
}

fn attach() -> Command {
    let node = Arg::new("node")
        .value_name("NODE")
        .required(true)
        .help("The node, as NAME@HOST=ADDRESS or as its ADDRESS alone; NAME@HOST is enough on the same machine");
    let command = Arg::new("command")
        .value_name("COMMAND")
        .action(ArgAction::Append)
        .allow_negative_numbers(true)
        .help("Run this command and exit; put -- before it if one of its words begins with -");
    Command::new("attach")
        .about("Open a prompt on a running node, or run one command on it")
        .args([node, command])
        .args(node_options(&["hidden", "tables", "tables-file"]))
        .mut_arg("cookie-file", |file| {
            file.help("The file with the cluster's shared secret [default: the variable STARLINGS_COOKIE_FILE or STARLINGS_COOKIE, or else ~/.starlings.cookie]")
        })
        .after_help(format!("{ATTACH_EXAMPLES}\n\nCommands:\n\n{}", attached::built_in_help()))
}

fn observe() -> Command {
    let peers = ArgGroup::new("peers").args(["connect", "discover"]).required(true).multiple(true);
    Command::new("observe")
        .about("Serve a web page that shows a cluster")
        .args(node_options(&["hidden", "tables", "tables-file", "json", "eval"]))
        .mut_arg("observer", |address| {
            address.help("Where to serve the page; the token is STARLINGS_OBSERVER_TOKEN or random [default: 127.0.0.1:9911]")
        })
        .group(peers)
}

fn names() -> Command {
    let host = Arg::new("host")
        .value_name("HOST[:PORT]")
        .value_hint(ValueHint::Hostname)
        .default_value("localhost")
        .help("The machine, and the port of its port mapper");
    Command::new("names").about("List the nodes on a machine").arg(host)
}

fn verify() -> Command {
    Command::new("verify").about("Check a backup of tables").args([backup(), json()])
}

fn restore() -> Command {
    Command::new("restore").about("Create a node's tables file from a backup").args([
        backup(),
        option("name", "NAME@HOST", "The node that will use the tables file").required(true),
        file("tables-file", "The tables file to create").required(true),
        tables(),
        flag("other-cluster", "Accept a backup of a cluster with other voters"),
        json(),
    ])
}

fn completions() -> Command {
    let shell = Arg::new("shell")
        .value_name("SHELL")
        .required(true)
        .value_parser(value_parser!(clap_complete::Shell))
        .help("The shell that will load the script");
    Command::new("completions")
        .alias("completion")
        .about("Print a script that completes subcommands and options in your shell")
        .arg(shell)
        .after_help("Example:\n  source <(starlings completions bash)")
}

fn help() -> Command {
    let about = Arg::new("subcommand").value_name("SUBCOMMAND").allow_hyphen_values(true);
    Command::new("help").about("Print this help, or that of a subcommand").arg(about)
}

/// The options of a subcommand that starts a node, without those that it has no use for.
fn node_options(unused: &[&str]) -> impl Iterator<Item = Arg> {
    let with_values = [
        option("name", "NAME@HOST", "The name of this program's own node [default: random]"),
        option("listen", "HOST:PORT", "The address to listen on [default: 127.0.0.1:0, any free port]"),
        option("connect", "NODE", "Connect to NAME@HOST, NAME@HOST=ADDRESS or ADDRESS; with an address, keep retrying and reconnecting; can be repeated")
            .action(ArgAction::Append),
        option("discover", "URL", "Find other nodes and connect to them: hosts:ADDRESS,… hosts:FILE dns:NAME:PORT multicast: machine:; can be repeated [default: the variable STARLINGS_DISCOVER]")
            .action(ArgAction::Append),
        file("cookie-file", "The file with the cluster's shared secret [default: the variable STARLINGS_COOKIE_FILE or STARLINGS_COOKIE, or else ~/.starlings.cookie, which is created on first use]"),
        file("tls-cert-file", "The certificate for a cluster with TLS, such as that of a node [default: the variable STARLINGS_TLS_CERT_FILE]"),
        file("tls-key-file", "The certificate's private key [default: the variable STARLINGS_TLS_KEY_FILE]"),
        file("tls-ca-file", "The trusted certificate authorities [default: the variable STARLINGS_TLS_CA_FILE]"),
        tables(),
        file("tables-file", "Store the tables in this file [default: in memory]"),
        option("observer", "HOST:PORT", "Serve the web page, metrics and health probes; the token is STARLINGS_OBSERVER_TOKEN or random"),
        option("eval", "COMMANDS", "Run these commands, separated by semicolons, before those on standard input"),
    ];
    let flags = [flag("hidden", "Connect without sharing groups, names or caches"), json()];
    let all = with_values.into_iter().map(|option| option.allow_hyphen_values(true)).chain(flags);
    all.filter(|option| !unused.contains(&option.get_id().as_str()))
}

fn tables() -> Arg {
    option("tables", "NODE,…", "The voters for tables, locks and strong names; must be the same on all nodes [default: this node alone]")
        .action(ArgAction::Append)
}

fn json() -> Arg {
    flag("json", "Print each result or error as one line of JSON on standard output")
}

fn backup() -> Arg {
    let backup = Arg::new("backup").value_name("BACKUP").required(true).help("The backup file");
    backup.value_parser(value_parser!(std::ffi::OsString)).value_hint(ValueHint::FilePath)
}

fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).value_hint(ValueHint::Other).help(help)
}

/// An option whose value is a path, which need not be UTF-8.
fn file(name: &'static str, help: &'static str) -> Arg {
    let file = option(name, "FILE", help).value_hint(ValueHint::FilePath);
    file.value_parser(value_parser!(std::ffi::OsString))
}

fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}
