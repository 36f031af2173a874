//! Sends this node's writes to the Raft leader, and tracks their outcomes. Each write is applied at most once.
//!
//! The node opens a client *session* in the *store*, the state machine to which every replica applies the log. Each
//! *request* has a number within that session. The store remembers the outcome of a request until the node confirms that it
//! knows the outcome, and ignores duplicates. The node can therefore safely resend a request to each new leader, and
//! whenever the outcome is late.
//!
//! If a write times out after it was sent, a `Cancel` with the same number replaces it at once. Whichever is applied first
//! decides the outcome, so the write is decided even if nobody asks for its outcome.
//!
//! A request is *pending* until it has its outcome, and *in flight* once it has been sent to the current leader. For flow
//! control, the *window* limits the bytes in flight. It grows while outcomes arrive quickly, and shrinks when they are late.
//!
//! While a request is in flight, later requests *gather*: they wait briefly, in order to share a batch. With 16 callers,
//! gathering increases the rate of commits by a fifth.
//!
//! A lock is a row that the session owns. The node may rely on its locks for a limited time, the *lease*, which it extends
//! by *renewing* the session. One renewal therefore serves all locks of a node. A renewal is a linearizable read, so it
//! needs no log entry. The price is that a killed process keeps its locks until its session ends, and that waiters on
//! different nodes get a lock in no particular order.

use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{Batch, MESSAGES_MAX};
use starlings_runtime::internal::ordered::OrdMap;

use super::window::Window;
use super::wire::{MemberId, Op, Outcome, Request, Session, Sessions};
use super::{HEARTBEAT, Random, Sizes, WAIT_MAX};

/// The maximum number of one node's writes that await their outcome. Further writers wait for room.
pub(crate) const REQUESTS_MAX: usize = 1024;

/// The maximum total size of one node's writes that await their outcome. Further writers wait for room.
pub(crate) const REQUESTS_BYTES_MAX: usize = 16 << 20;

/// How far the number of a sent request may exceed the number of the oldest pending request. The distance limits how many
/// outcomes the store keeps for one session.
const AHEAD_MAX: u64 = 1 << 14;

/// The bytes that a slow link carries in one heartbeat interval. Requests are not resent while they may still be on
/// such a link, because renewals would queue behind the duplicates.
const SLOW_LINK_BYTES: usize = 128 << 10;

/// The bytes that a batch is assumed to need for each operation, in addition to its change.
const OP_OVERHEAD_BYTES: usize = 32;

/// The longest time for which requests gather, measured from when the previous batch was sent.
const GATHER_MAX: Duration = Duration::from_millis(20);

/// What the caller of a write learns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The write has this final outcome.
    Done(Outcome),
    /// The write timed out before it was sent to any leader, and will never be sent.
    NotSent,
    /// The write timed out after it was sent, so it may or may not be committed. `Done` or `Forgotten` follows.
    Unknown,
    /// The node cannot find out any more whether the write was committed.
    Forgotten,
}

/// What the bytes of a write encode. A *change* consists of the reads and writes of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    Change,
    /// A change whose rows belong to the session.
    OwnedRows,
    /// A change that is followed by a command for the store, such as clearing a table.
    Command,
}

#[derive(Debug)]
enum Kind {
    Write { change: Bytes, content: Content, deadline: Duration },
    Cancel,
    Release(u64),
}

#[derive(Debug)]
struct Pending {
    kind: Kind,
    /// When the request was last sent. `None` if it has never been sent.
    sent: Option<Duration>,
}

impl Pending {
    fn bytes(&self) -> usize {
        if let Kind::Write { change, .. } = &self.kind { change.len() } else { 0 }
    }

    /// When the request times out, if it is a write. An unsent write does not time out while earlier writes keep getting
    /// outcomes. `progress_at` is the time of the latest outcome.
    fn deadline(&self, progress_at: Duration) -> Option<Duration> {
        let Kind::Write { deadline, .. } = self.kind else { return None };
        Some(if self.sent.is_some() { deadline } else { deadline.max(progress_at + WAIT_MAX) })
    }

    fn mark_sent(&mut self, now: Duration, progress_at: Duration) {
        if let Some(extended) = self.deadline(progress_at)
            && let Kind::Write { deadline, .. } = &mut self.kind
        {
            *deadline = extended;
        }
        self.sent = Some(now);
    }
}

#[derive(Debug)]
pub(super) struct Requests {
    /// The random number by which this node recognizes its session in the store.
    token: u64,
    /// The number of the session, once this node has seen that the store has opened it.
    session: Option<u64>,
    /// When the session's `Op::Begin` or `Op::End` was last sent.
    control_sent_at: Option<Duration>,
    last_number: u64,
    pending: OrdMap<u64, Pending>,
    /// How many pending requests are releases of locks. They do not count towards `REQUESTS_MAX`, because the number of
    /// locks already limits them.
    releases: usize,
    /// The bytes of all pending requests, whether in flight or unsent.
    pending_bytes: usize,
    /// The requests with this number or a higher number have yet to be sent to the current leader.
    first_unsent: u64,
    /// The bytes of the pending requests before `first_unsent`.
    in_flight_bytes: usize,
    /// No further request is sent while `in_flight_bytes` exceeds this window.
    window: Window,
    /// When a request last got its outcome.
    progress_at: Duration,
    last_sent_at: Duration,
    /// When the requests that are gathering must be sent.
    gathering_until: Option<Duration>,
}

impl Requests {
    pub(super) const fn new(token: u64) -> Self {
        Self {
            token,
            session: None,
            control_sent_at: None,
            last_number: 0,
            pending: OrdMap::new(),
            releases: 0,
            pending_bytes: 0,
            first_unsent: 0,
            in_flight_bytes: 0,
            window: Window::new(),
            progress_at: Duration::ZERO,
            last_sent_at: Duration::ZERO,
            gathering_until: None,
        }
    }

    pub(super) const fn token(&self) -> u64 {
        self.token
    }

    pub(super) const fn session(&self) -> Option<u64> {
        self.session
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Queues a write, and returns its number, or `None` if too many are waiting.
    pub(super) fn write(&mut self, now: Duration, change: Bytes, content: Content) -> Option<u64> {
        let has_room = self.pending.len() - self.releases < REQUESTS_MAX
            && self.pending_bytes + change.len() <= REQUESTS_BYTES_MAX;
        if !has_room {
            return None;
        }
        Some(self.add(Kind::Write { change, content, deadline: now + WAIT_MAX }))
    }

    /// Queues the removal of the rows that a committed write owns. `holder` is the number of that write.
    pub(super) fn release(&mut self, holder: u64) {
        if self.session.is_some() {
            self.releases += 1;
            self.add(Kind::Release(holder));
        }
    }

    fn add(&mut self, kind: Kind) -> u64 {
        let pending = Pending { kind, sent: None };
        self.last_number += 1;
        self.pending_bytes += pending.bytes();
        self.pending.insert(self.last_number, pending);
        self.last_number
    }

    fn take(&mut self, number: u64) -> Option<Pending> {
        let pending = self.pending.remove(&number)?;
        self.pending_bytes -= pending.bytes();
        if matches!(pending.kind, Kind::Release(_)) {
            self.releases -= 1;
        }
        if number < self.first_unsent {
            self.in_flight_bytes -= pending.bytes();
        }
        Some(pending)
    }

    /// Marks all requests without an outcome as unsent.
    pub(super) const fn resend_all(&mut self) {
        self.first_unsent = 0;
        self.in_flight_bytes = 0;
        self.control_sent_at = None;
    }

    /// Collects the outcomes from the store. Returns whether the session has ended.
    pub(super) fn observe(
        &mut self,
        now: Duration,
        sessions: &Sessions,
        may_have_forgotten: bool,
        random: &mut Random,
        answers: &mut Vec<(u64, Answer)>,
    ) -> bool {
        let Some(id) = self.session else {
            let own = sessions.open.iter().find(|(_, session)| session.token == self.token);
            if let Some((id, _)) = own {
                self.session = Some(*id);
                self.control_sent_at = None;
            }
            return false;
        };
        if let Some(session) = sessions.open.get(&id) {
            self.collect_outcomes(now, session, answers);
            return false;
        }

        // Several ended sessions can have this token, because a resent `Begin` opens a second session if the first has
        // expired. This node sends requests in only one session per token, so at most one has outcomes.
        let ended = sessions
            .ended
            .iter()
            .find(|session| session.token == self.token && !session.outcomes.is_empty());
        if let Some(session) = ended {
            self.collect_outcomes(now, session, answers);
        }

        // If no ended session has outcomes, then no request was applied, unless the store has forgotten the session.
        let is_known = ended.is_some() || !may_have_forgotten;
        self.reset(is_known, random, answers);
        true
    }

    fn collect_outcomes(
        &mut self,
        now: Duration,
        session: &Session,
        answers: &mut Vec<(u64, Answer)>,
    ) {
        let Some(&oldest) = self.pending.keys().next() else { return };
        for (number, outcome) in session.outcomes.range(oldest..) {
            let Some(pending) = self.take(*number) else { continue };
            if !matches!(pending.kind, Kind::Release(_)) {
                self.progress_at = now;
                answers.push((*number, Answer::Done(*outcome)));
            }
        }
    }

    /// Abandons the session, and gives each pending write its final answer. `is_known` says whether it is certain that none
    /// of the pending requests was applied.
    pub(super) fn reset(
        &mut self,
        is_known: bool,
        random: &mut Random,
        answers: &mut Vec<(u64, Answer)>,
    ) {
        let pending = std::mem::take(&mut self.pending);
        *self = Self { last_number: self.last_number, ..Self::new(random.next()) };

        for (number, pending) in pending {
            let answer = match pending.kind {
                Kind::Release(_) => continue,
                _ if pending.sent.is_some() && !is_known => Answer::Forgotten,
                Kind::Write { .. } => Answer::Done(Outcome::Conflict),
                Kind::Cancel => Answer::Done(Outcome::Cancelled),
            };
            answers.push((number, answer));
        }
    }

    /// Answers the writes that have timed out, and schedules a resend if an answer is late.
    pub(super) fn on_elapsed(&mut self, now: Duration, answers: &mut Vec<(u64, Answer)>) {
        if self.gathering_until.is_some_and(|until| until <= now) {
            self.gathering_until = None;
        }

        let mut expired = Vec::new();
        for (number, pending) in &self.pending {
            let Some(deadline) = pending.deadline(self.progress_at) else { continue };
            if deadline > now {
                break;
            }
            expired.push(*number);
        }

        for number in expired {
            let sent = self.take(number).and_then(|pending| pending.sent);
            if sent.is_some() {
                // A leader may have the write, so only the log can decide its outcome.
                self.pending.insert(number, Pending { kind: Kind::Cancel, sent });
                answers.push((number, Answer::Unknown));
            } else {
                answers.push((number, Answer::NotSent));
            }
        }

        if self.resend_at().is_some_and(|at| at <= now) {
            self.window.on_loss();
            self.resend_all();
        }
    }

    fn resend_at(&self) -> Option<Duration> {
        let oldest =
            self.pending.range(..self.first_unsent).next().and_then(|(_, pending)| pending.sent);
        let beats = u32::try_from(1 + self.in_flight_bytes / SLOW_LINK_BYTES).unwrap_or(u32::MAX);
        oldest.or(self.control_sent_at).map(|sent| sent + HEARTBEAT * beats)
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let oldest = self.pending.values().find_map(|pending| pending.deadline(self.progress_at));
        [oldest, self.resend_at(), self.gathering_until].into_iter().flatten().min()
    }

    /// Returns the next batch for the leader, if a batch is due. Without a lease, a write that takes a lock is held back,
    /// and so are the requests behind it.
    pub(super) fn flush(
        &mut self,
        now: Duration,
        me: MemberId,
        has_lease: bool,
        sizes: &Sizes,
    ) -> Option<Bytes> {
        self.gathering_until = None;

        // For the window, every request before the oldest pending one counts as acknowledged.
        let Some(&oldest_pending) = self.pending.keys().next() else {
            self.window.on_acknowledged(now, self.last_number);
            return None;
        };
        self.window.on_acknowledged(now, oldest_pending - 1);

        let Some(session) = self.session else {
            return self.session_control(now, Op::Begin(self.token, me));
        };

        let gather_deadline = self.last_sent_at + GATHER_MAX;
        if self.should_gather(oldest_pending, sizes) && now < gather_deadline {
            let has_unsent = self.first_unsent <= self.last_number;
            if has_unsent {
                self.gathering_until = Some(gather_deadline);
            }
            return None;
        }

        self.next_batch(now, session, oldest_pending, has_lease, sizes)
    }

    /// Whether the unsent requests should wait for more requests.
    ///
    /// While an earlier request is in flight, a small batch waits, because the leader would hold it back anyway until the
    /// previous entry is committed. A large batch is sent at once, so that the leader can begin its next entry without
    /// waiting for a round trip.
    fn should_gather(&self, oldest_pending: u64, sizes: &Sizes) -> bool {
        let unsent_bytes = (self.pending_bytes - self.in_flight_bytes) as u64;
        let is_small = unsent_bytes < self.batch_bytes_min(sizes);
        let is_any_in_flight = oldest_pending < self.first_unsent;
        is_any_in_flight && is_small
    }

    /// Encodes unsent requests, in order, until the batch or the window is full, and marks them as sent.
    fn next_batch(
        &mut self,
        now: Duration,
        session: u64,
        oldest_pending: u64,
        has_lease: bool,
        sizes: &Sizes,
    ) -> Option<Bytes> {
        let mut batch = None;
        let mut batch_bytes = 0;
        for (number, pending) in self.pending.range_mut(self.first_unsent..).take(MESSAGES_MAX) {
            if self.in_flight_bytes as u64 > self.window.bytes(sizes) {
                self.window.on_full(now, number - 1);
                break;
            }

            // An empty batch accepts a request of any size, or a large write could never be sent.
            let is_batch_full =
                batch_bytes > 0 && (batch_bytes + pending.bytes()) as u64 > sizes.message_bytes;
            let is_too_far_ahead = *number >= oldest_pending + AHEAD_MAX;
            if is_batch_full || is_too_far_ahead {
                break;
            }

            // The floor tells the store that it may forget the outcomes of all requests with lower numbers.
            let request = Request { session, number: *number, floor: oldest_pending };
            let op = match &pending.kind {
                Kind::Write { content: Content::OwnedRows, .. } if !has_lease => break,
                Kind::Write { change, .. } => Op::Write(request, change),
                Kind::Cancel => Op::Cancel(request),
                Kind::Release(holder) => Op::Release(request, *holder),
            };
            if matches!(pending.kind, Kind::Write { content: Content::Command, .. }) {
                op.write_command(batch.get_or_insert_default());
            } else {
                op.write(batch.get_or_insert_default());
            }

            batch_bytes += pending.bytes() + OP_OVERHEAD_BYTES;
            self.in_flight_bytes += pending.bytes();
            pending.mark_sent(now, self.progress_at);
            self.last_sent_at = now;
            self.first_unsent = number + 1;
        }
        batch.map(Batch::into_bytes)
    }

    /// The size at which gathered requests are sent without further waiting. Each batch costs every replica several
    /// messages, so the size grows with the bytes that are already in flight.
    fn batch_bytes_min(&self, sizes: &Sizes) -> u64 {
        (self.in_flight_bytes as u64 / 2).clamp(sizes.message_bytes / 8, sizes.message_bytes / 2)
    }

    /// The batch that ends the session, if it is due.
    pub(super) fn end(&mut self, now: Duration) -> Option<Bytes> {
        self.session_control(now, Op::End(self.session?))
    }

    /// Returns a batch with the session's `Op::Begin` or `Op::End`, unless one is already in flight.
    fn session_control(&mut self, now: Duration, op: Op<'_>) -> Option<Bytes> {
        if self.control_sent_at.is_some() {
            return None;
        }
        self.control_sent_at = Some(now);

        let mut batch = Batch::default();
        op.write(&mut batch);
        Some(batch.into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_gather_for_longer_behind_many_bytes() {
        for (earlier_bytes, is_sent) in [(100, true), (20_000, false)] {
            let mut requests = Requests { session: Some(1), ..Requests::new(1) };
            let sizes = Sizes::default();
            requests.write(Duration::ZERO, vec![0; earlier_bytes].into(), Content::Change);
            assert!(requests.flush(Duration::ZERO, 1, true, &sizes).is_some());

            requests.write(Duration::ZERO, vec![0; 5000].into(), Content::Change);
            assert_eq!(requests.flush(Duration::ZERO, 1, true, &sizes).is_some(), is_sent);
            assert_eq!(requests.flush(GATHER_MAX, 1, true, &sizes).is_some(), !is_sent);
        }
    }

    #[test]
    fn a_long_write_is_not_sent_again_while_a_slow_link_may_carry_it() {
        for (bytes, is_sent_again) in [(100, true), (3 << 20, false)] {
            let mut requests = Requests { session: Some(1), ..Requests::new(1) };
            let sizes = Sizes::default();
            requests.write(Duration::ZERO, vec![0; bytes].into(), Content::Change);
            assert!(requests.flush(Duration::ZERO, 1, true, &sizes).is_some());
            requests.on_elapsed(4 * HEARTBEAT, &mut Vec::new());
            assert_eq!(requests.flush(4 * HEARTBEAT, 1, true, &sizes).is_some(), is_sent_again);
        }
    }
}
