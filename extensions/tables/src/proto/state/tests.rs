//! Tests of rules whose violation shows only after a rare order of messages, which the simulation misses. Each test plays
//! that order to one of three voters.

use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_runtime::{AnyPid, Incarnation};

use super::*;
use crate::proto::Save;
use crate::proto::store::Snapshot;
use crate::proto::wire::{
    Append, Appended, Body, Change, Echo, Entry, HELLO, Hello, HelloFlags, MEMBER, OP_MAX,
    Position, Route, Write,
};

const GROUP: Group = Group { family: 1, began: 1, salt: 0 };

/// The end of the log in the file.
const LAST: Position = Position { term: 1, index: 1 };

/// The indices of the other voters in the list.
const B: usize = 1;
const C: usize = 2;

/// The first voter, just restarted from its file.
struct Restarted {
    state: State,
    now: Duration,
    voters: [(NodeInstance, MemberId); 3],
    /// The outputs since they were last read.
    outbox: Outbox,
}

impl Restarted {
    fn new() -> Self {
        let voters = ["a@h", "b@h", "c@h"].map(|name| {
            let node: NodeId = name.parse().unwrap();
            let id = new_id(&node, &mut Random(1));
            (NodeInstance { node, incarnation: Incarnation(7) }, id)
        });
        let list: Vec<_> = voters.iter().map(|(instance, _)| instance.node.clone()).collect();
        let (me, id) = voters[0].clone();
        let mut snapshot = Snapshot::default();
        snapshot.head.last = LAST;
        snapshot.head.sessions.begun = 1;
        snapshot.head.config.voters = voters.iter().map(|(_, id)| *id).collect();
        let identity = Identity { id, group: GROUP, term: 1, vote: None, saves: 1 };
        let file = Some(Some(Saved { identity, snapshot, entries: Vec::new() }));
        let setup = Setup { me, list, file, seed: 1, sizes: Sizes::default() };
        let now = Duration::ZERO;
        let mut voter = Self { state: State::new(now, setup), now, voters, outbox: Vec::new() };
        for from in [B, C] {
            let (instance, id) = voter.voters[from].clone();
            let up = Input::Up { home: AnyPid::unbound(instance, 0), version: 1 };
            voter.state.handle(now, up, &mut voter.outbox);
            voter.announce(from, 1, Standing { id, group: Some(GROUP), ..Standing::default() });
        }
        voter
    }

    fn announce(&mut self, from: usize, serial: u64, standing: Standing) {
        let list = self.state.list().to_vec();
        let opened = Mark::default();
        let marks = Vec::new();
        let hello = Hello { serial, asks: false, list, standing, op_max: OP_MAX, opened, marks };
        self.receive(from, &Batch::of(HELLO, Need::Required, &hello));
    }

    fn receive(&mut self, from: usize, bytes: &[u8]) {
        for message in batch::read(bytes).unwrap() {
            let input = Input::Received { from: &self.voters[from].0, message };
            self.state.handle(self.now, input, &mut self.outbox);
        }
    }

    /// Delivers a message to the voter. Any save that the message triggers stays in progress.
    fn tell(&mut self, from: usize, body: Body) {
        let route =
            Route { group: GROUP, from: self.voters[from].1, to: self.voters[0].1, saves: 0 };
        self.receive(from, &Batch::of(MEMBER, Need::Required, &(route, body)));
    }

    /// Returns the messages sent to a voter since they were last read.
    fn sent(&mut self, to: usize) -> Vec<Body> {
        let mut bodies = Vec::new();
        for output in self.outbox.extract_if(.., |output| {
            matches!(output, Output::Send { to: nodes, .. } if nodes.contains(&self.voters[to].0))
        }) {
            let Output::Send { bytes, .. } = output else { continue };
            let messages = batch::read(&bytes).unwrap();
            let of_members = messages.iter().filter(|message| message.number == MEMBER);
            bodies.extend(of_members.map(|it| it.read::<(Route, Body)>().unwrap().0.1));
        }
        bodies
    }

    /// Like `sent`, but first completes all saves.
    fn sent_after_saves(&mut self, to: usize) -> Vec<Body> {
        while self.state.is_saving() {
            self.state.saved(self.now, &mut self.outbox);
        }
        self.sent(to)
    }

    /// Advances time until the node sends a pre-vote. Returns the request's number and its term.
    fn next_pre_vote(&mut self) -> (u64, u64) {
        self.sent_after_saves(B);
        for _ in 0..100 {
            self.now = self.now.max(self.state.deadline().unwrap());
            self.state.handle(self.now, Input::Elapsed, &mut self.outbox);
            if let Some(Body::PreVote { number, term, .. }) = self.sent_after_saves(B).pop() {
                return (number, term);
            }
        }
        panic!("it asks for no votes");
    }

    /// Makes `b` accept everything that it is sent, and returns its last answer.
    fn follow(&mut self) -> Option<Appended> {
        let mut answers = Vec::new();
        while let Some(Body::Append(append)) = self.sent_after_saves(B).pop() {
            let Append { term, commit, echo, before, entries, .. } = append;
            let index = before.index + entries.len() as u64;
            let last = if entries.is_empty() { before } else { Position { term, index } };
            let answer = echo.map(|echo| Appended { term, last, commit, has_fitted: true, echo });
            if let Some(answer) = answer {
                self.tell(B, Body::Appended(answer));
            }
            answers.extend(answer);
        }
        answers.pop()
    }

    fn last_save(&self) -> &Save {
        let saves = self.outbox.iter().rev().find_map(|output| {
            if let Output::Event(Event::Save(save)) = output { Some(save) } else { None }
        });
        saves.unwrap()
    }

    fn has_shown_rows(&self) -> bool {
        self.outbox.iter().any(|output| matches!(output, Output::Event(Event::View(_))))
    }
}

fn heartbeat(term: u64, echo: Option<Echo>) -> Body {
    Body::Append(Append { term, commit: 1, saved: 1, echo, before: LAST, entries: Vec::new() })
}

/// Goal: a voter that is restarted does not vote twice in a term.
#[test]
fn a_vote_is_saved_before_it_is_sent() {
    let mut voter = Restarted::new();
    voter.sent_after_saves(B);
    voter.tell(B, Body::Vote { term: 2, last: LAST });
    assert_eq!(voter.sent(B), []);
    let save = voter.last_save();
    assert_eq!((save.identity.term, save.identity.vote), (2, Some(voter.voters[B].1)));
    assert_eq!(voter.sent_after_saves(B), [Body::Voted { term: 2, is_granted: true }]);
}

/// Goal: a restarted voter does not return to the leader of an earlier term.
#[test]
fn a_term_is_saved_before_its_leader_is_answered() {
    let mut voter = Restarted::new();
    voter.sent_after_saves(B);
    voter.tell(B, heartbeat(5, Some(Echo::default())));
    assert_eq!(voter.sent(B), []);
    let save = voter.last_save();
    assert_eq!(save.identity.term, 5);
}

/// Goal: the voter with the longest log is elected, even if its term is behind.
#[test]
fn a_refused_pre_vote_brings_the_term_up_to_date() {
    let mut voter = Restarted::new();
    let (number, term) = voter.next_pre_vote();
    assert_eq!(term, 2);
    voter.tell(B, Body::PreVoted { number, term: 7, is_granted: false });
    assert_eq!(voter.next_pre_vote().1, 8);
}

/// Goal: a leader that has just been deposed serves no linearizable (`fresh`) read.
#[test]
fn a_read_waits_for_a_round_that_began_after_it() {
    let mut voter = Restarted::new();
    let (number, term) = voter.next_pre_vote();
    voter.tell(B, Body::PreVoted { number, term: 1, is_granted: true });
    voter.sent_after_saves(B);
    voter.tell(B, Body::Voted { term, is_granted: true });
    let earlier = voter.follow().unwrap();

    let is_answer = |body: &Body| matches!(body, Body::ReadAt { number: 5, .. });
    voter.tell(C, Body::Read { number: 5, session: None });
    voter.tell(B, Body::Appended(earlier));
    assert!(!voter.sent_after_saves(C).iter().any(is_answer));
    voter.follow();
    assert!(voter.sent_after_saves(C).iter().any(is_answer));
}

/// Goal: the leader of a later term does not mistake the reply for the acknowledgement of one of its own rounds.
#[test]
fn the_round_of_an_earlier_term_is_not_echoed() {
    let mut voter = Restarted::new();
    let echo = Echo { round: 9, rewinds: 1 };
    for (term, expected) in [(5, echo), (4, Echo::default())] {
        voter.tell(B, heartbeat(term, Some(echo)));
        let answer = voter.sent_after_saves(B).into_iter().find_map(|body| {
            let Body::Appended(answer) = body else { return None };
            Some((answer.term, answer.echo))
        });
        assert_eq!(answer, Some((5, expected)));
    }
}

/// Goal: after a restart, a program reads no older rows than it had read before.
#[test]
fn the_rows_of_a_file_are_shown_only_once_they_are_up_to_date() {
    let mut voter = Restarted::new();
    voter.tell(B, heartbeat(1, None));
    let Some(Body::Read { number, .. }) = voter.sent_after_saves(B).pop() else {
        panic!("it does not ask the leader")
    };
    assert!(!voter.has_shown_rows());
    voter.tell(B, Body::ReadAt { number, index: LAST.index });
    assert!(voter.has_shown_rows());
}

/// Sequence: another node reforms the Raft group based on what it last heard from this node, which has received more
/// entries since.
#[test]
fn a_member_follows_no_reform_of_a_shorter_log() {
    for (theirs, follows) in [(LAST, true), (Position { index: 0, ..LAST }, false)] {
        let mut voter = Restarted::new();
        let before = Standing {
            id: voter.voters[B].1,
            group: Some(GROUP),
            stalled_at: Some(theirs),
            ..Standing::default()
        };
        voter.announce(B, 2, before);
        voter.announce(
            B,
            3,
            Standing { id: 1, group: Some(Group { began: 2, ..GROUP }), ..Standing::default() },
        );
        assert_eq!(voter.state.group() != Some(GROUP), follows);
    }
}

/// Sequence: while the voter is saving its vote, it learns that its file was restored from a backup.
#[test]
fn a_halt_during_a_save_is_told_once_and_holds_back_the_vote() {
    let mut voter = Restarted::new();
    voter.sent_after_saves(B);
    voter.tell(B, Body::Vote { term: 2, last: LAST });
    assert!(voter.state.is_saving());
    let list = voter.state.list().to_vec();
    let opened = Mark::default();
    let standing = Standing { id: voter.voters[B].1, group: Some(GROUP), ..Standing::default() };
    let marks = vec![(voter.voters[0].1, Mark { start: 0, saves: 9 })];
    let hello = Hello { serial: 2, asks: false, list, standing, op_max: OP_MAX, opened, marks };
    voter.receive(B, &Batch::of(HELLO, Need::Required, &hello));
    assert!(voter.sent_after_saves(B).is_empty());
    let halts = voter.outbox.iter().filter(|it| matches!(it, Output::Event(Event::Halted(_))));
    assert_eq!(halts.count(), 1);
}

/// Goal: a file has no gap in its log while it waits for a deferred snapshot.
/// Method: while its disk is busy, a follower receives more committed entries than it would keep in memory once applied.
#[test]
fn the_file_gets_all_entries_that_a_deferred_snapshot_covers() {
    let mut voter = Restarted::new();
    voter.sent_after_saves(B);
    for index in LAST.index..LAST.index + 20 {
        let entries = vec![Entry::Ops(vec![vec![0xff; 1 << 20].into()])];
        let before = Position { term: 1, index };
        let append =
            Append { term: 1, commit: index + 1, saved: index + 1, echo: None, before, entries };
        voter.tell(B, Body::Append(append));
    }
    voter.state.saved(voter.now, &mut voter.outbox);
    let save = voter.last_save();
    assert!(save.snapshot.is_some() && voter.state.may_defer_snapshot());
    assert_eq!((save.kept, save.entries.len()), (LAST.index + 1, 19));
}

fn encoded_write(table: &str, value: Option<&[u8]>, is_owned: bool) -> Vec<u8> {
    let writes = vec![Write { table, key: b"k", value, form: 0, is_owned }];
    batch::encode(&Change { at: 0, reads: Vec::new(), writes })
}

#[test]
fn a_full_disk_refuses_only_writes_that_add_data() {
    let mut voter = Restarted::new();
    voter.state.set_disk_full(true);
    let is_refused = |table, value, is_owned| {
        voter.state.full_disk_for(&encoded_write(table, value, is_owned), Content::Change).is_some()
    };
    for table in ["t", "starlings.states", "starlings.jobs"] {
        assert!(is_refused(table, Some(b""), false) && !is_refused(table, None, false));
    }
    assert!(!is_refused("starlings.locks", Some(b"pid"), true));
    for table in ["starlings.lives", "starlings.voters"] {
        assert!(!is_refused(table, Some(b"new"), false));
    }
}

#[test]
fn the_full_disks_of_other_voters_refuse_writes_only_if_no_quorum_has_room() {
    let mut voter = Restarted::new();
    let put = encoded_write("t", Some(b"v"), false);
    for (serial, (from, is_full, is_refused)) in
        (2..).zip([(B, true, false), (C, true, true), (B, false, false)])
    {
        let standing =
            Standing { id: voter.voters[from].1, group: Some(GROUP), ..Standing::default() };
        let (list, opened, marks) = (voter.state.list().to_vec(), Mark::default(), Vec::new());
        let hello = Hello { serial, asks: false, list, standing, op_max: OP_MAX, opened, marks };
        let flags = HelloFlags { has_full_disk: is_full, ..HelloFlags::default() };
        voter.receive(
            from,
            &Batch::of(HELLO, Need::Required, &(hello, HelloTail::default(), None::<()>, flags)),
        );
        assert_eq!(voter.state.full_disk_for(&put, Content::Change).is_some(), is_refused);
    }
}

/// Sequence: the group is restored, and the restored group is reformed. A group with a random salt is of another lineage.
#[test]
fn a_member_halts_only_beside_a_later_group_of_its_lineage() {
    let restored = Group { family: 2, began: 2, salt: GROUP.successor_salt(7) };
    let reformed = Group { began: 3, salt: restored.successor_salt(8), ..restored };
    let unrelated = Group { began: 3, salt: 9, ..GROUP };
    for (group, halts) in [(restored, true), (reformed, true), (unrelated, false)] {
        let mut voter = Restarted::new();
        voter.announce(B, 2, Standing { id: 5, group: Some(group), ..Standing::default() });
        assert_eq!(voter.state.is_superseded(), halts, "{group:?}");
    }
}
