//! The Raft leader of one term. It batches operations into log entries, confirms linearizable reads, and expires the client
//! sessions that are not renewed. It also changes the group's members, and hands over to a successor before it leaves.
//!
//! A *member* has a replica of the tables, but need not be a voter. A *guest* is a node without a replica, so the leader
//! reports the outcomes of its requests to it. To *save* an entry is to write it to disk.
//!
//! While an entry is uncommitted, small operations wait in order to share the next entry. Once enough bytes are waiting, they
//! are appended without waiting for the commit, so that a single save can cover all of them.
//!
//! The node nearest to the leader would win every race for a busy row. A session whose transaction keeps losing therefore
//! gets a *reservation* of the rows. Other sessions' writes to them are *parked*: they wait, for a limited time, until the
//! reservation ends.
//!
//! A *listed* node is configured as a voter, but gets its vote only after it has caught up. While it lags far behind, the
//! leader slows the writers down: it appends only half as many bytes as that node acknowledges, plus 256 KiB a second.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{self, Batch};
use starlings_runtime::internal::ordered::OrdMap;

use super::client::Client;
use super::guest_reports::GuestReports;
use super::log::Outgoing;
use super::membership::Membership;
use super::progress::Progress;
use super::proposals::ProposalQueue;
use super::reconfiguration::{Change, Reconfiguration};
use super::replica::Replica;
use super::reservations::Reservations;
use super::wire::{Appended, Body, Entry, MemberId, Op, Report};
use super::{HEARTBEAT, SESSION_TIME, SILENCE_MAX, Sizes};

/// The maximum number of reads that wait for a quorum to confirm the leader. Further reads are dropped, and their nodes retry
/// them once a second.
const READS_MAX: usize = 1024;

/// How long a non-voting member may be silent before it is removed. One minute is long enough for a restart, and a removed
/// node rejoins when it returns. If the member shuts down gracefully, a guest takes its place without this wait.
const LEARNER_AWAY_MAX: Duration = Duration::from_secs(60);

/// How long the leader may take to save an entry after a quorum of followers has saved it. A slower leader hands over,
/// because each commit waits for the leader's disk.
const OVERTAKEN_MAX: Duration = Duration::from_secs(1);

/// The leader hands over only if its delay is also this many times as long as the slowest recent save of those followers. An
/// election on slow disks costs more than a slow leader. So if all disks are slow, one quick save by the followers must not
/// start a handover.
const SLOWER_FACTOR: u32 = 4;

#[derive(Debug)]
pub(super) struct LeaderState {
    pub(super) term: u64,
    followers: OrdMap<MemberId, Progress>,
    proposals: ProposalQueue,
    reservations: Reservations,
    guests: GuestReports,
    disk: Disk,
    /// The number of the current round of heartbeats. A majority that answers a round confirms that no later leader was
    /// elected before the round began.
    round: u64,
    reads: VecDeque<PendingRead>,
    /// When each session was last renewed, or first seen in this term.
    renewed: OrdMap<u64, Duration>,
    heartbeat_at: Duration,
    /// Whether sessions and the configuration must be reviewed before the next entry.
    is_review_due: bool,
    /// The number of snapshots that were sent in this term.
    transfers: u64,
    /// The index of the latest entry that ends expired sessions. No further sessions expire until that entry is applied.
    expiry_index: u64,
}

/// How the leader's disk compares with those of its followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disk {
    KeepsUp,
    /// A quorum of followers has saved the entry at `index`. The leader is slow unless it does so by `slow_at`.
    Overtaken {
        index: u64,
        slow_at: Duration,
    },
    /// The leader has taken too long to save an entry. It hands over if another voter can lead.
    Slow,
}

/// What the leader has done in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proposed {
    Nothing,
    Entry,
    /// The leader has a successor that is up to date, and must step down.
    Handover,
}

/// A linearizable read whose answer is held back until a quorum has confirmed the leader. The answer is the *read index*, the
/// entry that must be applied before the read may proceed.
#[derive(Debug)]
struct PendingRead {
    /// The heartbeat round that a quorum must answer first.
    round: u64,
    from: MemberId,
    answer: Body,
}

impl LeaderState {
    pub(super) fn new(now: Duration, term: u64) -> Self {
        Self {
            term,
            followers: OrdMap::new(),
            proposals: ProposalQueue::default(),
            reservations: Reservations::default(),
            guests: GuestReports::default(),
            disk: Disk::KeepsUp,
            round: 0,
            reads: VecDeque::new(),
            renewed: OrdMap::new(),
            heartbeat_at: now + HEARTBEAT,
            is_review_due: true,
            transfers: 0,
            expiry_index: 0,
        }
    }

    pub(super) fn deadline(&self) -> Duration {
        let slow_at = match self.disk {
            Disk::Overtaken { slow_at, .. } => Some(slow_at),
            Disk::KeepsUp | Disk::Slow => None,
        };
        [slow_at, self.reservations.deadline(), self.proposals.deadline()]
            .into_iter()
            .flatten()
            .fold(self.heartbeat_at, Duration::min)
    }

    /// The lowest index after which some follower still needs the entries of the log.
    pub(super) fn oldest_needed(&self) -> Option<u64> {
        self.followers.values().filter_map(|follower| follower.needs_log_after).min()
    }

    /// The last entry that a follower is known to have.
    pub(super) fn match_index(&self, id: MemberId) -> u64 {
        self.followers.get(&id).map_or(0, |follower| follower.match_index)
    }

    /// Notes that a member has connected or disconnected, or has announced a change.
    pub(super) fn on_member(&mut self, id: MemberId, is_up: bool) {
        self.is_review_due = true;
        if let Some(follower) = self.followers.get_mut(&id) {
            if is_up { follower.mark_due() } else { follower.on_down() }
        }
    }

    /// Notes that this node is shutting down, so that the leader looks for a successor.
    pub(super) const fn on_leaving(&mut self) {
        self.is_review_due = true;
    }

    /// Notes that the sender of a request is a guest. It must be called before the request is handled.
    pub(super) fn on_guest(&mut self, now: Duration, guest: MemberId) {
        self.guests.on_request(now, guest);
    }

    pub(super) fn take_reports(&mut self, replica: &Replica) -> Vec<(MemberId, Report)> {
        self.guests.take(replica)
    }

    /// Queues a node's batch of operations for the next entries.
    pub(super) fn on_submit(
        &mut self,
        now: Duration,
        from: MemberId,
        ops: &Bytes,
        replica: &Replica,
    ) {
        // If the sender and the leader form a quorum, as two of three voters do, an entry is committed once both have saved
        // it. A sender that is told of the leader's saves can see that for itself, a round trip earlier.
        if let Some(follower) = self.followers.get_mut(&from)
            && replica.log.config().is_quorum(|id| id == from || id == replica.log.me())
        {
            follower.subscribe_to_leader_saves();
        }

        let sessions = replica.store().sessions();
        let is_all_queued = self.proposals.add(now, ops, sessions, &mut self.reservations);
        if !is_all_queued {
            // A dropped operation may be one that is already applied, and that a guest has resent because its report was
            // lost. No new entry will cause another report, so schedule one here. This does nothing for a member.
            self.guests.schedule(from, replica.last_applied());
        }
    }

    pub(super) fn on_read(
        &mut self,
        now: Duration,
        from: MemberId,
        number: u64,
        session: Option<u64>,
        replica: &Replica,
    ) {
        if self.reads.len() >= READS_MAX {
            return;
        }
        if let Some(session) = session {
            self.renewed.insert(session, now);
        }

        // The read waits for the last entry of the log, even if the leader has not committed it, for two reasons. First, a
        // follower may learn of a commit before the leader does. Second, the log may already contain the end of this session,
        // which the session's node must see before it relies on the renewal.
        let index = replica.log.last().index;
        self.guests.schedule(from, index);
        let answer = Body::ReadAt { number, index };
        self.reads.push_back(PendingRead { round: self.round + 1, from, answer });
    }

    pub(super) fn on_appended(
        &mut self,
        now: Duration,
        from: MemberId,
        answer: &Appended,
        replica: &Replica,
        sizes: &Sizes,
    ) {
        if let Some(follower) = self.followers.get_mut(&from) {
            follower.on_appended(now, answer, replica, sizes, &mut self.transfers);
            if !replica.log.config().is_voter(from) {
                // The follower may have caught up far enough to get its vote.
                self.is_review_due = true;
            }
        }
    }

    pub(super) fn on_pieces(
        &mut self,
        now: Duration,
        from: MemberId,
        transfer: u64,
        count: u64,
        sizes: &Sizes,
    ) {
        if let Some(follower) = self.followers.get_mut(&from) {
            follower.on_pieces(now, transfer, count, sizes);
        }
    }

    /// Sends the heartbeats that are due. Returns `false` if the leader has not heard from a quorum for `SILENCE_MAX`.
    pub(super) fn on_elapsed(
        &mut self,
        now: Duration,
        replica: &Replica,
        sizes: &Sizes,
        outgoing: &mut Outgoing,
    ) -> bool {
        if now < self.heartbeat_at {
            return true;
        }

        self.heartbeat_at = now + HEARTBEAT;
        self.round += 1;
        self.is_review_due = true;
        self.guests.forget_silent(now);

        for (id, follower) in &mut self.followers {
            follower.on_heartbeat(sizes, |body| outgoing.push((*id, body)));
        }
        self.is_quorum(replica, |follower| now < follower.last_heard + SILENCE_MAX)
    }

    /// Tells the log which entries each follower has, so that the log can commit the entries that a quorum has.
    pub(super) fn count_matches(&self, replica: &mut Replica) {
        for (id, follower) in &self.followers {
            replica.log.on_matched(*id, follower.match_index);
        }
    }

    /// Acts on the entries that were applied since the last call.
    pub(super) fn on_applied(&mut self, now: Duration, replica: &mut Replica) {
        let applied = replica.last_applied();
        self.proposals.on_applied(applied);
        for member in &replica.journal().members {
            self.guests.schedule(*member, applied);
        }

        let conflicts = std::mem::take(&mut replica.journal().conflicts);
        let has_reservation_ended =
            self.reservations.update(now, &conflicts, replica.store().sessions());
        let is_parked_write_due = self.proposals.deadline().is_some_and(|deadline| deadline <= now);
        if has_reservation_ended || is_parked_write_due {
            self.proposals.unpark(now, &mut self.reservations);
        }

        self.compare_disks(now, replica);
    }

    fn compare_disks(&mut self, now: Duration, replica: &Replica) {
        let leader_saved = replica.log.stable_index();
        match self.disk {
            Disk::Overtaken { index, slow_at } if leader_saved < index => {
                if slow_at <= now {
                    self.disk = Disk::Slow;
                    self.is_review_due = true;
                }
            }
            Disk::KeepsUp | Disk::Overtaken { .. } => {
                self.disk = match self.quorum_save_time(now, replica) {
                    Some(time) => Disk::Overtaken {
                        index: leader_saved + 1,
                        slow_at: now + OVERTAKEN_MAX.max(SLOWER_FACTOR * time),
                    },
                    None => Disk::KeepsUp,
                };
            }
            Disk::Slow => {}
        }
    }

    /// Returns how long a quorum of followers needs for a save, or `None` if no such quorum has saved more than the leader.
    ///
    /// A quorum's time is the slowest recent save of any of its members. If several quorums are ahead, the fastest counts.
    fn quorum_save_time(&self, now: Duration, replica: &Replica) -> Option<Duration> {
        let leader_saved = replica.log.stable_index();
        if leader_saved >= replica.log.last().index {
            return None;
        }

        let mut fastest = None;
        for candidate in
            self.followers.values().filter(|follower| follower.match_index > leader_saved)
        {
            let time = candidate.slowest(now);
            let is_quorum = replica.log.config().is_quorum(|id| {
                let Some(follower) = self.followers.get(&id) else { return false };
                follower.match_index > leader_saved && follower.slowest(now) <= time
            });
            if is_quorum && fastest.is_none_or(|fastest| time < fastest) {
                fastest = Some(time);
            }
        }
        fastest
    }

    /// Appends the next entry if one is due, or hands over.
    pub(super) fn propose(
        &mut self,
        now: Duration,
        replica: &mut Replica,
        members: &Membership,
        client: &Client,
        sizes: &Sizes,
    ) -> Proposed {
        if replica.log.is_being_removed() {
            return self.hand_over(replica, &replica.log.config().new_voters);
        }
        // Raft allows one change of members at a time, and none before the first entry of the term is committed.
        if replica.last_applied() < replica.log.last_control_index() {
            return Proposed::Nothing;
        }

        let index = replica.log.last().index + 1;
        let mut batches = Vec::new();
        if self.is_review_due {
            match self.next_change(now, replica, members, client, sizes) {
                Some(Change::Config(config)) => {
                    replica.propose(Entry::Config(config));
                    return Proposed::Entry;
                }
                Some(Change::Leader(successors)) => return self.hand_over(replica, &successors),
                // No other voter can take over, so the comparison of the disks starts again.
                None if self.disk == Disk::Slow => self.disk = Disk::KeepsUp,
                None => {}
            }
            self.is_review_due = false;

            if self.expiry_index <= replica.last_applied()
                && let Some(ends) = self.expire_sessions(now, replica, client.token())
            {
                self.expiry_index = index;
                batches.push(ends);
            }
        }

        if self.has_entry_ready(replica, sizes) {
            self.take_operations(now, replica, members, sizes, &mut batches);
        }
        if batches.is_empty() {
            return Proposed::Nothing;
        }

        replica.propose(Entry::Ops(batches));
        Proposed::Entry
    }

    fn next_change(
        &self,
        now: Duration,
        replica: &Replica,
        members: &Membership,
        client: &Client,
        sizes: &Sizes,
    ) -> Option<Change> {
        let reconfiguration = Reconfiguration {
            me: replica.log.me(),
            wants_successor: client.is_leaving() || self.disk == Disk::Slow,
            config: replica.log.config(),
            membership: members,
            is_caught_up: &|id| {
                self.followers
                    .get(&id)
                    .is_some_and(|follower| follower.is_caught_up(now, replica, sizes))
            },
            is_away: &|id| {
                self.followers
                    .get(&id)
                    .is_some_and(|follower| follower.last_heard + LEARNER_AWAY_MAX < now)
            },
        };
        reconfiguration.next()
    }

    fn has_entry_ready(&self, replica: &Replica, sizes: &Sizes) -> bool {
        let uncommitted = replica.log.weight(replica.last_applied(), replica.log.last().index);
        let bytes_min = if uncommitted == 0 { 1 } else { sizes.message_bytes / 8 };
        self.proposals.ready_bytes() >= bytes_min && uncommitted < sizes.log_bytes
    }

    /// Moves the operations of the next entry into `batches`.
    ///
    /// A listed node that lags earns *credit* as it catches up, and the operations use that credit up. Nothing is moved while
    /// such a node has no credit left.
    fn take_operations(
        &mut self,
        now: Duration,
        replica: &Replica,
        members: &Membership,
        sizes: &Sizes,
        batches: &mut Vec<Bytes>,
    ) {
        let sets_pace = |id: MemberId, follower: &Progress| {
            !replica.log.config().is_voter(id)
                && follower.lags(now, replica, sizes)
                && members.is_listed(id)
        };
        for (id, follower) in &self.followers {
            if !follower.has_credit() && sets_pace(*id, follower) {
                return;
            }
        }

        self.proposals.take(replica.log.last().index + 1, sizes.message_bytes, batches);
        let bytes = batches.iter().map(|batch| batch.len() as u64).sum();
        for (id, follower) in &mut self.followers {
            if sets_pace(*id, follower) {
                follower.spend_credit(bytes);
            }
        }
    }

    /// Returns `Handover` once a quorum and a successor have the whole log, so that the successor can win an election.
    fn hand_over(&self, replica: &Replica, successors: &[MemberId]) -> Proposed {
        let last = replica.log.last().index;
        let can_win = self.is_quorum(replica, |follower| follower.match_index == last)
            && successors.iter().any(|id| self.match_index(*id) == last);
        if can_win { Proposed::Handover } else { Proposed::Nothing }
    }

    /// Returns operations that end the sessions which were not renewed in time. The caller must append them at once, so that
    /// no renewal is confirmed between this decision and its log entry. `token` exempts the leader's own session.
    fn expire_sessions(&mut self, now: Duration, replica: &Replica, token: u64) -> Option<Bytes> {
        let open = &replica.store().sessions().open;
        self.renewed.retain(|session, _| open.contains_key(session));

        let mut ends = None;
        let of_others = open.iter().filter(|(_, session)| session.token != token);
        for (id, session) in of_others.take(batch::MESSAGES_MAX) {
            let renewed = *self.renewed.entry(*id).or_insert(now);
            // Only one process at a time can use a member's file. Any other session of the leader's own member has therefore
            // been abandoned, and can end at once.
            if renewed + SESSION_TIME <= now || session.member == replica.log.me() {
                Op::End(*id).write(ends.get_or_insert_default());
            }
        }
        ends.map(Batch::into_bytes)
    }

    /// Answers the reads that are confirmed, and begins a round for the others.
    pub(super) fn confirm_reads(&mut self, replica: &Replica, outgoing: &mut Outgoing) {
        while let Some(PendingRead { round, .. }) = self.reads.front() {
            if *round > self.round {
                self.round += 1;
                for follower in self.followers.values_mut() {
                    follower.mark_due();
                }
            }

            if !self.is_quorum(replica, |follower| follower.round >= *round) {
                return;
            }
            if let Some(read) = self.reads.pop_front() {
                outgoing.push((read.from, read.answer));
            }
        }
    }

    /// Sends each follower what is due.
    pub(super) fn flush(
        &mut self,
        now: Duration,
        replica: &Replica,
        members: &Membership,
        sizes: &Sizes,
        outgoing: &mut Outgoing,
    ) {
        let log = &replica.log;
        let me = replica.log.me();
        self.followers.retain(|id, _| log.config().members().any(|member| member == *id));

        for id in log.config().members().filter(|id| *id != me) {
            let follower =
                self.followers.entry(id).or_insert_with(|| Progress::new(now, log.stable_index()));
            if members.is_present(id) {
                follower.flush(now, replica, self.round, sizes, |body| outgoing.push((id, body)));
            }
        }
    }

    /// Whether the leader and the followers for which `holds` is true form a quorum.
    fn is_quorum(&self, replica: &Replica, holds: impl Fn(&Progress) -> bool) -> bool {
        let me = replica.log.me();
        let config = replica.log.config();
        config.is_quorum(|id| id == me || self.followers.get(&id).is_some_and(&holds))
    }
}
