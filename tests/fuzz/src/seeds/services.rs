//! Seeds for the messages of the services that are built on the replication crate.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use starlings_cache::internal::fuzzing::{Replica, replica};
use starlings_keyed::internal::fuzzing::{Hosting as _, declared};
use starlings_registry::internal::keyed::FactKey;
use starlings_registry::internal::keyed::names::{Claim, Fact, Seen, Value};
use starlings_registry::{Key, Metadata};
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_replication::internal::proto::feed::{Feed, HAVE};
use starlings_replication::internal::proto::readers::Have;
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::hosting::Encoded;

use super::encoded;
use crate::joined;
use crate::targets::handshake::instance;
use crate::targets::services::{TOPIC, refused};
use crate::targets::story::home;

/// The header of a step in which the first peer sends a batch; see `targets::story`.
const SAYS: u8 = 0;
/// The header of a step in which the other peer sends a batch, ten seconds later.
const OTHER_SAYS_LATER: u8 = 0b1101;
/// The header of a step in which the first peer reconnects, and then sends a batch.
const SAYS_AGAIN: u8 = 0x20;

/// The batches that a node sends as its facts change: first the full state, and then deltas.
fn batches_of<K, V>(changes: impl IntoIterator<Item = Vec<(K, Option<V>)>>) -> Vec<Bytes>
where
    K: Ord + Clone + Serialize,
    V: PartialEq + Serialize,
{
    let (mut feed, mut batches) = (Feed::default(), Vec::new());
    feed.add_reader(instance("a@h"));
    for changes in changes {
        for (key, value) in changes {
            feed.put(key, value);
        }
        batches.extend(feed.sends(Duration::ZERO).into_iter().map(|(_, bytes)| bytes));
    }
    batches
}

/// Builds scripts from these batches and acknowledgements. The last script also has messages of a later build.
fn stories(batches: &[Bytes]) -> Vec<Vec<u8>> {
    let step = |head: u8, bytes: &[u8]| [&[head], bytes].concat();
    let have = |change, has_gap| Batch::of(HAVE, Need::Required, &Have { change, has_gap });
    let says = |head| batches.iter().map(move |bytes| step(head, bytes));
    let mut whole: Vec<_> = says(SAYS).chain([step(SAYS, &have(1, false))]).collect();
    let mut stories = vec![joined(&whole)];
    whole.extend(says(OTHER_SAYS_LATER));
    whole.push(step(OTHER_SAYS_LATER, &have(0, true)));
    whole.extend(says(SAYS_AGAIN));
    stories.push(joined(&whole));
    let later = [Need::Optional, Need::Required].map(|need| Batch::of(99, need, &"later"));
    whole.extend(later.iter().map(|bytes| step(SAYS, bytes)));
    stories.push(joined(&whole));
    stories
}

fn key(text: &str) -> Key {
    Key::new(text).expect("a key")
}

/// Batches of one message, and of several.
pub fn batches() -> Vec<Vec<u8>> {
    let mut several = Batch::default();
    several.push(1, Need::Required, b"one");
    several.push(300, Need::Optional, &[]);
    vec![Batch::of(2, Need::Required, &(1_u8, "two")).to_vec(), several.into_bytes().to_vec()]
}

/// Scripts in which facts change while messages are lost, refused and duplicated, and a session is lost.
pub fn feeds() -> Vec<Vec<u8>> {
    vec![
        vec![14, 0, 15, 0, 0, 0x11, 8, 0, 9, 0, 0, 0x12, 10, 0, 0, 0x13, 8, 0, 9, 0],
        vec![14, 0, 0, 0x11, 8, 0, 15, 0, 4, 1, 10, 1, 6, 200, 8, 0, 13, 0, 14, 1, 1, 0x55, 9, 0],
    ]
}

/// A peer's messages about its services.
pub fn directory() -> Vec<Vec<u8>> {
    let service = |name: &str, version| (name.to_owned(), version);
    stories(&batches_of([
        vec![service("groups", Some(1_u32)), service("names", Some(1)), service("own", Some(3))],
        vec![service("groups", None), service("names", Some(2))],
    ]))
}

/// A peer's messages about groups.
pub fn groups() -> Vec<Vec<u8>> {
    let member = |serial, metadata: &[u8]| {
        let fact: FactKey = (serial, key("group"));
        (fact, Some(Metadata::new(metadata).expect("short")))
    };
    let left = |serial| ((serial, key("group")), None);
    stories(&batches_of([
        vec![member(1, b""), member(2, b"data"), ((2, key("other")), Some(Metadata::EMPTY))],
        vec![left(1), member(3, b""), member(2, b"")],
    ]))
}

/// A peer's messages about names: claims, their age, and its view of other nodes.
pub fn names() -> Vec<Vec<u8>> {
    let replaced = |node, serial| Some(Box::new((instance(node), serial)));
    let claim = |order, level_min, replaces| {
        let metadata = Metadata::new(b"data").expect("short");
        let moved_from = if level_min > 1 { [(instance("d@h"), 3)].into() } else { [].into() };
        let merit = if order > 1 { Some(Default::default()) } else { None };
        Claim { order, level_min, replaces, metadata, moved_from, merit }
    };
    let claims = |name, serial, claim| ((serial, key(name)), Some(Fact::Claim(claim)));
    let marks = Fact::Marks(starlings_runtime::decode(&encoded(&vec![2_u64, 1])).expect("marks"));
    let seen = Seen { node: instance("d@h"), serial: 9, claim: claim(3, 1, None) };
    stories(&batches_of([
        vec![claims("boss", 1, claim(1, 0, None)), claims("other", 2, claim(2, 0, None))],
        vec![((u64::MAX, key("marks")), Some(marks))],
        vec![((0, key("boss")), Some(Fact::Seen(vec![seen])))],
        vec![((u64::MAX - 1, key("boss")), Some(Fact::Left))],
        vec![((u64::MAX - 2, key("c@h#1")), Some(Fact::Misses(instance("c@h"))))],
        vec![((u64::MAX - 3, key("d@h#1")), Some(Fact::Sees))],
        vec![claims("boss", 3, claim(4, 2, replaced("a@h", 1))), ((1, key("boss")), None)],
    ]))
}

/// The messages of a kind's host, which owns all shards, closes them, and sends their values.
pub fn keyed() -> Vec<Vec<u8>> {
    let (mut state, mut outbox) = (declared(home("b@h")), Vec::new());
    state.handle(Duration::ZERO, Input::Up { home: home("a@h"), version: 2 }, &mut outbox);
    state.handle(Duration::ZERO, Input::Elapsed, &mut outbox);
    state.stop_hosting(&mut outbox);
    state.handle(Duration::ZERO, Input::Elapsed, &mut outbox);
    let sent = outbox.into_iter().filter_map(|output| match output {
        Output::Send { bytes, .. } => Some(bytes),
        Output::Refuse { .. } | Output::Event(_) => None,
    });
    let value =
        Value { key: "alice".to_owned(), encoded: Encoded { form: 1, bytes: "tea".into() } };
    let values = Batch::of(3, Need::Required, &(1_u64, vec![(key("carts/2"), vec![value])]));
    stories(&sent.chain([values, Batch::of(4, Need::Required, &1_u64)]).collect::<Vec<_>>())
}

/// A peer's events, acknowledgements and subscriptions.
pub fn topics() -> Vec<Vec<u8>> {
    /// The items of `starlings-pubsub`, whose wire types are private.
    #[derive(Serialize)]
    enum Item {
        Opened { has_published: bool },
        Event { topic: &'static str, form: u64, bytes: Vec<u8> },
        Dropped { topic: &'static str, count: u64 },
        DroppedUncounted,
        Closed,
    }
    let epochs = (1_u64, 1_u64);
    let items =
        |after: u64, items: Vec<Item>| Batch::of(3, Need::Required, &(epochs, after, items));
    let event = Item::Event { topic: TOPIC, form: 9, bytes: vec![1] };
    let mut batches = vec![
        items(0, vec![Item::Opened { has_published: true }, event]),
        Batch::of(4, Need::Required, &(epochs, 1_u64)),
        items(
            2,
            vec![Item::Dropped { topic: TOPIC, count: 7 }, Item::DroppedUncounted, Item::Closed],
        ),
    ];
    batches.extend(batches_of([vec![(TOPIC, Some(())), ("other", Some(()))], vec![(TOPIC, None)]]));
    stories(&batches)
}

/// A peer's presence entries.
pub fn presence() -> Vec<Vec<u8>> {
    let entry = |serial: u64, meta: u8| ((TOPIC, serial), Some(("ada", 9_u64, vec![meta])));
    stories(&batches_of([vec![entry(1, 0), entry(2, 0)], vec![entry(1, 1), ((TOPIC, 2), None)]]))
}

/// The messages of a cache replica that starts ahead of a new one, writes, removes, and is asked for a full sync.
pub fn cache() -> Vec<Vec<u8>> {
    cache_with(replica)
}

type Outbox<R> = Vec<Output<<R as Machine>::Event>>;

fn cache_with<R: Replica>(new: fn(NodeInstance) -> R) -> Vec<Vec<u8>> {
    let (a, b) = (instance("a@h"), instance("b@h"));
    let mut replicas = [new(a.clone()), new(b.clone())];
    let (mut sent, mut flying) = (Vec::new(), Vec::new());
    let mut act = |replica: usize, act: &mut dyn FnMut(&mut R, &mut Outbox<R>)| {
        let mut outbox = Vec::new();
        act(&mut replicas[replica], &mut outbox);
        let bytes = outbox.into_iter().filter_map(|output| match output {
            Output::Send { bytes, .. } => Some((replica, bytes)),
            Output::Refuse { .. } | Output::Event(_) => None,
        });
        flying.extend(bytes);
        std::mem::take(&mut flying)
    };
    let mut put = |key: &[u8], ttl| {
        act(1, &mut |state, outbox| state.write(Duration::ZERO, key, ttl, outbox))
    };
    put(b"key", None);
    put(b"other", Some(Duration::from_secs(9)));
    let mut on_their_way = Vec::new();
    for (replica, peer) in [(0, &b), (1, &a)] {
        let home = starlings_runtime::AnyPid::unbound(peer.clone(), 0);
        on_their_way.extend(act(replica, &mut |state, outbox| {
            state.handle(Duration::ZERO, Input::Up { home: home.clone(), version: 1 }, outbox);
        }));
    }
    for round in 1..20_u64 {
        let now = Duration::from_millis(100 * round);
        for (sender, bytes) in std::mem::take(&mut on_their_way) {
            let from = if sender == 0 { &a } else { &b };
            on_their_way.extend(act(1 - sender, &mut |state, outbox| {
                for message in batch::read(&bytes).expect("a batch") {
                    state.handle(now, Input::Received { from, message }, outbox);
                }
            }));
            if sender == 1 {
                sent.push(bytes);
            }
        }
        for replica in [0, 1] {
            on_their_way.extend(act(replica, &mut |state, outbox| {
                if replica == 1 && round % 4 == 0 {
                    state.write(now, b"key", None, outbox);
                    state.delete(b"other", outbox);
                }
                state.handle(now, Input::Elapsed, outbox);
            }));
        }
    }
    let step = |head: u8, bytes: &Bytes| [&[head], &bytes[..]].concat();
    let says = |head| sent.iter().map(move |bytes| step(head, bytes)).collect::<Vec<_>>();
    let (once, again) = (says(SAYS), says(SAYS_AGAIN));
    vec![joined(&once), joined(&[once, again].concat())]
}

/// Checks that the state machines understand all messages except those of a later build.
pub(super) fn check() {
    let all = [("directory", directory()), ("groups", groups()), ("names", names())];
    let more = [("keyed", keyed()), ("topics", topics()), ("presence", presence())];
    for (name, seeds) in all.into_iter().chain(more) {
        let refused: Vec<_> = seeds.iter().map(|story| refused(name, story)).collect();
        assert_eq!(refused, [0, 0, 1], "{name}");
    }
    let refused: Vec<_> = cache().iter().map(|story| refused("cache", story)).collect();
    assert_eq!(refused, [0, 0], "cache");
}
