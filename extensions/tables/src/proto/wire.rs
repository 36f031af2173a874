//! What nodes send each other, and what the log and the file hold. All of it is frozen, and only grows at its end.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::{self, Batch, Message, Need};
use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::Form;

use super::roster::Roster;

/// The number of a [`Hello`].
pub const HELLO: u32 = 3;

/// The number of a [`Route`] with a [`Body`].
pub const MEMBER: u32 = 4;

/// The number of a fragment of a long message.
pub const FRAGMENT: u32 = 6;

/// The number of a [`Route`] with a message from or to a guest, which is a node without a replica.
pub const GUEST: u32 = 7;

/// The number of an [`Op::Write`] whose [`Change`] is followed by a [`Command`].
pub const COMMAND_OP: u32 = 6;

/// No operation has this number. A node announces it to show that it knows the rows of durable actors.
const ROWS_OP: u32 = 7;

/// The highest number of an [`Op`] that this build knows.
pub const OP_MAX: u32 = ROWS_OP;

/// One memory of one node: the hash of the node's name, and 32 random bits.
///
/// The hash shows the leader whose place a new member takes, so the log needs no table of names.
pub type MemberId = u64;

/// One history of tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Random. A group that is reformed hands it on.
    pub family: u64,
    /// When it began: microseconds of the founder's wall clock, and later than the group that it was made of.
    pub began: u64,
    /// 0 at the founding. Otherwise its upper half tells groups apart that have the same family and beginning, and its lower
    /// half is the *lineage*, which a group shares with those that it supersedes. A renamed node's group has that node's new id.
    pub salt: u64,
}

impl Group {
    /// Whether `reform` or a restore has made this group to replace another. A random salt, as in some files of format 3,
    /// begins a new lineage.
    pub(super) fn supersedes(self, other: Self) -> bool {
        (self.began, self.salt) > (other.began, other.salt) && self.lineage() == other.lineage()
    }

    /// Returns a salt with which a later group supersedes this one.
    pub(crate) fn successor_salt(self, random: u64) -> u64 {
        (random | 1) << 32 | u64::from(self.lineage())
    }

    const fn lineage(self) -> u32 {
        (if self.salt == 0 { self.family } else { self.salt }) as u32
    }
}

/// Returns the index at which a group continues a log that ends at `last`. No group commits an entry every microsecond, so the
/// time at which it `began` is above the versions of all lost writes. Members refuse indexes above twice the limit.
pub(crate) fn first_index(began: u64, last: u64) -> u64 {
    began.min(1 << 61).max(last + 1)
}

/// A place in the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The term of the entry.
    pub term: u64,
    /// Its index; the first has 1.
    pub index: u64,
}

/// The members of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Those that vote.
    pub voters: Vec<MemberId>,
    /// During a change, those that will; each decision then takes a majority of both.
    pub new_voters: Vec<MemberId>,
    /// Those that only hold a copy.
    pub learners: Vec<MemberId>,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A leader begins this term.
    Term(u64),
    /// The members change.
    Config(Config),
    /// Batches of [`Op`]s.
    Ops(Vec<Bytes>),
}

/// How far a member's file had come: it tells a file from a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Random, for each time that the file is opened.
    pub start: u64,
    /// How often it was saved, in all.
    pub saves: u64,
}

/// What a node says of itself: when a session begins, at each change, and each second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Increases with each hello of an incarnation.
    pub serial: u64,
    /// Whether the sender lacks the receiver's.
    pub asks: bool,
    /// The voters that its program lists, or those of a roster that replaces that list, in order; none if it keeps tables of its own.
    pub list: Vec<NodeId>,
    /// Where it stands.
    pub standing: Standing,
    /// The highest number of an operation that it knows.
    pub op_max: u32,
    /// Its file as it was opened.
    pub opened: Mark,
    /// The latest that it has heard of the files of others.
    pub marks: Vec<(MemberId, Mark)>,
}

/// Follows a [`Hello`] in its message.
///
/// A node that is about to leave or to reform must know what the others are about to do. An earlier hello cannot tell it, so
/// it begins a new *round*, and waits for hellos that acknowledge that round.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HelloTail {
    pub(super) is_leader: bool,
    /// Whether the node is shutting down.
    pub(super) is_leaving: bool,
    /// Whether it is shutting down, but stays for now because its group needs it.
    pub(super) must_stay: bool,
    /// Whether it has been asked to reform the group.
    pub(super) claims_reform: bool,
    /// Its latest round, which was higher than any that it had heard of.
    pub(super) round: u64,
    /// The rounds of the other nodes that are leaving or claim a reform.
    pub(super) acknowledged: Vec<(MemberId, u64)>,
    /// Whether it is shutting down, and is connected to a voter's node that has restarted. The others may not have met that
    /// node yet, and must not take the situation for a shutdown of the whole cluster.
    pub(super) sees_restarted_voter: bool,
    pub(super) leadership: Option<Leadership>,
    pub(super) is_guest: bool,
    /// The roster in its replica, which follows the tail in the message. It is encoded as an `Option`, but always sent.
    #[serde(skip)]
    pub(super) roster: Option<Roster>,
    /// These follow the roster.
    #[serde(skip)]
    pub(super) flags: HelloFlags,
}

/// The end of a hello.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HelloFlags {
    pub(super) has_full_disk: bool,
    /// Whether it has halted because its group was superseded. It still takes part in a reform.
    pub(super) is_superseded: bool,
    /// Whether it would found a group without asking any other node, if it restarted without its rows.
    pub(super) may_bootstrap_alone: bool,
}

/// What a leader tells all nodes about its group, including those that have no replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leadership {
    pub(super) term: u64,
    pub(super) config: Config,
    /// All members. No node reads this field, but it is part of the encoding.
    pub(super) upgraded: Vec<MemberId>,
    /// Whether the group has no room for another replica.
    pub(super) is_full: bool,
}

/// A message between a guest and the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum GuestMessage {
    /// A `Submit` or a `Read` of the guest.
    Request(Body),
    Report(Report),
}

/// What a guest would see of its own sessions if it had applied the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    /// The last entry that the leader has applied.
    pub(super) index: u64,
    /// Only those that the guest has begun.
    pub(super) sessions: Sessions,
    /// Whether the group may have dropped the outcomes of an ended session.
    pub(super) may_have_forgotten: bool,
}

/// Where a node stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Its id.
    pub id: MemberId,
    /// Its group, once it has founded one or was invited.
    pub group: Option<Group>,
    /// Whether it has never had an operation of that group.
    pub is_blank: bool,
    /// While it knows no leader: the end of its log.
    pub stalled_at: Option<Position>,
    /// The last term in which it stopped leading.
    pub resigned: u64,
    /// Whether it takes no part any more.
    pub has_halted: bool,
    /// Whether it has waited for its file for 5 s.
    pub is_stuck: bool,
}

/// The head of each message between members. One for another group or id is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The group of the sender.
    pub group: Group,
    /// The sender.
    pub from: MemberId,
    /// The receiver.
    pub to: MemberId,
    /// How often the sender has saved its file.
    pub saves: u64,
}

/// A message between members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Would the receiver vote for the sender in this term?
    PreVote { number: u64, term: u64, last: Position },
    /// The answer, with the term of its sender.
    PreVoted { number: u64, term: u64, is_granted: bool },
    /// A candidate asks for a vote.
    Vote { term: u64, last: Position },
    /// The answer.
    Voted { term: u64, is_granted: bool },
    /// Entries of the leader, or its heartbeat.
    Append(Append),
    /// The answer.
    Appended(Appended),
    /// A part of the leader's snapshot.
    Piece(Piece),
    /// The number of pieces that have arrived in a row.
    Pieces { transfer: u64, count: u64 },
    /// A batch of operations, for the leader.
    Submit(Bytes),
    /// Which entry must a copy have applied to know all that was acknowledged? This renews the session.
    Read { number: u64, session: Option<u64> },
    /// The answer.
    ReadAt { number: u64, index: u64 },
}

/// Entries of the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// Its term.
    pub term: u64,
    /// The last entry that is committed.
    pub commit: u64,
    /// The last entry that it has saved.
    pub saved: u64,
    /// What the answer repeats; `None` if none is wanted.
    pub echo: Option<Echo>,
    /// The entry before these.
    pub before: Position,
    /// The entries.
    pub entries: Vec<Entry>,
}

/// Tells which [`Append`] an answer is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Echo {
    /// The latest round in which the leader has itself confirmed.
    pub round: u64,
    /// How often it has gone back for this follower.
    pub rewinds: u64,
}

/// What a follower has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended {
    /// Its term.
    pub term: u64,
    /// The last entry that it has saved.
    pub last: Position,
    /// The last entry that it knows to be committed.
    pub commit: u64,
    /// Whether it had the entry before those that were sent.
    pub has_fitted: bool,
    /// That of the [`Append`].
    pub echo: Echo,
}

/// A part of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// The term of the leader.
    pub term: u64,
    /// Rises with each transfer of the term.
    pub transfer: u64,
    /// Its place among the pieces, from 0.
    pub number: u64,
    /// Whether no other follows.
    pub is_last: bool,
    /// The next bytes of the records.
    pub bytes: Bytes,
}

/// A snapshot, but for its rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The last entry that it covers.
    pub last: Position,
    /// The members then.
    pub config: Config,
    /// The sessions then.
    pub sessions: Sessions,
    /// Each table, and the last entry that changed it.
    pub tables: Vec<(String, u64)>,
}

/// The sessions of all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sessions {
    /// How many have begun: each has the count of its time as its number.
    pub begun: u64,
    /// Those that go on.
    pub open: OrdMap<u64, Session>,
    /// The latest that have ended, oldest first, for nodes that have yet to learn their outcomes.
    pub ended: Vec<Session>,
}

/// The requests of one incarnation of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Random: by this its node knows it.
    pub token: u64,
    /// The member that has begun it.
    pub member: MemberId,
    /// Its node has the outcomes of all requests with lower numbers.
    pub floor: u64,
    /// What became of the others.
    pub outcomes: OrdMap<u64, Outcome>,
}

/// What became of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The entry with this index applied it. For a [`Command::Add`], the number is the bits of the sum instead.
    Committed(u64),
    /// Something that it had read has changed.
    Conflict,
    /// Its node gave it up before it came.
    Cancelled,
}

/// Which request of which session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The session.
    pub session: u64,
    /// The number of the request.
    pub number: u64,
    /// See [`Session::floor`].
    pub floor: u64,
}

/// One operation of the log: a message of a batch, numbered from 1 in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op<'a> {
    /// Opens a session, unless an open one has this token: the token, and the member.
    Begin(u64, MemberId),
    /// Applies an encoded [`Change`] if its reads still hold.
    Write(Request, &'a [u8]),
    /// The request is never applied, unless it has been.
    Cancel(Request),
    /// Ends a session, and removes its rows.
    End(u64),
    /// Removes the rows of the request with this number.
    Release(Request, u64),
}

/// A transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<'a> {
    /// The last entry that its reads have seen.
    pub at: u64,
    /// What it has read.
    #[serde(borrow)]
    pub reads: Vec<Read<'a>>,
    /// What it writes.
    #[serde(borrow)]
    pub writes: Vec<Write<'a>>,
}

/// What a transaction has read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Read<'a> {
    /// One key, and whether it had a row.
    Key {
        table: &'a str,
        #[serde(with = "serde_bytes")]
        key: &'a [u8],
        is_there: bool,
    },
    /// The keys from one on and before another one, and how many rows they had.
    Range {
        table: &'a str,
        #[serde(with = "serde_bytes")]
        from: &'a [u8],
        #[serde(borrow, with = "serde_bytes")]
        to: Option<&'a [u8]>,
        count: u32,
    },
    /// So much of a table that no row of it may change.
    Table { table: &'a str },
}

/// What a transaction does to one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write<'a> {
    /// The table.
    pub table: &'a str,
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: &'a [u8],
    /// The value; `None` removes the row.
    #[serde(borrow, with = "serde_bytes")]
    pub value: Option<&'a [u8]>,
    /// What kinds the parts of the value are of.
    pub form: Form,
    /// Whether the row goes when the request is released, or its session ends.
    pub is_owned: bool,
}

/// A change that a list of writes cannot express. It is applied together with the [`Change`] before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command<'a> {
    /// Adds to the `i64` in a row, or to 0 if there is none. A row of another form, or an overflow, is a conflict.
    Add {
        table: &'a str,
        #[serde(with = "serde_bytes")]
        key: &'a [u8],
        amount: i64,
        form: Form,
    },
    /// Removes all rows of these tables.
    Clear(#[serde(borrow)] Vec<&'a str>),
    /// Removes these tables.
    Drop(#[serde(borrow)] Vec<&'a str>),
}

/// A decoded [`Op::Write`].
pub(super) struct Transaction<'a> {
    pub(super) change: Change<'a>,
    pub(super) command: Option<Command<'a>>,
    /// Whether its bytes end with [`RETRY`].
    pub(super) is_retry: bool,
}

/// The byte after a write whose transaction has conflicted before. It does not change what the write does.
pub const RETRY: u8 = 1;

impl<'a> Transaction<'a> {
    /// Decodes the bytes of a write that has this number as an operation.
    pub(super) fn read(number: u32, bytes: &'a [u8]) -> Option<Self> {
        let (change, rest) = postcard::take_from_bytes(bytes).ok()?;
        let (command, rest) = match number {
            COMMAND_OP => {
                postcard::take_from_bytes(rest).map(|(it, rest)| (Some(it), rest)).ok()?
            }
            _ => (None, rest),
        };
        Some(Self { change, command, is_retry: rest.first() == Some(&RETRY) })
    }
}

impl<'a> Op<'a> {
    /// Appends it to a batch.
    pub fn write(&self, to: &mut Batch) {
        let (number, body) = self.encode();
        to.push(number, Need::Required, &body);
    }

    /// Appends a write whose bytes end with a [`Command`].
    pub(super) fn write_command(&self, to: &mut Batch) {
        to.push(COMMAND_OP, Need::Required, &self.encode().1);
    }

    fn encode(&self) -> (u32, Vec<u8>) {
        match *self {
            Self::Begin(token, member) => (1, batch::encode(&(token, member))),
            Self::Write(Request { session, number, floor }, change) => {
                let mut body = Vec::with_capacity(30 + change.len());
                for field in [session, number, floor] {
                    batch::put_number(&mut body, field);
                }
                body.extend(change);
                (2, body)
            }
            Self::Cancel(request) => (3, batch::encode(&request)),
            Self::End(session) => (4, batch::encode(&session)),
            Self::Release(request, holder) => (5, batch::encode(&(request, holder))),
        }
    }

    /// The operation in a message; `None` if it is malformed, or of a later build.
    #[must_use]
    pub fn read(message: &Message<'a>) -> Option<Self> {
        match message.number {
            1 => message.read().map(|((token, member), _)| Self::Begin(token, member)),
            2 | COMMAND_OP => message.read().map(|(request, change)| Self::Write(request, change)),
            3 => message.read().map(|(request, _)| Self::Cancel(request)),
            4 => message.read().map(|(session, _)| Self::End(session)),
            5 => message.read().map(|((request, holder), _)| Self::Release(request, holder)),
            _ => None,
        }
    }
}

impl Session {
    /// Whether the request with this number has had its outcome.
    #[must_use]
    pub fn has_done(&self, number: u64) -> bool {
        number < self.floor || self.outcomes.contains_key(&number)
    }
}

impl Entry {
    /// The approximate size in bytes, in memory, in a message and in the file.
    #[must_use]
    pub fn weight(&self) -> u64 {
        let ops = match self {
            Self::Ops(batches) => batches.iter().map(|batch| batch.len() + 32).sum(),
            Self::Term(_) | Self::Config(_) => 0,
        };
        64 + ops as u64
    }
}

impl Config {
    /// Whether the members for which something holds are a majority, during a change of both sets of voters.
    pub fn is_quorum(&self, holds: impl Fn(MemberId) -> bool) -> bool {
        let is_most =
            |ids: &[MemberId]| 2 * ids.iter().filter(|id| holds(**id)).count() > ids.len();
        is_most(&self.voters) && (self.new_voters.is_empty() || is_most(&self.new_voters))
    }

    /// Whether a member votes.
    #[must_use]
    pub fn is_voter(&self, id: MemberId) -> bool {
        self.voters.contains(&id) || self.new_voters.contains(&id)
    }

    /// Whether there is no member but this one.
    #[must_use]
    pub fn is_only(&self, id: MemberId) -> bool {
        self.members().eq([id])
    }

    /// All members, each once.
    pub fn members(&self) -> impl Iterator<Item = MemberId> {
        let new = self.new_voters.iter().filter(|id| !self.voters.contains(id));
        self.voters.iter().chain(new).chain(&self.learners).copied()
    }
}

#[cfg(test)]
mod tests;
