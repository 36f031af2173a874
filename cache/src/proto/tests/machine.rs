//! A simulated node with a cache replica, a file, and its own wall clock.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::{
    Input as KitInput, Machine as _, Output as KitOutput, batch,
};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::decode_kept;
use starlings_runtime::{AnyPid, NodeInstance};
use starlings_simulator::world::{Input, InputOf, Machine, Output, OutputOf, Random};

use crate::proto::entry::{Dot, Entry, Unstamped};
use crate::proto::interface::Sizes;
use crate::proto::state::{
    Event as CacheEvent, Keys, Now, Outbox, Put, PutError, Saved, State, Unsaved,
};
use crate::proto::table::PARTS;
use crate::proto::{Change, Limit, Load, ReplicaId, with_later};

/// The wall-clock time at which the world begins, before each node's skew is added.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// The largest skew of a wall clock, in either direction.
const SKEW_MS: u64 = 3_600_000;

/// Small sizes, so that a few hundred writes reach cases that would otherwise take millions.
const SIZES: Sizes =
    Sizes { log_min: 40, batch_bytes: 400, missing_max: 30, gone_max: 5, weight: 200 };

/// A key, or a value. Every put has a unique value.
pub(crate) type Text = String;

/// The cluster-wide id of a write or another operation.
pub(crate) type Name = (ReplicaId, u64);

/// A command from the test to a node.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    /// Sets a key, with an optional time to live.
    Put(Text, Option<Duration>),
    /// Sets a key to a value of this many bytes.
    PutLarge(Text, usize),
    /// Sets a key with this version.
    PutVersioned(Text, u64),
    /// Gives the value of a key a new time to live, or none.
    Renew(Text, Option<Duration>),
    /// Removes a key.
    Remove(Text),
    /// Adds to a counter.
    Count(Text, u32),
    /// Adds 1 to a counter that has a time to live.
    CountFor(Text, Duration),
    /// Switches to other sizes. With the simulation's small sizes, a steady load outruns replication.
    Sizes(Sizes),
    /// The program begins to load a key from its database, which has this value.
    BeginLoad(Text, u64),
    /// The program finishes all its loads.
    EndLoads,
    /// Limits the cache to this many entries.
    Limit(u64),
    /// Begins to close the cache.
    Leave,
    /// Reopens the cache on the same node, empty.
    Reopen,
    /// A caller starts or stops waiting for other nodes to confirm the writes.
    Await(bool),
    /// Saves the changes to the file.
    Save,
    /// The cache crashes, and restarts from its last save.
    Reload,
    /// Stops or restarts the cache's server. While it is stopped, incoming messages are lost and nothing is sent.
    Serve(bool),
    /// From now on, this many of every thousand outgoing messages are refused.
    Refuse(u32),
    /// Sets the skew of the wall clock to this many milliseconds after the earliest possible time.
    Jump(u64),
}

/// An event that a node reports to the test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// The visible value of a key has changed.
    Changed {
        /// The key.
        key: Text,
        /// The previous value.
        before: Option<Text>,
        /// The new value.
        after: Option<Text>,
    },
    /// The user has written or removed a key.
    Acted(Act),
    /// The value of a counter after [`Command::CountFor`].
    Counted(i64),
    /// A renewal has put this value anew, because the value had outlived a removal or a replacement.
    PutAnew(Text),
    /// The replica has kept these writes, because it cannot tell whether they were removed.
    Kept(Vec<Name>),
    /// The cache was opened and is empty. `Changed` events for its initial entries follow.
    Reopened,
}

/// The effect of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Act {
    /// The key.
    pub(crate) key: Text,
    /// The last operation of the command.
    pub(crate) by: Name,
    /// The writes that the command removed: those of the key that the replica held.
    pub(crate) removed: Vec<Name>,
    /// Ranges of writes to the key that this replica may be missing. The command removes those too.
    pub(crate) missing: Vec<(ReplicaId, RangeInclusive<u64>)>,
    /// The value that was put, and when it expires.
    pub(crate) put: Option<(Text, Option<Duration>)>,
    /// The version of a versioned put.
    pub(crate) version: Option<u64>,
    /// The amount that was added to a counter.
    pub(crate) added: Option<u32>,
}

/// A simulated node with a cache.
#[derive(Debug)]
pub(crate) struct Node {
    me: AnyPid,
    /// The replica under test.
    pub(crate) cache: State,
    disk: Disk,
    /// Whether the disk survives a crash.
    is_durable: bool,
    /// The cache's size limit in entries, if it has one.
    pub(crate) limit: Option<u64>,
    starts: u64,
    puts: u64,
    skew_ms: u64,
    now: Duration,
    serves: bool,
    refuses_permille: u32,
    random: Random,
    up: BTreeSet<NodeInstance>,
    loads: Vec<Loading>,
    /// Whether the cache's initial entries have been reported as events.
    is_announced: bool,
    /// If the cache was opened on a starting node: when that node has met its peers.
    meets_peers_at: Option<Duration>,
    /// Whether the cache is being closed.
    pub(crate) is_leaving: bool,
    /// The size of all messages that the node has sent.
    pub(crate) sent_bytes: usize,
}

/// A load that is in progress.
#[derive(Debug)]
struct Loading {
    key: Text,
    value: u64,
    load: Load,
    /// Whether the key has been set since the load began.
    is_outdated: bool,
}

/// How many of every thousand saves fail.
const FAILED_SAVES: u32 = 300;

/// The file of a cache.
#[derive(Debug, Default)]
struct Disk {
    writes: BTreeMap<Dot, Entry>,
    head: Option<Unsaved>,
    /// After a failed save, whether it reached the disk anyway. `owed` has the changes of that save.
    failed: Option<bool>,
    owed: OrdMap<Dot, Change>,
}

impl Disk {
    fn save(&mut self, mut unsaved: Unsaved) {
        for (dot, change) in std::mem::take(&mut unsaved.writes) {
            match change.write {
                Some(entry) => drop(self.writes.insert(dot, entry)),
                None => drop(self.writes.remove(&dot)),
            }
        }
        self.head = Some(unsaved);
    }

    /// Restores a replica from the file. Returns `None` if nothing was saved.
    fn load(&mut self, me: &AnyPid, start: u64, now: Duration) -> Option<State> {
        let mut cache = State::restored(self.head.clone()?, me.instance().clone(), start);
        (self.failed, self.owed) = (None, OrdMap::new());
        for (dot, entry) in &self.writes {
            let (stamp, form, dot) = (entry.stamp().0, entry.form(), *dot);
            let left = entry.end().map(|end| end.saturating_sub(now));
            let (key, value) = (entry.key(), entry.value());
            cache.restore_write(
                now,
                &Saved { dot, stamp, renews: entry.renews(), form, left, key, value },
            );
        }
        Some(cache)
    }
}

type Outputs = Vec<OutputOf<Node>>;

fn text(bytes: &[u8]) -> Text {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The value of an entry, as a reader sees it.
fn value(entry: &Entry) -> Text {
    match decode_kept::<i64>(entry.value(), entry.form()) {
        Ok(sum) if entry.form() != 0 => sum.to_string(),
        _ => text(entry.value()),
    }
}

fn open(me: &AnyPid, start: u64) -> State {
    begin(State::new(me.instance().clone(), start), me)
}

fn begin(mut cache: State, me: &AnyPid) -> State {
    cache.set_sizes(SIZES);
    cache.note_changes();
    cache.watch(Keys::Prefix(Vec::new()), me.clone()).expect("the first watch");
    cache
}

impl Node {
    /// The value of a key, as readers see it.
    #[must_use]
    pub(crate) fn get(&self, key: &str) -> Option<Text> {
        let entry = self.cache.table().get(key.as_bytes())?;
        (!entry.is_over(self.now)).then(|| value(&entry))
    }

    /// All entries that readers see.
    #[must_use]
    pub(crate) fn entries(&self) -> BTreeMap<Text, Text> {
        let read = |entry: Entry| (text(entry.key()), value(&entry));
        self.cache.table().entries().map(read).collect()
    }

    /// All writes that are held for a key, also those that readers do not see.
    #[must_use]
    pub(crate) fn held(&self, key: &str) -> BTreeMap<Name, Entry> {
        let writes = self.cache.writes_of(key.as_bytes()).into_iter();
        writes.filter_map(|write| Some((self.cache.name_of(write.dot())?, write))).collect()
    }

    /// The connected peers.
    #[must_use]
    pub(crate) const fn connected(&self) -> &BTreeSet<NodeInstance> {
        &self.up
    }

    /// Whether the replica has seen an operation, which may be its own.
    #[must_use]
    pub(crate) fn knows(&self, (replica, number): &Name) -> bool {
        self.cache.seen_of(replica) >= *number
    }

    /// The replica's id, and the number of its latest operation.
    ///
    /// # Panics
    /// Never, because a replica always knows its own id.
    #[must_use]
    pub(crate) fn latest(&self) -> Name {
        (self.cache.me().expect("a replica knows its own id").clone(), self.cache.number())
    }

    fn act<T>(
        &mut self,
        outputs: &mut Outputs,
        act: impl FnOnce(&mut State, Now, &mut Outbox) -> T,
    ) -> T {
        let wall_ms =
            EPOCH_MS + self.skew_ms + u64::try_from(self.now.as_millis()).unwrap_or_default();
        let (now, mut outbox) = (Now { at: self.now, wall_ms }, Vec::new());
        let result = act(&mut self.cache, now, &mut outbox);
        for output in outbox {
            match output {
                KitOutput::Send { to, bytes } => self.send(&to, &bytes, outputs),
                KitOutput::Refuse { why, .. } => panic!("a message is not understood: {why}"),
                KitOutput::Event(CacheEvent::Changed { before, after, .. }) => {
                    let entry = before.as_ref().or(after.as_ref()).expect("a key");
                    let key = text(entry.key());
                    let (before, after) = (before.as_ref().map(value), after.as_ref().map(value));
                    for loading in self.loads.iter_mut().filter(|loading| loading.key == key) {
                        loading.is_outdated |= after.is_some();
                    }
                    outputs.push(Output::Event(Event::Changed { key, before, after }));
                }
                KitOutput::Event(CacheEvent::Kept { writes, .. }) => {
                    let names = writes.into_iter().filter_map(|dot| self.cache.name_of(dot));
                    outputs.push(Output::Event(Event::Kept(names.collect())));
                }
                KitOutput::Event(CacheEvent::Lagging(_) | CacheEvent::Confirmed) => {}
            }
        }
        result
    }

    fn send(&mut self, to: &[NodeInstance], bytes: &Bytes, outputs: &mut Outputs) {
        for to in to {
            if self.random.chance(self.refuses_permille) {
                self.act(outputs, |cache, now, outbox| {
                    cache.handle(now.at, KitInput::Refused(to), outbox);
                });
            } else {
                self.sent_bytes += bytes.len();
                outputs.push(Output::Send { to: to.clone(), message: bytes.clone() });
            }
        }
    }

    /// Runs a command that writes, and records its effect.
    fn write(
        &mut self,
        key: Text,
        outputs: &mut Outputs,
        write: impl FnOnce(&mut State, Now, &mut Outbox),
    ) -> Act {
        let seen = self.held(&key).into_iter().filter(|(_, write)| write.is_live());
        let removed = seen.map(|(name, _)| name).collect();
        let missing = self.cache.missing_of(key.as_bytes());
        self.act(outputs, write);
        Act { key, by: self.latest(), removed, missing, put: None, version: None, added: None }
    }

    /// Returns a value that no other put has, and that has at least `bytes`.
    fn new_value(&mut self, bytes: usize) -> Text {
        self.puts += 1;
        let NodeInstance { node, incarnation } = self.me.instance();
        let value = format!("{node}#{incarnation}:{}", self.puts);
        let padding = " ".repeat(bytes.saturating_sub(value.len()));
        value + &padding
    }

    /// Makes a versioned write, which must replace exactly the lower versions that are held, and no missing write.
    fn put_versioned(&mut self, key: Text, version: u64, outputs: &mut Outputs) -> Option<Act> {
        let is_highest = self.held(&key).values().all(|write| write.stamp().0 < version);
        let expected = if self.limit.is_some() { Err(PutError::Limited) } else { Ok(is_highest) };

        let value = self.new_value(0);
        let put = Put { value: value.as_bytes(), form: 0, ttl: None };
        let act = self.write(key.clone(), outputs, |cache, now, outbox| {
            let new = Unstamped::new(key.as_bytes(), &put).expect("a short value");
            assert_eq!(cache.put_versioned(now, new, version, outbox), expected);
        });
        if expected != Ok(true) {
            return None;
        }
        Some(Act { put: Some((value, None)), version: Some(version), missing: Vec::new(), ..act })
    }

    fn put(
        &mut self,
        key: Text,
        bytes: usize,
        ttl: Option<Duration>,
        outputs: &mut Outputs,
    ) -> Act {
        let value = self.new_value(bytes);
        let put = Put { value: value.as_bytes(), form: 0, ttl };
        let act = self.write(key.clone(), outputs, |cache, now, outbox| {
            cache.put(now, key.as_bytes(), &put, outbox).expect("a short value");
        });
        Act { put: Some((value, ttl.map(|ttl| self.now + ttl))), ..act }
    }

    fn renew(&mut self, key: &str, ttl: Option<Duration>, outputs: &mut Outputs) {
        let (before, number) = (self.get(key), self.cache.number());
        let is_renewed =
            self.act(outputs, |cache, now, outbox| cache.renew(now, key.as_bytes(), ttl, outbox));
        assert_eq!(is_renewed, before.is_some());

        let Some(value) = before else {
            return assert_eq!(self.cache.number(), number, "a missing key must not be written");
        };
        assert!(self.get(key).is_none_or(|after| after == value));
        if !self.held(key).values().any(|write| write.renews().is_some()) {
            outputs.push(Output::Event(Event::PutAnew(value)));
        }
    }

    fn count(&mut self, key: &str, added: u32, outputs: &mut Outputs) -> Act {
        let act = self.write(key.to_owned(), outputs, |cache, now, outbox| {
            let sum = cache.count(now, key.as_bytes(), added.into(), None, outbox);
            assert!(matches!(sum, Ok(Some(_))), "the key must hold a counter");
        });
        Act { removed: Vec::new(), missing: Vec::new(), added: Some(added), ..act }
    }

    fn count_for(&mut self, key: &str, ttl: Duration, outputs: &mut Outputs) {
        let sum = self.act(outputs, |cache, now, outbox| {
            cache.count(now, key.as_bytes(), 1, Some(ttl), outbox)
        });
        let sum = sum.expect("a small count").expect("a counter");
        let shares = self.held(key).into_values().filter(Entry::is_live);
        assert_eq!(sum, shares.map(|it| it.share().left()).sum(), "the sum must match the shares");
        outputs.push(Output::Event(Event::Counted(sum)));
    }

    fn end_loads(&mut self, outputs: &mut Outputs) {
        for Loading { key, value, load, is_outdated } in std::mem::take(&mut self.loads) {
            let value = value.to_string();
            let put = Put { value: value.as_bytes(), form: 0, ttl: None };
            let before = self.cache.number();
            self.act(outputs, |cache, now, outbox| {
                let done = cache.end_load(now, load, key.as_bytes(), Some(&put), outbox);
                done.expect("a short value");
            });
            let is_put = self.cache.number() > before;
            assert!(!(is_put && is_outdated), "{key} was written while {value} was loaded");
        }
    }

    /// Saves the changes. A save may fail as on a full disk, and a failed save may still have reached the disk.
    fn save(&mut self) {
        if self.disk.failed.take() == Some(true) {
            self.disk.owed.clear();
        }
        if self.random.chance(FAILED_SAVES) {
            // Simulate that the file was moved away.
            self.disk = Disk::default();
            self.cache.save_anew();
            (0..PARTS).for_each(|part| self.cache.note_part(part));
        }
        let Some(mut unsaved) = self.cache.take_unsaved() else { return };
        unsaved.writes = with_later(std::mem::take(&mut self.disk.owed), unsaved.writes);
        if self.random.chance(FAILED_SAVES) {
            let is_saved = self.random.chance(300);
            if is_saved {
                self.disk.save(unsaved.clone());
            }
            self.disk.owed = unsaved.writes;
            self.cache.save_again();
            self.disk.failed = Some(is_saved);
            return;
        }
        self.disk.save(unsaved);
        let value = |write: &Entry| (text(write.key()), write.value().to_vec());
        let held: BTreeMap<_, _> = self
            .cache
            .agreed()
            .0
            .iter()
            .map(|(name, write)| (name.clone(), value(write)))
            .collect();
        let saved = self.disk.writes.values().filter(|write| write.is_live());
        let saved = saved.filter_map(|it| Some((self.cache.name_of(it.dot())?, value(it))));
        assert_eq!(saved.collect::<BTreeMap<_, _>>(), held, "the file must match the cache");
    }

    /// Runs a command that does not write.
    fn set(&mut self, set: impl FnOnce(&mut Self)) -> Option<Act> {
        set(self);
        None
    }

    fn on_command(&mut self, command: Command, outputs: &mut Outputs) {
        let act = match command {
            Command::Put(key, ttl) => Some(self.put(key, 0, ttl, outputs)),
            Command::PutLarge(key, bytes) => Some(self.put(key, bytes, None, outputs)),
            Command::PutVersioned(key, version) => self.put_versioned(key, version, outputs),
            Command::Remove(key) => {
                let act = self.write(key.clone(), outputs, |cache, _, outbox| {
                    cache.remove(key.as_bytes(), outbox);
                });
                Some(act)
            }
            Command::Renew(key, ttl) => self.set(|node| node.renew(&key, ttl, outputs)),
            Command::Count(key, added) => Some(self.count(&key, added, outputs)),
            Command::CountFor(key, ttl) => {
                self.count_for(&key, ttl, outputs);
                None
            }
            Command::Sizes(sizes) => self.set(|node| node.cache.set_sizes(sizes)),
            Command::BeginLoad(key, value) => {
                let load = self.act(outputs, |cache, now, _| cache.begin_load(now, key.as_bytes()));
                self.loads.push(Loading { key, value, load, is_outdated: false });
                None
            }
            Command::EndLoads => {
                self.end_loads(outputs);
                None
            }
            Command::Limit(entries) => {
                self.limit = Some(entries);
                self.act(outputs, |cache, _, outbox| cache.limit(Limit::Entries(entries), outbox));
                None
            }
            Command::Leave => {
                self.is_leaving = true;
                self.act(outputs, |cache, now, outbox| {
                    cache.handle(now.at, KitInput::Leaving, outbox);
                });
                None
            }
            Command::Reopen => {
                self.starts += 1;
                (self.cache, self.disk) = (open(&self.me, self.starts), Disk::default());
                self.reopened(outputs);
                None
            }
            Command::Save => self.set(Self::save),
            Command::Reload => {
                if let Some(cache) = self.disk.load(&self.me, self.starts + 1, self.now) {
                    self.starts += 1;
                    self.cache = begin(cache, &self.me);
                    self.reopened(outputs);
                }
                None
            }
            Command::Await(true) => self.act(outputs, |cache, now, outbox| {
                cache.on_peers_met(now.at);
                cache.begin_waiting(now.at, outbox);
                None
            }),
            Command::Await(false) => self.set(|node| node.cache.end_waiting()),
            Command::Serve(serves) => self.set(|node| node.serves = serves),
            Command::Refuse(permille) => self.set(|node| node.refuses_permille = permille),
            Command::Jump(skew_ms) => self.set(|node| node.skew_ms = skew_ms),
        };
        outputs.extend(act.map(|act| Output::Event(Event::Acted(act))));
    }

    /// Sets up a cache that was just reopened or restored.
    fn reopened(&mut self, outputs: &mut Outputs) {
        self.loads.clear();
        self.is_leaving = false;
        self.choose_start();
        self.act(outputs, |cache, now, _| cache.note_time(now));
        self.announce(outputs);
        if let Some(entries) = self.limit {
            self.act(outputs, |cache, _, outbox| cache.limit(Limit::Entries(entries), outbox));
        }
        for peer in self.up.clone() {
            self.on_up(peer, outputs);
        }
    }

    /// Opens every other cache as on a starting node, whose peers skip the replica during its first copy.
    fn choose_start(&mut self) {
        self.meets_peers_at = None;
        if self.random.chance(500) {
            self.cache.begin_first_copy();
            let search = self.random.between(Duration::ZERO, Duration::from_secs(5));
            self.meets_peers_at = Some(self.now + search);
        }
    }

    fn announce(&self, outputs: &mut Outputs) {
        outputs.push(Output::Event(Event::Reopened));
        for (key, value) in self.entries() {
            let (before, after) = (None, Some(value));
            outputs.push(Output::Event(Event::Changed { key, before, after }));
        }
    }

    fn on_up(&mut self, peer: NodeInstance, outputs: &mut Outputs) {
        let home = AnyPid::unbound(peer, 0);
        self.act(outputs, |cache, now, outbox| {
            cache.handle(now.at, KitInput::Up { home, version: crate::proto::VERSION }, outbox);
        });
    }
}

impl Machine for Node {
    type Message = Bytes;
    type Command = Command;
    type Event = Event;

    fn new(me: NodeInstance, seed: u64) -> Self {
        let (me, mut random) = (AnyPid::unbound(me, 0), Random::new(seed));
        let (skewed, is_durable) = (random.chance(300), random.chance(500));
        Self {
            cache: open(&me, 0),
            me,
            disk: Disk::default(),
            is_durable,
            limit: None,
            starts: 0,
            puts: 0,
            skew_ms: if skewed { random.below(2 * SKEW_MS) } else { SKEW_MS },
            now: Duration::ZERO,
            serves: true,
            refuses_permille: 0,
            random,
            up: BTreeSet::new(),
            loads: Vec::new(),
            is_announced: false,
            meets_peers_at: None,
            is_leaving: false,
            sent_bytes: 0,
        }
    }

    fn recover(me: NodeInstance, seed: u64, mut before: Self) -> Self {
        let mut node = Self::new(me, seed);
        if before.is_durable
            && let Some(cache) = before.disk.load(&node.me, 0, before.now)
        {
            (node.cache, node.disk) = (begin(cache, &node.me), before.disk);
        }
        (node.is_durable, node.now) = (before.is_durable, before.now);
        if let Some(limit) = before.limit {
            node.on_command(Command::Limit(limit), &mut Vec::new());
        }
        node
    }

    fn handle(&mut self, at: Duration, input: InputOf<Self>, outputs: &mut Outputs) {
        self.now = at;
        if !std::mem::replace(&mut self.is_announced, true) {
            self.choose_start();
            self.act(outputs, |cache, now, _| cache.note_time(now));
            self.announce(outputs);
        }
        if self.meets_peers_at.take_if(|due| *due <= at).is_some() {
            self.cache.on_peers_met(at);
        }
        match input {
            Input::Command(command) => self.on_command(command, outputs),
            Input::Received { from, message } if self.serves => {
                for message in batch::read(&message).expect("a batch") {
                    self.act(outputs, |cache, now, outbox| {
                        let from = &from;
                        cache.handle(now.at, KitInput::Received { from, message }, outbox);
                    });
                }
            }
            Input::NodeUp(peer) => {
                self.up.insert(peer.clone());
                self.on_up(peer, outputs);
            }
            Input::NodeDown(peer) => {
                self.up.remove(&peer);
                self.act(outputs, |cache, now, outbox| {
                    cache.handle(now.at, KitInput::Down(&peer), outbox);
                });
            }
            Input::Elapsed if self.serves => self.act(outputs, |cache, now, outbox| {
                cache.handle(now.at, KitInput::Elapsed, outbox);
            }),
            Input::Received { .. } | Input::Elapsed => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let deadline = self.cache.deadline().filter(|_| self.serves);
        deadline.into_iter().chain(self.meets_peers_at).min()
    }

    fn dump(&self) -> String {
        let (writes, seen) = self.cache.agreed();
        let name = |id: &ReplicaId| {
            let NodeInstance { node, incarnation } = &id.instance;
            format!("{node}#{incarnation}.{}", id.start)
        };
        let seen: Vec<_> = seen.iter().map(|(id, number)| (name(id), number)).collect();
        let writes: Vec<_> =
            writes.iter().take(40).map(|((id, n), entry)| (name(id), n, entry)).collect();
        let (limit, is_partial) = (self.limit, self.cache.is_partial());
        format!(
            "up {:?}\n    limit {limit:?} partial {is_partial} seen {seen:?}\n    {writes:?}",
            self.up
        )
    }
}
