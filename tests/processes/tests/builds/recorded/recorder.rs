//! Records the messages that a node of this build sends.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use starlings::names::Metadata;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_registry::Key;
use starlings_registry::internal::keyed::names::Fact;
use starlings_registry::internal::keyed::{FactKey, groups, names};
use starlings_replication::ask;
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_replication::internal::proto::directory::Directory;
use starlings_replication::internal::proto::feed::CHANGES;
use starlings_replication::internal::proto::reading::Reading;
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{Incarnation, NodeInstance};

use super::player::{DIRECTORY, GROUPS, MESH, NAMES, Player, SERVICES};
use super::{DEADLINE, WORKERS, Worker, WorkerMessage, folder, start, view};

/// A name that the recorded node owns at the end.
pub(super) const OWNED: &str = "boss";

/// A name that the recorded node first asks another node to unregister, and is then asked to unregister itself.
pub(super) const ASKED: &str = "theirs";

/// A name that is claimed by two other nodes, which are not connected to each other.
const CONTESTED: &str = "deputy";

/// The group and the name that are registered last, to mark the end of the recording.
const LAST: &str = "last";

/// Returns the messages that a state machine sends to a new or an existing peer.
fn said<M: Machine>(machine: &mut M, to: &Node, is_new: bool) -> Vec<Bytes> {
    let (home, mut outbox) = (home_of(to), Vec::new());
    if is_new {
        machine.handle(Duration::ZERO, Input::Up { home, version: 1 }, &mut outbox);
    }
    machine.handle(Duration::ZERO, Input::Elapsed, &mut outbox);
    let bytes = |output| if let Output::Send { bytes, .. } = output { Some(bytes) } else { None };
    outbox.into_iter().filter_map(bytes).collect()
}

fn home_of(node: &Node) -> AnyPid {
    AnyPid::unbound(node.instance().clone(), 0)
}

/// Returns all facts that the player has received.
fn told<V: DeserializeOwned>(player: &Player, service: &str) -> Vec<(FactKey, Option<V>)> {
    let (mut reading, mut facts) = (Reading::default(), Vec::new());
    for (_, bytes) in player.heard().iter().filter(|(of, _)| of == service) {
        let messages = batch::read(bytes).unwrap();
        for message in messages.iter().filter(|message| message.number == CHANGES) {
            facts.extend(reading.take(Duration::ZERO, message).unwrap().items);
        }
    }
    facts
}

/// Whether the player has received the ages of claims, the claims that other nodes see, and news of a third node.
fn is_complete(player: &Player) -> bool {
    let facts = told::<Fact>(player, NAMES);
    let has = |is_it: fn(&Fact) -> bool| facts.iter().filter_map(|(_, it)| it.as_ref()).any(is_it);
    let knows_more = player.heard().iter().filter(|(service, _)| service == MESH).count() > 1;
    has(|fact| matches!(fact, Fact::Marks(_)))
        && has(|fact| matches!(fact, Fact::Seen(_)))
        && knows_more
}

/// Whether the player has received the last change.
fn is_settled(player: &Player) -> bool {
    let of_groups = told::<Metadata>(player, GROUPS).iter().any(|((_, group), _)| *group == LAST);
    of_groups && told::<Fact>(player, NAMES).iter().any(|((_, name), _)| *name == LAST)
}

/// Goal: later builds can be tested against the messages of this build.
/// Method: with `STARLINGS_RECORD=COMMIT`, a node with all kinds of group members and names connects to a player, which
/// records everything that it receives. The playback test then reads the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn this_build_is_recorded_if_that_is_asked_for() {
    let Ok(commit) = std::env::var("STARLINGS_RECORD") else { return };
    let network = MemoryNetwork::default();
    let (writer, third) = (start(&network, "writer").await, start(&network, "third").await);
    third.connect(writer.name(), writer.address().as_deref()).await.unwrap();
    let instance =
        NodeInstance { node: "player@localhost".parse().unwrap(), incarnation: Incarnation(1) };
    let player = Player::start(&network, instance).await;
    player.connect(&writer).await;

    let (me, key, none) = (home_of(&player.node), |name| Key::new(name).unwrap(), Metadata::EMPTY);
    let mut directory = Directory::new(me.clone());
    SERVICES.iter().for_each(|name| directory.open(name, 1, &mut Vec::new()).unwrap());
    let says = |service, batches: Vec<Bytes>| {
        batches.iter().for_each(|batch| player.says(&writer, service, batch));
    };
    says(DIRECTORY, said(&mut directory, &writer, true));
    player.is_known_to(&writer).await;
    let mut groups = groups::State::new(me.clone());
    groups.join(key(WORKERS), &me.sibling(6), none.clone(), &mut Vec::new()).unwrap();
    says(GROUPS, said(&mut groups, &writer, true));
    let (mut names, now) = (names::State::new(me.clone()), Duration::ZERO);
    for name in [ASKED, CONTESTED] {
        names.register(now, key(name), &me.sibling(5), none.clone(), &mut Vec::new()).unwrap();
    }
    third
        .names()
        .claim(CONTESTED, &third.spawn::<Worker>(()).await.unwrap())
        .without_waiting()
        .unwrap();
    says(NAMES, said(&mut names, &writer, true));
    // The player announces no address of its own, so the writer tells it about the other nodes.
    says(MESH, vec![Batch::of(1, Need::Required, &(None::<String>, false))]);

    let workers = [writer.spawn::<Worker>(()).await.unwrap(), writer.spawn(()).await.unwrap()];
    let data = Metadata::new(b"data").unwrap();
    for worker in &workers {
        writer.groups().join_with(WORKERS, worker, data.clone()).unwrap();
        writer.groups().join("others", worker).unwrap();
    }
    writer.names().claim(OWNED, &workers[0]).metadata(data).notify().await.unwrap();
    writer.names().claim("other", &workers[0]).without_waiting().unwrap();
    until(DEADLINE, async || is_complete(&player)).await.unwrap();
    writer.groups().leave(WORKERS, &workers[1]).unwrap();
    writer.names().re_register(OWNED, &workers[1]).unwrap();
    writer.names().unregister("other").await.unwrap();
    let cast = WorkerMessage::Work { number: 7 };
    until(DEADLINE, async || writer.groups().snapshot(WORKERS).nodes().count() == 2).await.unwrap();
    assert_eq!(writer.groups().cast_all::<Worker>(WORKERS, &cast), Ok(2));

    // The player does not understand the request, so the name stays until the player unregisters it.
    assert!(writer.names().unregister(ASKED).await.is_err());
    let question = player.asked().unwrap();
    names.unregister(now, &key(ASKED), &mut Vec::new()).unwrap();
    says(NAMES, said(&mut names, &writer, false));
    until(DEADLINE, async || writer.names().whereis(ASKED).is_none()).await.unwrap();
    writer.names().claim(ASKED, &workers[0]).without_waiting().unwrap();
    let answer = ask(&player.node, writer.name(), NAMES, question.clone()).await.unwrap();

    writer.groups().join(LAST, &workers[0]).unwrap();
    writer.names().claim(LAST, &workers[0]).without_waiting().unwrap();
    until(DEADLINE, async || is_settled(&player)).await.unwrap();

    let version = env!("CARGO_PKG_VERSION");
    let mut text = format!("# Said by a node of version {version}, built from commit {commit}.\n");
    let greeting = Bytes::from(player.node.ingress().greeting());
    writeln!(text, "node {:?}\ngreets {greeting:x}", home_of(&writer)).unwrap();
    for (service, bytes) in player.heard() {
        writeln!(text, "says {service} {bytes:x}").unwrap();
    }
    writeln!(text, "asks {question:x}\nanswers {answer:x}").unwrap();
    for line in view(&writer, &player.node) {
        writeln!(text, "knows {line}").unwrap();
    }
    std::fs::write(folder().join(format!("{version}-{commit}.txt")), text).unwrap();
}
