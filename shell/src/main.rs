//! `starlings shell`: a node with a prompt, for people, and for scripts and tests through a pipe.
//!
//! ```text
//! args, access ──▶ main ──▶ node
//! input ──line──▶ session ──▶ commands (one table) ──▶ the library
//!                    │                                    │ events
//!                 output ◀──answer──            relay ◀───┘ the shell's own actor
//! ```
//!
//! `--help` and `help` describe the options and commands. Scripts can also rely on these rules:
//!
//! - Each argument after `attach NODE` is one word of a command. A single argument is a whole line, and may hold several
//!   commands. Standard input is not read then.
//! - `--eval` continues after a failure, and then reads standard input, unless it ends with `quit`. Piped commands affect
//!   the exit status only if `--eval` is given, even as `--eval ''`. A signal that interrupts a command is a failure, while
//!   a failed `--connect`, a result of `null` and a reply of `Err` are not.
//! - Results go to standard output. Errors and the greeting go to standard error, except that `starlings shell` without
//!   `--eval` prints its greeting to standard output, for its address. With `--json`, each is a line on standard output.
//! - A pid must have been printed by the same shell, so a one-shot command needs `'info PID; kill PID'`. The node logs each
//!   `kill`, `exit`, `stop`, `evacuate` and `resume` with the shell's name.
//! - `exit PID Normal` returns `true` even if it has no effect, and says so on standard error, or as the `note` of its JSON.
//! - Built-in commands take precedence over a program's own, except for `init`, `placed`, `backup`, `evacuate`, `resume`,
//!   and those on residents, jobs and queues. A program's command has 30 s unless `timeout MS` precedes it, and keeps running afterwards.
//! - `tree` shows at most 100,000 actors, and counts the rest as `omitted`. `placed` lists nodes that gave no report within
//!   3 s as `not_asked`, and its `evening` is the state of rebalancing.
//! - Without `--tables`, table commands fail with `NotShared` unless there is a `--tables-file`, and even then if a
//!   connected node has replicated tables or does not answer. With `--tables`, the shell votes if the list names it.
//! - `verify` and `restore` start no node, and need a regular file. They and `backup` remove their temporary file on
//!   SIGTERM or Ctrl-C.
//!
//! The file of `--cookie-file` must be on a read-only mount or inaccessible to other users, and `attach` never creates one.
//! To attach by name alone, `--name` must have the same host as that node. With an address, `attach` ignores
//! `STARLINGS_DISCOVER`. `--discover` needs the feature `dns` for SRV records, and `kubernetes` for that strategy.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod access;
mod args;
mod backups;
mod commands;
mod completion;
mod cookie;
mod events;
mod failure;
mod input;
mod output;
mod peers;
mod pids;
mod relay;
mod session;
mod signals;
mod types;
mod words;

use std::error::Error;
use std::future::pending;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::process::ExitCode;

use starlings::discovery::{Hosts, NAMES_PORT, names_at};
use starlings::inspection::Escaped;
use starlings::{Node, NodeId};
use starlings_observer::Observer;
use tracing_subscriber::EnvFilter;

use args::{Action, Args};
use commands::nodes::Whoami;
use completion::Cluster;
use failure::Failure;
use input::Input;
use output::{Output, print, print_aside, print_error};
use peers::Peer;
use session::Session;
use signals::{Interrupt, Terminate};

/// The default address to listen on: this machine only, at any free port.
const LISTEN: &str = "127.0.0.1:0";

/// Where `starlings observe` serves the page by default.
const OBSERVER: &str = "127.0.0.1:9911";

/// What is logged without `RUST_LOG`. A node whose discovery fails would otherwise stay alone without a word.
const LOG_FILTER: &str = "error,starlings_discovery::finder=warn";

fn main() -> ExitCode {
    let printed = match args::parse(std::env::args_os().skip(1)) {
        Ok(Action::Shell(args)) => return on_runtime(run(args)),
        Ok(Action::Observe(args)) => return on_runtime(observe(args)),
        Ok(Action::Backup(args)) => return on_runtime(backups::run(args)),
        Ok(Action::Names(host)) => return names(&host),
        Ok(Action::Print(text)) => print(&text),
        Err(error) => {
            for line in error.to_string().lines() {
                print_aside(&format!("{}\n", Escaped(line)));
            }
            return ExitCode::from(2);
        }
    };
    printed.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn on_runtime(main: impl Future<Output = Result<ExitCode, Box<dyn Error>>>) -> ExitCode {
    let chosen = std::env::var("RUST_LOG").ok().filter(|text| !text.trim().is_empty());
    let filter = chosen.and_then(|text| EnvFilter::try_new(text).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new(LOG_FILTER));
    let mut log = tracing_subscriber::fmt().with_env_filter(filter);
    if !std::io::stderr().is_terminal() {
        log = log.with_ansi(false);
    }
    // A failed write would be reported by `eprintln!`, which panics in the actor that logged.
    log.with_writer(std::io::stderr).log_internal_errors(false).init();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            print_error(error);
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(main);
    // An actor that blocks its thread must not keep the program from exiting.
    runtime.shutdown_background();
    match result {
        Ok(status) => status,
        Err(error) => {
            print_error(error);
            ExitCode::FAILURE
        }
    }
}

/// Prints the nodes of a machine.
fn names(host: &str) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let place = if host.parse::<SocketAddr>().is_ok() || host.matches(':').count() == 1 {
        host.to_owned()
    } else {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.contains(':') {
            format!("[{host}]:{NAMES_PORT}")
        } else {
            format!("{host}:{NAMES_PORT}")
        }
    };
    let found = runtime.and_then(|runtime| runtime.block_on(names_at(&place)));
    match found {
        Ok(found) => {
            let lines = found
                .iter()
                .map(|named| format!("{} {}\n", Escaped(&named.node), Escaped(&named.address)));
            print(&lines.collect::<String>()).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
        }
        Err(error) => {
            print_error(format_args!(
                "cannot reach a port mapper at {place}; is a node running there? ({error})"
            ));
            ExitCode::FAILURE
        }
    }
}

/// Serves the dashboard until a signal arrives.
async fn observe(args: Args) -> Result<ExitCode, Box<dyn Error>> {
    let mut terminate = signals::terminate()?;
    let mut interrupt = signals::interrupt()?;
    let node = start(&args).await?;
    let observing =
        Observer::new(args.observer.as_deref().unwrap_or(OBSERVER)).outside().start(&node).await?;
    print(&format!("{}\n", observing.url()))?;
    let serving = async {
        connect(&node, &args).await?;
        pending::<Result<(), Box<dyn Error>>>().await
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        served = serving => served?,
    }
    node.shutdown().await;
    Ok(ExitCode::SUCCESS)
}

/// Connects to the nodes on the command line. A failure is reported, but does not stop the program.
async fn connect(node: &Node, args: &Args) -> Result<(), Box<dyn Error>> {
    for peer in &args.connect {
        if let Peer::Named { node, .. } = peer {
            node.parse::<NodeId>()?;
        }
        if let Err(Failure { message, .. }) = peer.connect_and_keep(node).await {
            let goes_on = if peer.address().is_some() { "; the shell keeps trying" } else { "" };
            print_error(format_args!("{message}{goes_on}"));
        }
    }
    Ok(())
}

async fn run(args: Args) -> Result<ExitCode, Box<dyn Error>> {
    let node = start(&args).await?;
    let mut session = Session::start(node.clone(), args.hidden).await?;
    session.tables.is_configured = args.tables.config().is_some();
    session.tables.has_voters = args.tables.voters().is_some();
    if let Some(there) = &args.attach {
        session.attached_to = Some(there.connect(&node).await.map_err(|it| it.message)?);
    }
    if let Some(address) = &args.observer {
        let observer = Observer::new(address);
        let observer = if args.hidden { observer.outside() } else { observer };
        print_error(format_args!("the observer is at {}", observer.start(&node).await?.url()));
    }
    let input = if args.is_one_shot {
        Input::empty()
    } else {
        Input::start(!args.json, Cluster::new(node.clone(), session.attached_to.clone()))
    };
    // On a terminal, catch SIGHUP: closing the terminal then ends the input, and the node shuts down gracefully instead
    // of appearing to crash. Without a terminal, as under `nohup`, the signal is left alone.
    #[cfg(unix)]
    if input.is_terminal() {
        signals::ignore_hangup()?;
    }

    let output = Output { json: args.json };
    let hint =
        if input.is_terminal() { "Type help for the commands, Ctrl-D to leave.\n" } else { "" };
    if !args.is_one_shot {
        // A script that starts a plain node learns the node's port from the greeting.
        let is_result = args.attach.is_none() && args.script.is_none();
        output.greet(&Whoami::of(&node), hint, is_result)?;
    }
    connect(&node, &args).await?;
    let terminate = signals::terminate()?;
    let interrupt = signals::interrupt()?;
    let mut shell = Shell { session, input, output, n: 0, succeeded: 0, terminate, interrupt };
    // An error means that nobody reads the output. The node must still shut down gracefully.
    let eval = args.script.as_deref();
    let continues =
        matches!(shell.eval(eval.unwrap_or_default()).await, Ok(ControlFlow::Continue(())));
    if continues {
        let _ = shell.serve().await;
    }
    // Only a script without a prompt affects the exit status. A user at the prompt, or a program on the pipes, has seen
    // each answer.
    let is_script = eval.is_some() && !(continues && shell.input.is_terminal());
    let has_failed = is_script && shell.succeeded < shell.n;
    // Dropped first, so that the terminal is restored before the node shuts down.
    drop(shell);
    node.shutdown().await;
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn start(args: &Args) -> Result<Node, Box<dyn Error>> {
    let mut builder = access::builder(args)?.listen(args.listen.as_deref().unwrap_or(LISTEN));
    if args.hidden {
        builder = builder.hidden();
    }
    args.tables.warning().into_iter().for_each(print_error);
    if let Some(tables) = args.tables.config() {
        builder = builder.tables(tables);
    }

    for url in &args.discover {
        builder = builder.discover(url);
    }
    if args.attach.as_ref().and_then(Peer::address).is_some() {
        // The variable may be a service's, with a strategy that this build lacks. Any strategy keeps the node from reading it.
        builder = builder.discover_by(Hosts::list(""));
    } else if args.discover.is_empty() {
        // A peer without a name adds a strategy, which would keep the node from reading the variable itself.
        let urls = std::env::var("STARLINGS_DISCOVER").unwrap_or_default();
        for url in starlings::internal::shell::split_urls(&urls) {
            builder = builder.discover(url);
        }
    }
    for peer in args.attach.iter().chain(&args.connect) {
        builder = peer.keep_connected(builder);
    }

    // An operator needs the prompt most when a peer does not answer.
    let node = types::add_to(builder).starting().start().await?;
    node.begin_serving();
    Ok(node)
}

/// Reads lines, runs the commands in them, and prints the answers.
#[derive(Debug)]
struct Shell {
    session: Session,
    input: Input,
    output: Output,
    /// The number of commands so far.
    n: u64,
    /// How many of them succeeded and had their answer printed.
    succeeded: u64,
    terminate: Terminate,
    interrupt: Interrupt,
}

impl Shell {
    /// Runs the commands from the command line. Returns `Break` if the shell should exit.
    async fn eval(&mut self, script: &[String]) -> std::io::Result<ControlFlow<()>> {
        for command in script {
            if self.command(command.as_bytes()).await?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn serve(&mut self) -> std::io::Result<()> {
        loop {
            let place =
                self.session.attached_to.as_ref().unwrap_or_else(|| self.session.node.name());
            let prompt = format!("{}({})> ", place, self.n + 1);
            let interrupted = interrupted(&mut self.interrupt, !self.input.is_terminal());
            let line = tokio::select! {
                biased;
                _ = self.terminate.recv() => None,
                () = interrupted => None,
                line = self.input.next(&prompt) => line,
            };
            let Some(line) = line else {
                return Ok(());
            };
            if self.command(&line).await?.is_break() {
                return Ok(());
            }
        }
    }

    /// Runs one line and prints its answer. Returns `Break` if the shell should exit. Empty lines and comments have no
    /// answer.
    async fn command(&mut self, line: &[u8]) -> std::io::Result<ControlFlow<()>> {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            return Ok(ControlFlow::Continue(()));
        }
        self.n += 1;
        let running = async {
            match std::str::from_utf8(line) {
                Ok(line) => self.session.run(line).await,
                Err(_) => Err(Failure::bad_command("the line is not UTF-8")),
            }
        };
        let is_terminal = self.input.is_terminal();
        let outcome = tokio::select! {
            biased;
            _ = self.terminate.recv() => return Ok(ControlFlow::Break(())),
            () = interrupted(&mut self.interrupt, true) => {
                if !is_terminal {
                    return Ok(ControlFlow::Break(()));
                }
                Err(Failure::interrupted())
            }
            outcome = running => outcome,
        };
        let note = std::str::from_utf8(line).ok().and_then(|line| self.session.note(line));
        self.output.answer(self.n, &outcome, note, self.session.remark.take().as_deref())?;
        self.succeeded += u64::from(outcome.is_ok());
        Ok(if self.session.quits { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }
}

/// Waits for Ctrl-C if `is_enabled`, and otherwise never completes. At a prompt, the line editor handles Ctrl-C.
async fn interrupted(interrupt: &mut Interrupt, is_enabled: bool) {
    if is_enabled {
        interrupt.recv().await;
    } else {
        pending::<()>().await;
    }
}
