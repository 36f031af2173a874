//! Runs the steps of the first tutorial, types the dialogues of its page, and expects the replies that the page shows.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use starlings::until;
use starlings_fixtures::free_address;

use crate::DEADLINE;

const PAGE: &str = include_str!("../../../../docs/first-cluster.md");

/// The commands that have a different effect when they are repeated.
const TYPED_ONCE: [&str; 2] = ["buy", "hire"];

/// The reader's three terminals. Their port mapper is their own, so they find no node of another test.
struct Cluster {
    step: u32,
    port_mapper: SocketAddr,
    terminals: BTreeMap<&'static str, Terminal>,
}

/// A running node. Dropping it kills the process.
struct Terminal {
    process: Child,
    lines: mpsc::Receiver<String>,
}

impl Cluster {
    /// Starts the program of a step three times, and waits until all nodes are connected.
    async fn start(step: u32) -> Self {
        let mut cluster = Self { step, port_mapper: free_address(), terminals: BTreeMap::new() };
        for name in ["a", "b", "c"] {
            cluster.start_node(name);
        }

        for terminal in cluster.terminals.values() {
            let has_two_peers = async || terminal.ask("nodes").matches('@').count() == 2;
            until(DEADLINE, has_two_peers).await.unwrap();
        }
        cluster
    }

    fn start_node(&mut self, name: &'static str) {
        let mut command = program(self.step);
        command.arg(format!("{name}@localhost"));
        command.env("STARLINGS_NAMES", self.port_mapper.to_string());

        let terminal = Terminal::open(command);
        assert_eq!(terminal.read_line(), format!("{name}@localhost is ready"));
        self.terminals.insert(name, terminal);
    }

    fn kill_node(&mut self, name: &str) {
        drop(self.terminals.remove(name).unwrap());
    }

    /// Types a dialogue, in which lines such as `a> nodes` alternate with their replies.
    ///
    /// A test types faster than changes spread, so it repeats a command until the reply is right, where that is harmless.
    async fn follow(&self, dialogue: &str) {
        let mut lines = dialogue.lines();
        while let Some(line) = lines.next() {
            let (name, command) = line.split_once("> ").unwrap();
            let expected = lines.next().unwrap();
            let terminal = &self.terminals[name];

            if TYPED_ONCE.iter().any(|word| command.starts_with(word)) {
                assert_eq!(terminal.ask(command), expected, "{line}");
            } else if until(DEADLINE, async || terminal.ask(command) == expected).await.is_err() {
                panic!("{line}: expected {expected:?}, got {:?}", terminal.ask(command));
            }
        }
    }
}

impl Terminal {
    fn open(mut command: Command) -> Self {
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());

        // A pipe cannot be read with a deadline, but a channel can.
        let (sender, lines) = mpsc::sync_channel(1);
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { process, lines }
    }

    fn ask(&self, command: &str) -> String {
        writeln!(self.process.stdin.as_ref().unwrap(), "{command}").unwrap();
        self.read_line()
    }

    fn read_line(&self) -> String {
        self.lines.recv_timeout(DEADLINE).unwrap()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn program(step: u32) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_first_cluster"));
    command.env("STEP", format!("step{step}"));
    command
}

/// Returns a step's code blocks of one language. The page must have as many as the caller takes.
fn blocks<const COUNT: usize>(step: u32, language: &str) -> [&'static str; COUNT] {
    let heading = format!("{step}. ");
    let section = PAGE.split("\n## ").find(|section| section.starts_with(&heading)).unwrap();
    let all = section.split("```").skip(1).step_by(2);
    let found: Vec<&str> = all.filter_map(|block| block.strip_prefix(language)).collect();
    <[&str; COUNT]>::try_from(found).unwrap().map(str::trim)
}

fn prints_what_the_page_shows(step: u32) {
    let [expected] = blocks(step, "text");
    let output = program(step).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8(output.stdout).unwrap().trim(), expected);
}

async fn answers_as_the_page_shows(step: u32) -> Cluster {
    let [dialogue] = blocks(step, "console");
    let cluster = Cluster::start(step).await;
    cluster.follow(dialogue).await;
    cluster
}

#[test]
fn the_stock_refuses_to_sell_more_than_it_has() {
    prints_what_the_page_shows(1);
}

#[test]
fn the_stock_starts_afresh_after_a_crash() {
    prints_what_the_page_shows(2);
}

#[tokio::test]
async fn a_sample_is_spawned_on_another_node() {
    answers_as_the_page_shows(3).await;
}

#[tokio::test]
async fn all_nodes_sell_from_one_stock() {
    answers_as_the_page_shows(4).await;
}

#[tokio::test]
async fn the_packers_are_spread_over_the_nodes() {
    answers_as_the_page_shows(5).await;
}

#[tokio::test]
async fn the_stock_the_packers_and_the_price_outlast_a_killed_node() {
    let mut cluster = answers_as_the_page_shows(6).await;
    let [before_the_kill, after_the_kill, after_the_return] = blocks(7, "console");

    cluster.follow(before_the_kill).await;
    cluster.kill_node("a");
    cluster.follow(after_the_kill).await;
    cluster.start_node("a");
    cluster.follow(after_the_return).await;
}
