//! Plays recorded messages of earlier builds back to a node of this build.
//!
//! Never change the files in `transcripts/`: deployed nodes send these messages. `docs/contributing/testing.md` explains
//! how to add one.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_replication::internal::proto::batch;
use starlings_replication::{Services, ask};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::builder::NodeForBuilder;

mod player;
mod recorder;

use player::{DIRECTORY, GROUPS, NAMES, Player};

/// The group in which both the recorded node and the current node have members.
const WORKERS: &str = "workers";

/// A group member that records the broadcasts it receives.
#[derive(Default)]
struct Worker(Vec<u32>);

#[actor(name = "builds.worker")]
impl Worker {
    fn init() -> Self {
        Self::default()
    }

    #[cast]
    fn work(&mut self, number: u32) {
        self.0.push(number);
    }

    #[call]
    fn done(&self) -> Vec<u32> {
        self.0.clone()
    }
}

/// A node at `memory:NAME`.
async fn start(network: &MemoryNetwork, name: &str) -> Node {
    let builder = Node::builder(&format!("{name}@localhost")).cookie("builds");
    let builder = builder.pipe(network.pipe(name)).listen(format!("memory:{name}"));
    builder.start().await.unwrap()
}

/// One line for each name that a node knows, and for each member of a group that is not on the node `without`.
fn view(node: &Node, without: &Node) -> BTreeSet<String> {
    let (groups, names) = (node.groups(), node.names());
    let mut lines = BTreeSet::new();
    for group in groups.list() {
        let members = groups.snapshot(&group);
        for (pid, data) in members.with_metadata().filter(|(pid, _)| pid.node() != without.name()) {
            lines.insert(format!("{pid:?} in {group} {:?}", data.as_bytes()));
        }
    }
    for (name, owner) in names.list() {
        // The name may have been unregistered since it was listed.
        let Some(data) = names.metadata(&name) else { continue };
        lines.insert(format!("{owner:?} is {name} {:?}", data.as_bytes()));
    }
    lines
}

/// The methods that a greeting lists.
fn methods(greeting: &[u8]) -> Vec<[u8; 8]> {
    // The checks that follow the keys are not needed.
    postcard::take_from_bytes::<(Vec<String>, Vec<[u8; 8]>)>(greeting).unwrap().0.1
}

/// The messages that a node of an earlier build sent.
#[derive(Debug, Default)]
struct Recording {
    /// The recorded node.
    instance: Option<NodeInstance>,
    /// Its greeting. Only the list of server methods matters.
    greeting: Bytes,
    /// The messages, each with the name of its service.
    said: Vec<(String, Bytes)>,
    /// A request about a name, and the recorded node's reply to the same request.
    question: Bytes,
    answer: Bytes,
    /// The recorded node's names and group members at the end.
    view: BTreeSet<String>,
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/builds/transcripts")
}

impl Recording {
    fn parse(text: &str) -> Self {
        let mut recording = Self::default();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (kind, rest) = line.split_once(' ').unwrap();
            match kind {
                "node" => {
                    let home: AnyPid = rest.parse().unwrap();
                    recording.instance = Some(home.instance().clone());
                }
                "greets" => recording.greeting = bytes(rest),
                "says" => {
                    let (service, hex) = rest.split_once(' ').unwrap();
                    recording.said.push((service.to_owned(), bytes(hex)));
                }
                "asks" => recording.question = bytes(rest),
                "answers" => recording.answer = bytes(rest),
                "knows" => drop(recording.view.insert(rest.to_owned())),
                _ => panic!("{line}"),
            }
        }
        recording
    }

    /// The message numbers of one service that the recorded node knows.
    fn numbers(&self, service: &str) -> BTreeSet<u32> {
        let said = self.said.iter().filter(|(of, _)| of == service);
        said.flat_map(|(_, bytes)| numbers(bytes, false)).collect()
    }
}

/// The message numbers in a batch, optionally only those of required messages.
fn numbers(bytes: &[u8], only_required: bool) -> Vec<u32> {
    let messages = batch::read(bytes).unwrap().into_iter();
    messages.filter(|it| it.is_required || !only_required).map(|it| it.number).collect()
}

fn bytes(hex: &str) -> Bytes {
    let digits = (0..hex.len()).step_by(2).map(|at| hex.get(at..at + 2).unwrap());
    digits.map(|two| u8::from_str_radix(two, 16).unwrap()).collect()
}

/// Goal: the services understand the messages of each build that is recorded.
// promise: node.builds
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_nodes_of_earlier_builds_are_understood_and_answered() {
    let mut count = 0;
    for entry in fs::read_dir(folder()).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        plays(&Recording::parse(&text)).await;
        count += 1;
    }
    assert!(count > 0, "nothing is recorded");
}

async fn plays(recording: &Recording) {
    let network = MemoryNetwork::default();
    let (today, third) = (start(&network, "today").await, start(&network, "third").await);
    let worker = today.spawn::<Worker>(()).group(WORKERS).await.unwrap();
    let player = Player::start(&network, recording.instance.clone().unwrap()).await;
    let known = methods(&player.node.ingress().greeting());
    let greeted = methods(&recording.greeting);
    assert!(
        greeted.iter().all(|method| known.contains(method)),
        "a server lacks a method of the recorded build"
    );
    player.connect(&today).await;
    for (_, bytes) in recording.said.iter().filter(|(service, _)| service == DIRECTORY) {
        player.says(&today, DIRECTORY, bytes);
    }
    player.is_known_to(&today).await;
    for (service, bytes) in recording.said.iter().filter(|(service, _)| service != DIRECTORY) {
        player.says(&today, service, bytes);
    }
    let came = until(DEADLINE, async || view(&today, &today) == recording.view).await;
    assert!(came.is_ok(), "{:#?} is not {:#?}", view(&today, &today), recording.view);
    until(DEADLINE, async || worker.done().await == Ok(vec![7])).await.unwrap();
    // The current node learns of the third node from the recording.
    until(DEADLINE, async || today.nodes().contains(third.name())).await.unwrap();

    // The recorded request asks to unregister this name.
    today.names().claim(recorder::ASKED, &worker).without_waiting().unwrap();
    let question = recording.question.clone();
    let answer = ask(&player.node, today.name(), NAMES, question).await.unwrap();
    assert_eq!(batch::read(&answer), batch::read(&recording.answer));
    assert_eq!(today.names().whereis(recorder::ASKED), None);
    player.answers(&recording.answer);
    assert_eq!(today.names().unregister(recorder::OWNED).await, Ok(()));

    for (service, bytes) in player.heard() {
        let known = recording.numbers(&service);
        let is_known = |number: &u32| known.contains(number);
        assert!(numbers(&bytes, true).iter().all(is_known), "{service} does not know {bytes:?}");
    }
    let shares = |service| Services::of(&today).nodes_of(service);
    assert!(!shares(GROUPS).is_empty() && !shares(NAMES).is_empty());
    player.stop().await;
    third.shutdown().await;
    today.shutdown().await;
}
