//! A simulated node with tables: the real state machine, a slow disk, a drifting clock, and a program that transfers
//! money, reads, and takes locks.

mod wire_checks;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::{
    Input as KitInput, Machine as _, Output as KitOutput, batch,
};
use starlings_runtime::internal::services::decode_kept;
use starlings_runtime::{AnyPid, NodeId, NodeInstance};
use starlings_simulator::world::{Input, InputOf, Machine, Output, OutputOf, Random};

use crate::proto::keys::Span;
use crate::proto::roster::{ROSTER, Roster};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::store::Snapshot;
use crate::proto::tree::Item as _;
use crate::proto::wire::{self, Change, Config, Group, MemberId, Outcome, Read, Write};
use crate::proto::{self, Answer, Save, Saved, Setup, Sizes, State, View};

/// Balances, which add up to zero.
pub(crate) const ACCOUNTS: &str = "accounts";

/// One row for each write that was applied, by the number that the test gave it.
pub(crate) const DONE: &str = "done";

/// The locks.
pub(crate) const LOCKS: &str = "locks";

/// One row, which is written together with the roster, and has the numbers of its nodes.
pub(crate) const WANTED: &str = "wanted";

/// A counter, and one row for each addition to it. They are cleared together.
const COUNTER: &str = "counter";
const ADDITIONS: &str = "additions";

/// Small sizes, so that every run compacts its log and sends snapshots in many chunks.
const SIZES: Sizes = Sizes { message_bytes: 200, log_bytes: 1500, snapshot_after_bytes: 600 };

/// The disk with which a node boots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    /// The node has no disk, and keeps its tables in memory.
    None,
    /// The file of the previous incarnation.
    Kept,
    /// An empty disk.
    Wiped,
    /// The file as it was at [`Command::BackUp`].
    Backup,
}

/// A command from the test to a node.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    /// Starts the tables, with this list of voters.
    Boot(Vec<usize>, Disk),
    /// A numbered write that moves 1 between two accounts. If the accounts are the same, the write reads nothing.
    Transfer(u64, u8, u8),
    /// Adds 1 to the counter, or else clears or drops it, depending on the number.
    Count(u64),
    /// Lowers the number of replicas.
    LimitReplicas(usize),
    /// Submits a change of the voters, unless it is refused.
    SetVoters(Vec<usize>),
    /// Makes every save take this much longer.
    SlowSaves(Duration),
    /// A numbered linearizable (`fresh`) read.
    Read(u64),
    /// A numbered write that takes a lock, if the lock appears to be free.
    Lock(u64, u8),
    /// Releases all locks.
    Unlock,
    /// Freezes the process for this long.
    Pause(Duration),
    /// Makes the next save take this much longer.
    SlowDisk(Duration),
    /// Copies the file.
    BackUp,
    /// Begins a shutdown.
    Leave,
    /// Reforms the group.
    Reform,
    /// Makes one attempt to reform the group in agreement with the other survivors.
    ClaimReform,
}

/// An event that a node reports to the invariants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// Readers see the rows as of this entry. The last two fields are their hash and their imbalance, which must be 0.
    Shown(Group, u64, u64, i64),
    /// This member leads this term.
    Leads(Group, u64, MemberId),
    /// The write with this number was submitted.
    Asked(u64),
    /// The write was applied by this entry.
    Committed(u64, Group, u64),
    /// The write will never be applied.
    Refused(u64),
    /// The write's outcome is not known yet.
    Unknown(u64),
    /// The write's outcome cannot be learned.
    Forgotten(u64),
    /// The fresh read with this number has begun.
    Reads(u64),
    /// The read has seen this entry, or has failed (`None`).
    Fresh(u64, Option<(Group, u64)>),
    /// A lock was granted by this entry.
    Granted(u8, Group, u64),
    /// A lock is lost.
    Lost(u8),
    /// The node has followed another group, which lacks this write that its readers had seen.
    Dropped(u64),
    /// The node, as the leader, has appended a configuration in which it is not a voter.
    RemovedItself,
    /// The node has discarded its rows, in memory or in its file, before it had their replacement.
    DiscardedRows,
    /// The node has sent or received a message that breaks this rule.
    BrokeRule(&'static str),
    /// The result of a reform.
    Reformed(Result<(), proto::ReformError>),
    /// A change of the voters was submitted or refused.
    VotersPlanned(Result<(), proto::VotersError>),
}

/// One incarnation of a node.
#[derive(Debug)]
pub(crate) struct Node {
    me: NodeInstance,
    random: Random,
    state: Option<State>,
    /// The time of the boot, and the rate of the node's clock in thousandths of the world's rate.
    clock: (Duration, u32),
    up: BTreeSet<NodeInstance>,
    disk: Option<Saved>,
    backup: Option<Saved>,
    saving: Option<(Duration, Save)>,
    slow_save: Duration,
    slow_saves: Duration,
    has_file: bool,
    /// The pending commands, by the state machine's number.
    commands: BTreeSet<u64>,
    paused: Option<(Duration, Vec<InputOf<Self>>)>,
    view: Option<View>,
    /// The last view of this incarnation, or of an earlier one with the same file.
    seen: Option<View>,
    lease: Duration,
    led: Option<(Group, u64)>,
    /// The pending writes by the state machine's number, each with the test's number and the lock that it takes, if any.
    writes: BTreeMap<u64, (u64, Option<u8>)>,
    reads: Vec<(u64, u64)>,
    held: BTreeMap<u64, (u8, Group)>,
}

type Outputs = Vec<OutputOf<Node>>;

impl Node {
    /// The state machine, once the node has booted.
    #[must_use]
    pub(crate) const fn state(&self) -> Option<&State> {
        self.state.as_ref()
    }

    /// The snapshot that readers see.
    #[must_use]
    pub(crate) const fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    /// Whether any write or read is pending.
    #[must_use]
    pub(crate) fn is_waiting(&self) -> bool {
        !self.writes.is_empty() || !self.reads.is_empty() || !self.commands.is_empty()
    }

    /// The locks that the program would be told it holds at the world's time `now`.
    pub(crate) fn holds(&self, now: Duration) -> impl Iterator<Item = (u8, Group)> {
        self.held.values().copied().filter(move |_| self.local(now) < self.lease)
    }

    fn local(&self, now: Duration) -> Duration {
        now.saturating_sub(self.clock.0) * self.clock.1 / 1000
    }

    fn boot(&mut self, now: Duration, list: &[usize], disk: Disk, outputs: &mut Outputs) {
        self.disk = match disk {
            Disk::None | Disk::Wiped => None,
            Disk::Kept => self.disk.take(),
            Disk::Backup => self.backup.clone(),
        };
        self.has_file = disk != Disk::None;
        self.seen = self.seen.take().filter(|_| disk == Disk::Kept);
        let (file, list) = ((disk != Disk::None).then(|| self.disk.clone()), names(list));
        let setup =
            Setup { me: self.me.clone(), list, file, seed: self.random.number(), sizes: SIZES };
        self.clock = (now, *self.random.pick(&[900, 1000, 1100]).expect("a rate"));
        self.state = Some(State::new(Duration::ZERO, setup));
        for peer in self.up.clone() {
            self.take(now, Input::NodeUp(peer), outputs);
        }
    }

    fn take(&mut self, now: Duration, input: InputOf<Self>, outputs: &mut Outputs) {
        let input = match input {
            Input::Command(command) => return self.on_command(now, command, outputs),
            Input::Received { from, message } => {
                for message in batch::read(&message).expect("a batch") {
                    self.tell(now, KitInput::Received { from: &from, message }, outputs);
                }
                return;
            }
            Input::NodeUp(peer) => {
                self.up.insert(peer.clone());
                KitInput::Up { home: AnyPid::unbound(peer, 0), version: 1 }
            }
            Input::NodeDown(peer) => {
                self.up.remove(&peer);
                return self.tell(now, KitInput::Down(&peer), outputs);
            }
            Input::Elapsed => {
                if let Some((_, save)) = self.saving.take_if(|(at, _)| *at <= now) {
                    self.store(save);
                    self.act(now, outputs, State::saved);
                }
                KitInput::Elapsed
            }
        };
        self.tell(now, input, outputs);
    }

    fn on_command(&mut self, now: Duration, command: Command, outputs: &mut Outputs) {
        match command {
            Command::Boot(list, disk) => self.boot(now, &list, disk, outputs),
            Command::Transfer(number, from, to) => {
                self.write(now, number, (from != to).then_some([from, to]), None, outputs);
            }
            Command::Count(number) => self.count(now, number),
            Command::LimitReplicas(count) => {
                self.state.iter_mut().for_each(|it| it.limit_replicas(count));
            }
            Command::SetVoters(list) => {
                let planned = self.set_voters(now, &list).map(Event::VotersPlanned);
                outputs.extend(planned.map(Output::Event));
            }
            Command::SlowSaves(span) => self.slow_saves = span,
            Command::Lock(number, key) => self.write(now, number, None, Some(key), outputs),
            Command::Read(number) => {
                let local = self.local(now);
                if let Some(state) = &mut self.state {
                    self.reads.push((state.read(local), number));
                    outputs.push(Output::Event(Event::Reads(number)));
                }
            }
            Command::Unlock => {
                let taking =
                    self.writes.iter().filter(|(_, (_, lock))| lock.is_some()).map(|(it, _)| *it);
                for number in std::mem::take(&mut self.held).into_keys().chain(taking) {
                    self.state.iter_mut().for_each(|state| state.release(number));
                }
            }
            Command::Pause(span) => return self.paused = Some((now + span, Vec::new())),
            Command::SlowDisk(span) => self.slow_save = span,
            Command::BackUp => self.backup = self.disk.clone(),
            Command::Leave => self.tell(now, KitInput::Leaving, outputs),
            Command::ClaimReform => {
                let attempt = self.act(now, outputs, State::reform_by_agreement);
                let outcome = attempt.filter(|it| *it != Ok(false)).map(|it| it.map(drop));
                outputs.extend(outcome.map(|outcome| Output::Event(Event::Reformed(outcome))));
            }
            Command::Reform => {
                let reformed = self.act(now, outputs, State::reform);
                outputs.extend(reformed.map(|reformed| Output::Event(Event::Reformed(reformed))));
            }
        }
        self.act(now, outputs, State::step);
    }

    fn write(
        &mut self,
        now: Duration,
        number: u64,
        accounts: Option<[u8; 2]>,
        lock: Option<u8>,
        outputs: &mut Outputs,
    ) {
        let local = self.local(now);
        // A guest sees no rows. So it moves no money, and learns that a lock is taken from the conflict.
        let accounts = accounts.filter(|_| self.view.is_some());
        let view = self.view.clone().or_else(|| self.guest_view());
        let (Some(state), Some(View { rows, index, group })) = (&mut self.state, &view) else {
            return;
        };
        if state.client_group() != Some(*group)
            || lock.is_some_and(|key| rows.get(LOCKS, &[key]).is_some())
        {
            return;
        }
        let moves = accounts.into_iter().flatten().zip([-1, 1]);
        let mut puts: Vec<_> = moves
            .map(|(it, by)| (ACCOUNTS, vec![it], rows.get(ACCOUNTS, &[it]).map_or(0, balance) + by))
            .collect();
        puts.extend(lock.map(|key| (LOCKS, vec![key], 0)));
        let reads = puts.iter().map(|(table, key, _)| Read::Key {
            table,
            key,
            is_there: rows.get(table, key).is_some(),
        });
        let (done, values) =
            (number.to_be_bytes(), puts.iter().map(|it| it.2.to_le_bytes()).collect::<Vec<_>>());
        let write = |table, key, value| Write {
            table,
            key,
            value: Some(value),
            form: 0,
            is_owned: table == LOCKS,
        };
        let writes = puts
            .iter()
            .zip(&values)
            .map(|((table, key, _), value)| write(*table, &key[..], &value[..]));
        // Some writes are long enough to be sent in fragments.
        let padding = vec![0; if number.is_multiple_of(16) { 400 } else { 0 }];
        let writes =
            writes.chain(lock.is_none().then(|| write(DONE, &done[..], &padding[..]))).collect();
        let mut change = batch::encode(&Change { at: *index, reads: reads.collect(), writes });
        change.extend(number.is_multiple_of(2).then_some(wire::RETRY));
        if let Some(own) = state.write(local, Bytes::from(change), lock.is_some()) {
            self.writes.insert(own, (number, lock));
            outputs.extend(lock.is_none().then_some(Output::Event(Event::Asked(number))));
        }
    }

    /// Returns `None` if the node cannot make the call.
    fn set_voters(
        &mut self,
        now: Duration,
        list: &[usize],
    ) -> Option<Result<(), proto::VotersError>> {
        let local = self.local(now);
        let View { rows, index, .. } = self.view.as_ref()?;
        let state = self.state.as_mut()?;
        let row = rows.get(ROSTER, &[]);
        let roster = match state.plan_voters(&Roster::read(row), &names(list)) {
            Ok(roster) => batch::encode(&roster),
            Err(refusal) => return Some(Err(refusal)),
        };
        let wanted: Vec<_> = list.iter().map(|it| u8::try_from(*it).expect("few nodes")).collect();
        let write =
            |table, value| Write { table, key: &[], value: Some(value), form: 0, is_owned: false };
        let change = Change {
            at: *index,
            reads: vec![Read::Key { table: ROSTER, key: &[], is_there: row.is_some() }],
            writes: vec![write(ROSTER, &roster[..]), write(WANTED, &wanted[..])],
        };
        self.commands.extend(state.write(local, batch::encode(&change).into(), false));
        Some(Ok(()))
    }

    /// On a guest, the last entry that it has heard of, without rows.
    fn guest_view(&self) -> Option<View> {
        let guest = self.state.as_ref()?.guest_status()?;
        Some(View { rows: Rows::default(), index: guest.index, group: guest.group })
    }

    fn count(&mut self, now: Duration, number: u64) {
        let local = self.local(now);
        // A node knows the members once it has caught up, and a guest once it sees the leader.
        let is_informed = |state: &&mut State| {
            self.view.is_some() || state.guest_status().is_some_and(|guest| guest.leader.is_some())
        };
        let Some(state) = self.state.as_mut().filter(is_informed) else { return };
        let key = number.to_be_bytes();
        let addition =
            Write { table: ADDITIONS, key: &key, value: Some(&[]), form: 0, is_owned: false };
        let (writes, command) = match number % 16 {
            0 => (Vec::new(), wire::Command::Clear(vec![COUNTER, ADDITIONS])),
            1 => (Vec::new(), wire::Command::Drop(vec![COUNTER, ADDITIONS])),
            _ => (
                vec![addition],
                wire::Command::Add { table: COUNTER, key: &[], amount: 1, form: 0 },
            ),
        };
        let bytes = batch::encode(&(Change { writes, ..Change::default() }, command));
        self.commands.extend(state.command(local, bytes.into()));
    }

    fn tell(&mut self, now: Duration, input: KitInput<'_>, outputs: &mut Outputs) {
        self.act(now, outputs, |state, now, outbox| state.handle(now, input, outbox));
    }

    fn act<T>(
        &mut self,
        now: Duration,
        outputs: &mut Outputs,
        act: impl FnOnce(&mut State, Duration, &mut Vec<KitOutput<proto::Event>>) -> T,
    ) -> Option<T> {
        let (local, mut outbox) = (self.local(now), Vec::new());
        let state = self.state.as_mut()?;
        let before = state.status();
        let group_before = state.group();
        let had_rows = has_rows(state);
        let outcome = act(state, local, &mut outbox);
        let status = state.status();
        if state.is_guest() {
            self.view = None;
        }
        let Config { voters, new_voters, .. } = &status.config;
        let staying = if new_voters.is_empty() { voters } else { new_voters };
        if status.leader == Some(status.id)
            && status.config != before.config
            && !staying.contains(&status.id)
        {
            outputs.push(Output::Event(Event::RemovedItself));
        }
        if had_rows && state.group() != group_before && !has_rows(state) {
            outputs.push(Output::Event(Event::DiscardedRows));
        }
        let led = status
            .group
            .filter(|_| status.leader == Some(status.id))
            .map(|group| (group, status.term));
        // A leader that was elected by its own vote alone sends nothing until that vote is saved.
        if let Some((group, term)) =
            led.filter(|_| led != self.led && !outbox.iter().any(is_save) && self.saving.is_none())
        {
            outputs.push(Output::Event(Event::Leads(group, term, status.id)));
            self.led = led;
        }
        for output in outbox {
            match output {
                KitOutput::Send { to, bytes } => {
                    let broken = wire_checks::unsaved_claim(&bytes, self.disk.as_ref())
                        .filter(|_| self.has_file);
                    outputs.extend(broken.map(|rule| Output::Event(Event::BrokeRule(rule))));
                    outputs.extend(
                        to.into_iter().map(|to| Output::Send { to, message: bytes.clone() }),
                    );
                }
                KitOutput::Refuse { why, .. } => panic!("a message is refused: {why}"),
                KitOutput::Event(event) => {
                    outputs.extend(self.on_event(now, event).into_iter().map(Output::Event));
                }
            }
        }
        Some(outcome)
    }

    fn on_event(&mut self, now: Duration, event: proto::Event) -> Vec<Event> {
        match event {
            proto::Event::View(view) => {
                let sum = imbalance(&view.rows);
                let shown = Event::Shown(view.group, view.index, hash(&view.rows), sum);
                let before = self.seen.replace(view.clone()).filter(|it| it.group != view.group);
                let dropped = before.and_then(|before| dropped(&before.rows, &view.rows));
                self.view = Some(view);
                return [shown].into_iter().chain(dropped.map(Event::Dropped)).collect();
            }
            proto::Event::Answer(own, answer) => {
                return self.on_answer(own, answer).into_iter().collect();
            }
            proto::Event::Read { ticket, is_fresh } => {
                let view = self.view.clone().or_else(|| self.guest_view());
                let seen = view.filter(|_| is_fresh).map(|view| (view.group, view.index));
                return self
                    .reads
                    .extract_if(.., |it| it.0 <= ticket)
                    .map(|it| Event::Fresh(it.1, seen))
                    .collect();
            }
            proto::Event::Lease(until) => self.lease = until,
            proto::Event::Lost(own) => {
                return self
                    .held
                    .remove(&own)
                    .map(|(key, _)| Event::Lost(key))
                    .into_iter()
                    .collect();
            }
            proto::Event::Save(mut save) => {
                // A snapshot that is deferred may never reach the disk.
                let may_defer = self.state.as_ref().is_some_and(State::may_defer_snapshot);
                save.snapshot.take_if(|_| may_defer && self.random.chance(500));
                let takes =
                    self.random.between(Duration::from_micros(100), Duration::from_millis(30));
                assert!(self.saving.is_none(), "one save at a time");
                let is_used = |snapshot: &Snapshot| snapshot.head.sessions.begun > 0;
                let empties_file = self.disk.as_ref().is_some_and(|disk| is_used(&disk.snapshot))
                    && save.snapshot.as_ref().is_some_and(|snapshot| !is_used(snapshot));
                self.saving = Some((
                    now + takes + self.slow_saves + std::mem::take(&mut self.slow_save),
                    *save,
                ));
                return empties_file.then_some(Event::DiscardedRows).into_iter().collect();
            }
            proto::Event::Halted(_) => self.view = None,
            proto::Event::Apart(_)
            | proto::Event::OtherGroup(_)
            | proto::Event::Leader(_)
            | proto::Event::Leaving => {}
        }
        Vec::new()
    }

    fn on_answer(&mut self, own: u64, answer: Answer) -> Option<Event> {
        if self.commands.contains(&own) {
            self.commands.retain(|number| *number != own || answer == Answer::Unknown);
            return None;
        }
        let (number, lock) = *self.writes.get(&own).expect("one answer to each write");
        if answer != Answer::Unknown {
            self.writes.remove(&own);
        }
        let committed = |index| {
            let Some(view) = self.view.clone().or_else(|| self.guest_view()) else {
                // A guest that has just become a replica shows no rows until it is up to date.
                let status =
                    self.state.as_ref().map(State::status).filter(|it| it.applied >= index);
                return status.and_then(|it| it.group).expect("the replica has the write");
            };
            assert!(view.index >= index, "a writer reads its own write");
            view.group
        };
        match (answer, lock) {
            (Answer::Done(Outcome::Committed(index)), Some(key)) => {
                let group = committed(index);
                self.held.insert(own, (key, group));
                Some(Event::Granted(key, group, index))
            }
            (_, Some(_)) => None,
            (Answer::Done(Outcome::Committed(index)), None) => {
                Some(Event::Committed(number, committed(index), index))
            }
            (Answer::Done(_) | Answer::NotSent, None) => Some(Event::Refused(number)),
            (Answer::Unknown, None) => Some(Event::Unknown(number)),
            (Answer::Forgotten, None) => Some(Event::Forgotten(number)),
        }
    }

    /// Applies a save to the simulated disk, as the real code does to its file.
    fn store(&mut self, Save { identity, kept, entries, snapshot }: Save) {
        let (old, mut log) =
            self.disk.take().map(|it| (it.snapshot, it.entries)).unwrap_or_default();
        let mut log: BTreeMap<_, _> = (old.head.last.index + 1..=kept).zip(log.drain(..)).collect();
        log.extend((kept + 1..).zip(entries));
        let snapshot = snapshot.unwrap_or(old);
        let log = log.split_off(&(snapshot.head.last.index + 1));
        assert!(
            log.keys().copied().eq((snapshot.head.last.index + 1..).take(log.len())),
            "the log has a gap"
        );
        self.disk = Some(Saved { identity, snapshot, entries: log.into_values().collect() });
    }
}

fn names(list: &[usize]) -> Vec<NodeId> {
    list.iter().map(|node| format!("n{node}@sim").parse().expect("a name")).collect()
}

fn has_rows(state: &State) -> bool {
    state.snapshot().is_some_and(|snapshot| snapshot.head.sessions.begun > 0)
}

const fn is_save(output: &KitOutput<proto::Event>) -> bool {
    matches!(output, KitOutput::Event(proto::Event::Save(_)))
}

/// Returns a write that is in the earlier rows but not in the later ones.
fn dropped(earlier: &Rows, later: &Rows) -> Option<u64> {
    let row =
        earlier.within(DONE, Span::default()).find(|it| later.get(DONE, it.key()).is_none())?;
    Some(u64::from_be_bytes(row.key().try_into().expect("a number")))
}

/// The sum of the balances, plus the difference between the counter and the number of its additions.
fn imbalance(rows: &Rows) -> i64 {
    let balances: i64 = rows.within(ACCOUNTS, Span::default()).map(|row| balance(&row)).sum();
    let counter =
        rows.get(COUNTER, &[]).map(|row| decode_kept::<i64>(row.value(), 0).expect("a number"));
    let additions = rows.within(ADDITIONS, Span::default()).map(|_| 1).sum::<i64>();
    balances + counter.unwrap_or(0) - additions
}

fn balance(row: &Row) -> i64 {
    i64::from_le_bytes(row.value().try_into().expect("a balance"))
}

/// Hashes all rows, and when each table was last written.
fn hash(rows: &Rows) -> u64 {
    let mix =
        |hash: u64, number: u64| (hash ^ number).wrapping_mul(0x0100_0000_01b3).rotate_left(29);
    rows.tables().fold(0, |hash, table| {
        let hash = mix(mix(hash, table.written), table.bytes as u64);
        table
            .rows
            .from(&[])
            .fold(hash, |hash, row| mix(hash, xxhash_rust::xxh3::xxh3_64(row.bytes())))
    })
}

impl Machine for Node {
    type Message = Bytes;
    type Command = Command;
    type Event = Event;

    fn new(me: NodeInstance, seed: u64) -> Self {
        let (up, writes, reads, held) = Default::default();
        let (state, disk, backup, saving, paused, view, seen, led) = Default::default();
        let (random, clock, slow_save, lease) =
            (Random::new(seed), (Duration::ZERO, 1000), Duration::ZERO, Duration::ZERO);
        Self {
            me,
            random,
            state,
            clock,
            up,
            disk,
            backup,
            saving,
            slow_save,
            slow_saves: Duration::ZERO,
            has_file: false,
            commands: BTreeSet::new(),
            paused,
            view,
            seen,
            lease,
            led,
            writes,
            reads,
            held,
        }
    }

    /// A save that was in progress during the crash may or may not have reached the disk.
    fn recover(me: NodeInstance, seed: u64, mut before: Self) -> Self {
        if let Some((_, save)) = before.saving.take().filter(|_| before.random.chance(500)) {
            before.store(save);
        }
        Self { disk: before.disk, backup: before.backup, seen: before.seen, ..Self::new(me, seed) }
    }

    fn handle(&mut self, now: Duration, input: InputOf<Self>, outputs: &mut Outputs) {
        match self.paused.take() {
            Some((until, mut waiting)) if now < until => {
                waiting.extend(Some(input).filter(|input| !matches!(input, Input::Command(_))));
                self.paused = Some((until, waiting));
            }
            paused => {
                for input in paused.into_iter().flat_map(|(_, waiting)| waiting).chain([input]) {
                    self.take(now, input, outputs);
                }
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        if let Some((until, _)) = &self.paused {
            return Some(*until);
        }
        let of_world =
            |local: Duration| self.clock.0 + local * 1000 / self.clock.1 + Duration::from_nanos(2);
        let own = self.state.as_ref().and_then(State::deadline).map(of_world);
        own.into_iter().chain(self.saving.as_ref().map(|(at, _)| *at)).min()
    }

    fn dump(&self) -> String {
        let Some(state) = &self.state else { return "not booted".to_owned() };
        let (status, halt, cause, writes) =
            (state.status(), state.halt(), state.cause(), &self.writes);
        let all = if std::env::var_os("STARLINGS_DUMP").is_some() {
            format!("\n{state:?}")
        } else {
            String::new()
        };
        format!(
            "{status:?}, halt {halt:?}, {cause}; waits for {writes:?}, holds {:?}{all}",
            self.held
        )
    }
}
