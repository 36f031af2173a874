//! What the leader of one term does: it gathers operations into entries, confirms reads, ends the sessions that are not
//! renewed, and changes the members.
//!
//! One entry is under way at a time, and the next one gathers meanwhile.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::proto::batch::{self, Batch};

use super::followers::Follower;
use super::gathering::Gathered;
use super::log::Mail;
use super::members::Members;
use super::replica::Replica;
use super::wire::{Appended, Body, Entry, MemberId, Op};
use super::{HEARTBEAT, SESSION_TIME, SILENCE_MAX, Sizes};

/// Reads that wait for their round; further ones are dropped, and asked again. Count. A node asks once a second.
const READS_MAX: usize = 1024;

/// How long a copy that does not vote stays a member without answering. 1 min: it outlasts a restart.
const LEARNER_AWAY_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Leading {
    pub(super) term: u64,
    followers: BTreeMap<MemberId, Follower>,
    gathered: Gathered,
    /// A majority that answers a round confirms that no later leader was elected before the round began.
    round: u64,
    /// The round that each waits for, who has asked, and the answer.
    reads: VecDeque<(u64, MemberId, Body)>,
    /// When each session was last renewed, or first seen in this term.
    renewed: BTreeMap<u64, Duration>,
    beat_at: Duration,
    /// Whether sessions and members are to be looked at before the next entry.
    is_look_due: bool,
    transfers: u64,
}

impl Leading {
    pub(super) fn new(now: Duration, term: u64) -> Self {
        let (followers, gathered, reads, renewed) = Default::default();
        let (beat_at, transfers) = (now + HEARTBEAT, 0);
        Self {
            term,
            followers,
            gathered,
            round: 0,
            reads,
            renewed,
            beat_at,
            is_look_due: true,
            transfers,
        }
    }

    pub(super) const fn deadline(&self) -> Duration {
        self.beat_at
    }

    /// The earliest entry after which a follower will need the log.
    pub(super) fn needed(&self) -> Option<u64> {
        self.followers.values().filter_map(|follower| follower.needs).min()
    }

    /// The last entry that a follower is known to have.
    pub(super) fn matched(&self, id: MemberId) -> u64 {
        self.followers.get(&id).map_or(0, |follower| follower.matched)
    }

    /// A member has come or gone, or has said something new.
    pub(super) fn on_member(&mut self, id: MemberId, is_up: bool) {
        self.is_look_due = true;
        if let Some(follower) = self.followers.get_mut(&id) {
            if is_up { follower.note_due() } else { follower.on_down() }
        }
    }

    pub(super) fn on_submit(&mut self, ops: &Bytes, replica: &Replica) {
        self.gathered.add(ops, replica.store().sessions());
    }

    pub(super) fn on_read(
        &mut self,
        now: Duration,
        from: MemberId,
        number: u64,
        session: Option<u64>,
        replica: &Replica,
    ) {
        if self.reads.len() < READS_MAX {
            self.renewed.extend(session.map(|session| (session, now)));
            // Not the last one that is committed: a follower may know of a later one. And if the end of this session is
            // in the log, its node sees that before it counts on the renewal.
            let index = replica.log.last().index;
            self.reads.push_back((self.round + 1, from, Body::ReadAt { number, index }));
        }
    }

    pub(super) fn on_appended(
        &mut self,
        now: Duration,
        from: MemberId,
        answer: &Appended,
        replica: &Replica,
    ) {
        if let Some(follower) = self.followers.get_mut(&from) {
            follower.on_appended(now, answer, replica, &mut self.transfers);
            self.is_look_due |= !replica.log.config().is_voter(from);
        }
    }

    pub(super) fn on_pieces(&mut self, from: MemberId, transfer: u64, count: u64) {
        if let Some(follower) = self.followers.get_mut(&from) {
            follower.on_pieces(transfer, count);
        }
    }

    /// Sends the heartbeats that are due; `false` if no majority has answered for too long.
    pub(super) fn on_elapsed(&mut self, now: Duration, replica: &Replica, mail: &mut Mail) -> bool {
        if now < self.beat_at {
            return true;
        }
        (self.beat_at, self.round, self.is_look_due) = (now + HEARTBEAT, self.round + 1, true);
        for (id, follower) in &mut self.followers {
            follower.on_heartbeat(|body| mail.push((*id, body)));
        }
        self.is_quorum(replica, |follower| now < follower.heard + SILENCE_MAX)
    }

    /// Appends the next entry, unless one is under way or there is nothing to say. `token` is that of this node's session.
    pub(super) fn propose(
        &mut self,
        now: Duration,
        replica: &mut Replica,
        members: &Members,
        token: u64,
        sizes: &Sizes,
    ) -> bool {
        if replica.applied() < replica.log.last().index {
            return false;
        }
        let mut batches = Vec::new();
        if self.is_look_due {
            let follower = |id| self.followers.get(&id);
            let is_current = |id| {
                let lacks = |it: &Follower| replica.log.weight(it.matched, replica.applied());
                let is_near = |it: &Follower| {
                    it.matched >= replica.log.base().max(1) && lacks(it) <= 8 * sizes.message_bytes
                };
                follower(id).is_some_and(|it| is_near(it) && now < it.heard + SILENCE_MAX)
            };
            let is_away = |id| follower(id).is_some_and(|it| it.heard + LEARNER_AWAY_MAX < now);
            if let Some(config) =
                members.next_config(replica.log.me(), replica.log.config(), is_current, is_away)
            {
                replica.propose(Entry::Config(config));
                return true;
            }
            self.is_look_due = false;
            batches.extend(self.ends(now, replica, token));
        }
        self.gathered.take(sizes.message_bytes, &mut batches);
        let has_ops = !batches.is_empty();
        if has_ops {
            replica.propose(Entry::Ops(batches));
        }
        has_ops
    }

    /// The ends of the sessions that were not renewed. They go into the log at once, so that no renewal comes between.
    fn ends(&mut self, now: Duration, replica: &Replica, token: u64) -> Option<Bytes> {
        let open = &replica.store().sessions().open;
        self.renewed.retain(|session, _| open.contains_key(session));
        let mut ends = None;
        for (id, session) in
            open.iter().filter(|(_, session)| session.token != token).take(batch::MESSAGES_MAX)
        {
            let renewed = *self.renewed.entry(*id).or_insert(now);
            // One process has a file at a time: the other sessions of this member have no node any more.
            if renewed + SESSION_TIME <= now || session.member == replica.log.me() {
                Op::End(*id).write(ends.get_or_insert_default());
            }
        }
        ends.map(Batch::into_bytes)
    }

    /// Answers the reads that are confirmed, and begins a round for the others.
    pub(super) fn confirm(&mut self, replica: &Replica, mail: &mut Mail) {
        while let Some((round, ..)) = self.reads.front() {
            if *round > self.round {
                self.round += 1;
                self.followers.values_mut().for_each(Follower::note_due);
            }
            if !self.is_quorum(replica, |follower| follower.round >= *round) {
                return;
            }
            mail.extend(self.reads.pop_front().map(|(_, to, answer)| (to, answer)));
        }
    }

    /// Sends each follower what is due.
    pub(super) fn flush(
        &mut self,
        now: Duration,
        replica: &Replica,
        members: &Members,
        sizes: &Sizes,
        mail: &mut Mail,
    ) {
        let (log, me) = (&replica.log, replica.log.me());
        self.followers.retain(|id, _| log.config().members().any(|member| member == *id));
        for id in log.config().members().filter(|id| *id != me) {
            let follower =
                self.followers.entry(id).or_insert_with(|| Follower::new(now, log.unchanged()));
            if members.is_present(id) {
                follower.flush(replica, self.round, sizes, |body| mail.push((id, body)));
            }
        }
    }

    fn is_quorum(&self, replica: &Replica, holds: impl Fn(&Follower) -> bool) -> bool {
        let (me, config) = (replica.log.me(), replica.log.config());
        config.is_quorum(|id| id == me || self.followers.get(&id).is_some_and(&holds))
    }
}
