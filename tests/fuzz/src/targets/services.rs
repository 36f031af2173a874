//! The messages between the services of two nodes, and the state machines that handle them.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings_cache::internal::fuzzing::{Replica as _, replica};
use starlings_keyed::internal::fuzzing::{Hosting as _, declared};
use starlings_pubsub::fuzzing as pubsub;
use starlings_registry::internal::keyed::{groups, names};
use starlings_registry::{Key, Metadata};
use starlings_replication::internal::proto::Machine as _;
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_replication::internal::proto::directory::Directory;
use starlings_runtime::internal::services::PidForServices;

use super::story::{Lives, Story, home};

/// The topic that the node under test uses.
pub(crate) const TOPIC: &str = "t";

/// The input is a batch. If it decodes, it must round-trip.
pub fn batch(bytes: &[u8]) {
    let Ok(messages) = batch::read(bytes) else { return };
    let mut again = Batch::default();
    for message in &messages {
        let need = if message.is_required { Need::Required } else { Need::Optional };
        again.push(message.number, need, message.body);
    }
    let again = again.into_bytes();
    assert!(again.len() <= bytes.len(), "the encoding must be the shortest");
    assert_eq!(batch::read(&again), Ok(messages), "written again");
}

/// Returns how many messages of a script a service does not understand.
pub(crate) fn refused(service: &str, bytes: &[u8]) -> usize {
    let me = home("a@h");
    match service {
        "directory" => Story::of(bytes, Directory::new(me)).refused,
        "groups" => Story::of(bytes, groups::State::new(me)).refused,
        "cache" => Story::of(bytes, replica(me.instance().clone())).refused,
        "keyed" => Story::of(bytes, declared(me)).refused,
        "topics" => Story::of(bytes, pubsub::topics(me, TOPIC)).refused,
        "presence" => Story::of(bytes, pubsub::presence(me, TOPIC)).refused,
        _ => Story::of(bytes, names::State::new(me)).refused,
    }
}

/// Messages about which node runs which services.
pub fn directory(bytes: &[u8]) {
    let mut state = Directory::new(home("a@h"));
    for service in ["groups", "names"] {
        state.open(service, 1, &mut Vec::new()).expect("there is room");
    }
    let story = Story::of(bytes, state);
    let mut shared = BTreeMap::new();
    for event in story.events {
        let key = (event.service, event.home.instance().clone());
        match event.version {
            Some(version) => drop(shared.insert(key, version)),
            None => assert!(shared.remove(&key).is_some(), "{key:?} ends once"),
        }
    }
    assert_eq!(shared, BTreeMap::new(), "nothing is left of a node that is gone");
    assert_eq!(story.machine.nodes_of("groups"), []);
}

/// Messages about groups.
pub fn groups(bytes: &[u8]) {
    let (mut state, group) = (groups::State::new(home("a@h")), Key::new("group").expect("a key"));
    let own = home("a@h").sibling(1);
    state.join(group.clone(), &own, Metadata::EMPTY, &mut Vec::new()).expect("there is room");
    let story = Story::of(bytes, state);
    let left: Vec<_> = story.machine.groups().collect();
    assert_eq!(left, [&group], "nothing is left of a node that is gone");
    assert!(story.machine.members(&group).iter().eq([own]));
}

/// Messages about names.
pub fn names(bytes: &[u8]) {
    let (mut state, name) = (names::State::new(home("a@h")), Key::new("boss").expect("a key"));
    let own = home("a@h").sibling(1);
    let (now, metadata) = (Duration::ZERO, Metadata::EMPTY);
    state.register(now, name.clone(), &own, metadata, &mut Vec::new()).expect("there is room");
    let story = Story::of(bytes, state);
    let is_loss = |event: &&names::Event| !matches!(event, names::Event::Changed { .. });
    let losses = story.events.iter().filter(is_loss).count();
    let left: Vec<_> = story.machine.names().map(|(name, owner)| (name, &owner.pid)).collect();
    match losses {
        0 => assert_eq!(left, [(&name, &own)], "nothing is left of a node that is gone"),
        1 => assert_eq!(left, []),
        _ => panic!("it was lost {losses} times"),
    }
}

/// Messages about shards, their hosts and their values.
pub fn keyed(bytes: &[u8]) {
    let kinds = Story::of(bytes, declared(home("a@h"))).machine.kinds();
    let mut nodes = kinds.iter().flat_map(|kind| kind.nodes.keys());
    assert!(nodes.all(|node| node.as_str() == "a@h"), "nothing is left of a node that is gone");
}

/// Messages of replicas of a cache.
pub fn cache(bytes: &[u8]) {
    let mut state = replica(home("a@h").instance().clone());
    state.write(Duration::ZERO, b"key", None, &mut Vec::new());
    let mut state = Story::tell(bytes, state, Lives::Last).machine;
    state.write(Duration::from_secs(1_000_000), b"key", None, &mut Vec::new());
    assert!(state.is_written(b"key"), "a write of this node's own is read");
}

/// Messages about subscriptions and events.
pub fn topics(bytes: &[u8]) {
    let story = Story::of(bytes, pubsub::topics(home("a@h"), TOPIC));
    assert_eq!(story.machine.deadline(), None, "nothing is left to send to a node that is gone");
}

/// Messages about presence entries.
pub fn presence(bytes: &[u8]) {
    let story = Story::of(bytes, pubsub::presence(home("a@h"), TOPIC));
    assert_eq!(story.machine.deadline(), None, "nothing is left to send to a node that is gone");
}
