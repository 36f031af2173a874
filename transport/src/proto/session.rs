//! One session: whether the peer is alive, and how the session ends.
//!
//! ```text
//!           Close(Disconnected | Shutdown | replaced)       all flushed, all lanes ended
//!          ┌──────────────────────────────────▶ closing ────────── or grace over ───────┐
//!   open ──┤                                                                             ▼
//!          ├── Goodbye on a lane ─────────────▶ leaving ── goodbye or end on all lanes ─▶ closed
//!          │                                               or grace over                 ▲
//!          └── silence, end of a lane, violation, overflow, any other Close ─────────────┘
//!
//!   open: used ─ quiet ─▶ asked ─ the other agrees ─▶ closing (Idle); or used again
//!         used ─ asked by the other, and quiet ─▶ agreed ─ Goodbye(Idle) ─▶ leaving; or used again
//! ```
//!
//! The control lane proves the peer alive: each end writes to it at least once per heartbeat, and its silence
//! for the silent period ends the session. No other lane counts, since only the control lane is written and
//! read by threads that the program cannot block. A user lane of a busy node may be silent for a while, and
//! the node is not dead. If one of several connections dies silently, its pipe finds out (TCP: the kernel's
//! keepalive and user timeout).
//! Invariant: [`Output::Closed`] comes once, is the last output, and carries the first reason.
//! What this does not do: tell a slow peer from a dead one.

use std::time::Duration;

use starlings_runtime::DownReason;

use crate::wire::{Goodbye, Idle, NewPulse, Pulse, VERSION_MAX};

mod idle;
mod pulse;
#[cfg(test)]
mod tests;

pub use idle::{Facts, IdleRules};
use idle::{Idling, Next};
use pulse::Pulses;

/// How long an orderly end may take at either end before it is cut short. Long enough to flush a lane at its
/// soft limit over a slow network, short enough not to delay a shutdown.
pub const GRACE: Duration = Duration::from_secs(1);

/// Times in an interval at which heartbeats are sent. Count. More of them spread the work of a large cluster, fewer save
/// wakeups.
const HEARTBEAT_STEPS: u32 = 4;

/// What happens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// Bytes came in on the control lane.
    Heard,
    /// Bytes were written to the control lane.
    Sent,
    /// This node wants another heartbeat or silent period.
    NewPulse(Pulse),
    /// The peer wants another heartbeat or silent period, or answers.
    PulseHeard(NewPulse),
    /// The answer to [`Output::Look`].
    Looked(Facts),
    /// The peer said something about closing the idle session. At an [`Idle::Ask`] and an [`Idle::Agree`],
    /// the driver freezes this end before it collects the facts: no envelope is accepted until
    /// [`Output::Thaw`].
    IdleHeard(Idle, Facts),
    /// A goodbye came in. No frame follows it on that lane.
    GoodbyeHeard {
        /// The lane.
        lane: u8,
        /// The reason.
        goodbye: Goodbye,
    },
    /// Everything that was to be sent on a lane is written, goodbye included.
    Flushed {
        /// The lane.
        lane: u8,
    },
    /// A lane's connection ended.
    LaneEnded {
        /// The lane.
        lane: u8,
    },
    /// The peer violated the protocol.
    Violated(String),
    /// A lane's outgoing buffer passed its hard limit.
    Overflowed,
    /// This node closes the session.
    Close(DownReason),
    /// The driver of the session is gone.
    Abandoned,
    /// The deadline has come.
    Elapsed,
}

/// What the driver has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Append a heartbeat to the control lane.
    Heartbeat,
    /// Send the times of this node to the peer, on the control lane.
    Pulse(NewPulse),
    /// Find out whether the session is needed, and answer with [`Input::Looked`].
    Look,
    /// Send this about closing the idle session, on the control lane.
    Idle(Idle),
    /// Accept envelopes again, first those that were held back.
    Thaw,
    /// Append a goodbye to every lane, and nothing after it.
    Goodbye(Goodbye),
    /// Stop reading and writing, then report the session down.
    Closed(DownReason),
}

/// One session, from the moment it is up.
#[derive(Debug)]
pub struct State {
    /// The protocol version that both ends agreed on.
    version: u16,
    pulses: Pulses,
    /// `None` if the session's version cannot close idle sessions.
    idling: Option<Idling>,
    /// When bytes were last received, and when bytes were last sent.
    heard: Duration,
    sent: Duration,
    /// When this end found that it had been silent for too long, until the peer shows that it still has the session.
    woke: Option<Duration>,
    lanes: Vec<Lane>,
    phase: Phase,
    /// Whether an end said goodbye because it was asked to disconnect.
    is_by_hand: bool,
}

#[derive(Debug, Default)]
struct Lane {
    is_flushed: bool,
    has_ended: bool,
}

#[derive(Debug)]
enum Phase {
    Open,
    /// This end says goodbye.
    Closing {
        reason: DownReason,
        until: Duration,
    },
    /// The peer says goodbye.
    Leaving {
        reason: DownReason,
        until: Duration,
    },
    Closed,
}

impl State {
    /// A session that is up since `now`, with the times that this end and the peer ask for.
    #[must_use]
    pub fn new(now: Duration, lanes: u8, [mine, theirs]: [Pulse; 2]) -> Self {
        let lanes = (0..lanes).map(|_| Lane::default()).collect();
        let pulses = Pulses::new(mine, theirs);
        let (idling, phase, is_by_hand) = (None, Phase::Open, false);
        let version = VERSION_MAX;
        Self {
            version,
            pulses,
            idling,
            heard: now,
            sent: now,
            woke: None,
            lanes,
            phase,
            is_by_hand,
        }
    }

    /// The same in this version of the protocol.
    #[must_use]
    pub fn in_version(mut self, version: u16) -> Self {
        self.version = version;
        self
    }

    /// The same, with a peer that can close idle sessions.
    #[must_use]
    pub fn with_idle(mut self, rules: IdleRules) -> Self {
        self.idling = Some(Idling::new(self.heard, rules));
        self
    }

    /// Whether the session ends because one of its ends was asked to disconnect.
    #[must_use]
    pub const fn is_by_hand(&self) -> bool {
        self.is_by_hand
    }

    /// Whether envelopes may be delivered. Not after this end has stood still for the silent period, until the peer is
    /// heard anew: if the peer has ended the session meanwhile, its callers were told so long ago.
    #[must_use]
    pub fn allows_delivery(&self, now: Duration) -> bool {
        self.woke.is_none() && !self.has_been_silent(now)
    }

    /// When [`Input::Elapsed`] is due. Any input may move it later. Only an input with an output moves it
    /// earlier, or an [`Input::GoodbyeHeard`], [`Input::PulseHeard`], [`Input::Looked`], [`Input::IdleHeard`]
    /// or [`Input::Close`].
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        match &self.phase {
            Phase::Open => {
                let silent = self.heard.saturating_add(self.pulses.silent());
                let alive = silent.min(self.heartbeat_at());
                let idle = self.idling.as_ref().and_then(Idling::deadline);
                Some(idle.map_or(alive, |idle| alive.min(idle)))
            }
            Phase::Closing { until, .. } | Phase::Leaving { until, .. } => Some(*until),
            Phase::Closed => None,
        }
    }

    /// Handles an input, and appends what the driver has to do to `outbox`.
    pub fn handle(&mut self, now: Duration, input: Input, outbox: &mut Vec<Output>) {
        if matches!(self.phase, Phase::Closed) {
            return;
        }
        if self.has_been_silent(now) {
            self.woke = Some(now);
        }
        match input {
            Input::Heard => self.on_heard(now),
            Input::Sent => self.sent = now,
            Input::NewPulse(pulse) => outbox.push(Output::Pulse(self.pulses.ask(pulse))),
            Input::PulseHeard(new) => outbox.extend(self.pulses.hear(new).map(Output::Pulse)),
            Input::Looked(facts) => self.on_looked(now, facts, outbox),
            Input::IdleHeard(said, facts) => self.on_idle(now, said, facts, outbox),
            Input::GoodbyeHeard { lane, goodbye } => {
                self.on_goodbye(now, lane, goodbye, outbox);
            }
            Input::Flushed { lane } => {
                self.on_lane(lane, |lane| lane.is_flushed = true);
                self.finish_if_quiet(outbox);
            }
            Input::LaneEnded { lane } => {
                self.on_lane(lane, |lane| lane.has_ended = true);
                match &self.phase {
                    Phase::Open => self.finish(DownReason::Closed, outbox),
                    Phase::Closing { .. } | Phase::Leaving { .. } => self.finish_if_quiet(outbox),
                    Phase::Closed => {}
                }
            }
            Input::Violated(why) => self.finish_for(DownReason::ProtocolError(why), outbox),
            Input::Overflowed => self.finish_for(DownReason::Overflow, outbox),
            Input::Close(reason) => self.on_close(now, reason, outbox),
            Input::Abandoned => self.finish_for(DownReason::Closed, outbox),
            Input::Elapsed => self.on_elapsed(now, outbox),
        }
    }

    fn has_been_silent(&self, now: Duration) -> bool {
        // With a silent period of one heartbeat, an end that runs is that late too.
        let silent = self.pulses.silent().max(2 * self.pulses.heartbeat());
        matches!(self.phase, Phase::Open) && self.sent.saturating_add(silent) <= now
    }

    fn on_heard(&mut self, now: Duration) {
        self.heard = now;
        // What is read at once has waited in the socket.
        let fresh = self.pulses.heartbeat() / 2;
        self.woke = self.woke.filter(|woke| now < woke.saturating_add(fresh));
    }

    fn on_looked(&mut self, now: Duration, facts: Facts, outbox: &mut Vec<Output>) {
        if let (Phase::Open, Some(idling)) = (&self.phase, &mut self.idling) {
            outbox.extend(idling.looked(now, facts).map(Output::Idle));
        }
    }

    fn on_idle(&mut self, now: Duration, said: Idle, facts: Facts, outbox: &mut Vec<Output>) {
        let silent = self.pulses.silent();
        let next = match (&self.phase, &mut self.idling) {
            (Phase::Open, Some(idling)) => idling.heard(now, said, facts, silent),
            (Phase::Closing { reason, .. } | Phase::Leaving { reason, .. }, _)
                if *reason != DownReason::Idle =>
            {
                Next::Thaw(None)
            }
            (Phase::Open, None) => Next::Violated,
            (Phase::Closing { .. } | Phase::Leaving { .. } | Phase::Closed, _) => Next::Nothing,
        };
        match next {
            Next::Nothing => {}
            Next::Say(said) => outbox.push(Output::Idle(said)),
            Next::Thaw(said) => {
                outbox.push(Output::Thaw);
                outbox.extend(said.map(Output::Idle));
            }
            Next::Close => {
                // The peer has agreed and waits for this goodbye, so it gets as long as a living peer may be
                // silent.
                let until = now.saturating_add(silent.max(GRACE));
                self.phase = Phase::Closing { reason: DownReason::Idle, until };
                outbox.push(Output::Goodbye(Goodbye::Idle));
            }
            Next::Violated => {
                self.violated("the peer sent an unexpected message while negotiating the close of an idle session", outbox);
            }
        }
    }

    fn on_goodbye(&mut self, now: Duration, lane: u8, goodbye: Goodbye, outbox: &mut Vec<Output>) {
        if goodbye.since() > self.version {
            return self.violated(
                "the peer sent a close message that the negotiated protocol version does not have",
                outbox,
            );
        }
        self.on_lane(lane, |lane| lane.has_ended = true);
        if matches!(self.phase, Phase::Open) {
            let has_agreed = self.idling.as_ref().is_some_and(Idling::has_agreed);
            if goodbye == Goodbye::Idle && !has_agreed {
                return self
                    .violated("the peer closed a session as idle while it was in use", outbox);
            }
            let until = now.saturating_add(GRACE);
            self.is_by_hand = goodbye == Goodbye::Disconnect;
            self.phase = Phase::Leaving { reason: goodbye.heard(), until };
        }
        self.finish_if_quiet(outbox);
    }

    fn violated(&mut self, why: &str, outbox: &mut Vec<Output>) {
        self.finish_for(DownReason::ProtocolError(why.to_owned()), outbox);
    }

    fn on_close(&mut self, now: Duration, reason: DownReason, outbox: &mut Vec<Output>) {
        let goodbye = Goodbye::for_reason(&reason).filter(|it| it.since() <= self.version);
        // It is the other end that was replaced.
        let reason = if reason.is_replaced() { DownReason::Closed } else { reason };
        let Some(goodbye) = goodbye else {
            let says_goodbye = match &self.phase {
                Phase::Closing { reason, .. } | Phase::Leaving { reason, .. } => {
                    *reason != DownReason::Idle
                }
                Phase::Open | Phase::Closed => false,
            };
            // The peer no longer has the session, but what it sent before is still to be read.
            if !(says_goodbye && reason == DownReason::Closed) {
                self.finish_for(reason, outbox);
            }
            return;
        };
        let is_by_hand = goodbye == Goodbye::Disconnect;
        let soon = now.saturating_add(GRACE);
        match &mut self.phase {
            Phase::Open => {
                self.phase = Phase::Closing { reason, until: soon };
                outbox.push(Output::Goodbye(goodbye));
            }
            // With `Idle` as the reason, another session would be opened for envelopes held back meanwhile.
            Phase::Closing { reason: idle, until } | Phase::Leaving { reason: idle, until }
                if *idle == DownReason::Idle =>
            {
                (*idle, *until) = (reason, soon.min(*until));
            }
            Phase::Closing { .. } | Phase::Leaving { .. } | Phase::Closed => return,
        }
        self.is_by_hand = is_by_hand;
    }

    fn on_elapsed(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        match &self.phase {
            Phase::Open => {
                self.excuse_own_standstill(now);
                if self.heard.saturating_add(self.pulses.silent()) <= now {
                    return self.finish(DownReason::HeartbeatTimeout, outbox);
                }
                if self.idling.as_ref().is_some_and(|idling| idling.is_overdue(now)) {
                    return self.finish(DownReason::HeartbeatTimeout, outbox);
                }
                if self.idling.as_mut().is_some_and(|idling| idling.is_look_due(now)) {
                    outbox.push(Output::Look);
                }
                if self.heartbeat_at() <= now {
                    // Counts as sent at once, so that a lane that cannot write gathers at most one heartbeat
                    // per interval.
                    self.sent = now;
                    outbox.push(Output::Heartbeat);
                }
            }
            Phase::Closing { reason, until } | Phase::Leaving { reason, until } => {
                if *until <= now {
                    self.finish(reason.clone(), outbox);
                }
            }
            Phase::Closed => {}
        }
    }

    /// When the next heartbeat is due. Sessions share these times, so that a node wakes once for many of them.
    fn heartbeat_at(&self) -> Duration {
        let heartbeat = self.pulses.heartbeat();
        let (due, step) = (self.sent.saturating_add(heartbeat), heartbeat / HEARTBEAT_STEPS);
        let over = due.as_nanos().checked_rem(step.as_nanos()).unwrap_or_default();
        due.saturating_sub(Duration::from_nanos(u64::try_from(over).unwrap_or_default()))
    }

    /// Gives the peer one more heartbeat if this end stood still, as a suspended process does: what the peer
    /// sent meanwhile may not be read yet.
    fn excuse_own_standstill(&mut self, now: Duration) {
        let heartbeat = self.pulses.heartbeat();
        let due = self.deadline().unwrap_or(now);
        if now.saturating_sub(due) >= heartbeat {
            let least = now.saturating_add(heartbeat).saturating_sub(self.pulses.silent());
            self.heard = self.heard.max(least);
        }
    }

    /// Ends an orderly close once nothing is left to write or to read.
    fn finish_if_quiet(&mut self, outbox: &mut Vec<Output>) {
        let all_ended = self.lanes.iter().all(|lane| lane.has_ended);
        let all_flushed = self.lanes.iter().all(|lane| lane.is_flushed);
        match &self.phase {
            Phase::Closing { reason, .. } if all_ended && all_flushed => {
                self.finish(reason.clone(), outbox);
            }
            Phase::Leaving { reason, .. } if all_ended => self.finish(reason.clone(), outbox),
            Phase::Open | Phase::Closing { .. } | Phase::Leaving { .. } | Phase::Closed => {}
        }
    }

    /// Ends the session for a fault. If a goodbye was sent or received before, its reason stays.
    fn finish_for(&mut self, fault: DownReason, outbox: &mut Vec<Output>) {
        let reason = match &self.phase {
            Phase::Closing { reason, .. } | Phase::Leaving { reason, .. } => reason.clone(),
            Phase::Open | Phase::Closed => fault,
        };
        self.finish(reason, outbox);
    }

    fn finish(&mut self, reason: DownReason, outbox: &mut Vec<Output>) {
        self.phase = Phase::Closed;
        outbox.push(Output::Closed(reason));
    }

    fn on_lane(&mut self, lane: u8, change: impl FnOnce(&mut Lane)) {
        if let Some(lane) = self.lanes.get_mut(usize::from(lane)) {
            change(lane);
        }
    }
}

/// Checks the sequence numbers of the frames that come in on one lane.
#[derive(Debug, Default)]
pub struct Sequence {
    expected: u32,
}

impl Sequence {
    /// Checks the sequence number of the next frame.
    ///
    /// Numbers begin at 0 and wrap around.
    ///
    /// # Errors
    /// The number does not follow the last one: a frame was lost, repeated or forged. The session has to end.
    pub fn take(&mut self, seq: u32) -> Result<(), SequenceGap> {
        let expected = self.expected;
        if seq != expected {
            return Err(SequenceGap { expected, seq });
        }
        self.expected = expected.wrapping_add(1);
        Ok(())
    }
}

/// A frame that does not follow the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("received frame {seq}, but expected frame {expected}")]
pub struct SequenceGap {
    expected: u32,
    seq: u32,
}
