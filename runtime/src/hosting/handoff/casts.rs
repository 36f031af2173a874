//! Holds the chunks of the [backlog](crate::hosting::backlog): the casts that an instance inherits, and those that it leaves.

use std::collections::{HashMap, VecDeque};
use std::mem::take;

use super::{Encoded, Handoff, Inherited, Phase, State};
use crate::actor::events::Info;
use crate::diagnostics::dead_letters::DeadLetterReason;
use crate::hosting::backlog::{Inherit, Part, SessionLost};
use crate::hosting::crash_history::{Attempt, Verdict};
use crate::node::Node;
use crate::reason::ExitReason;

/// The largest backlog, in encoded bytes. An actor that keeps crashing could otherwise accept casts without limit.
const BACKLOG_BYTES_MAX: usize = 256 << 20;

/// Why [stale](crate::hosting::backlog) casts are dropped.
pub(crate) const OVERTAKEN: &str =
    "another instance took over while a connection was lost, and may have handled later messages";

impl Handoff {
    /// Stores a chunk from another instance, and tells the actor if it has started.
    pub(super) fn receive_chunk(&self, chunk: Encoded) {
        let mut state = self.state.lock();
        let Some(actor) = state.actor() else { return state.inherited.add_chunk(chunk) };

        if state.is_overtaken(&chunk, actor.fill().handled) {
            drop(state);
            if let Some(node) = actor.core().pid().home().owner() {
                self.drop_chunk(&node, &chunk, OVERTAKEN);
            }
            return;
        }

        // This runs under the lock, so that the casts are counted before the actor can take them.
        actor.note_inherited(chunk.count_casts());
        state.inherited.add_chunk(chunk);
        drop(state);
        actor.push_info(Info::new(Inherit));
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.state.lock().inherited.backlog.is_empty()
    }

    /// Takes the next chunk for an actor that has begun `handled` messages. The error holds a chunk that has come too late.
    pub(crate) fn take_chunk(&self, handled: u64) -> Option<Result<Encoded, Encoded>> {
        let mut state = self.state.lock();
        let chunk = state.inherited.backlog.pop_front()?;
        let is_late = state.is_overtaken(&chunk, handled);
        state.inherited.taken_casts += chunk.count_casts();
        Some(if is_late { Err(chunk) } else { Ok(chunk) })
    }

    pub(crate) fn mark_backlog_stale(&self) {
        for chunk in &mut self.state.lock().inherited.backlog {
            chunk.mark_stale();
        }
    }

    pub(crate) fn mark_lost_session(&self) -> SessionLost {
        SessionLost { _count: self.state.lock().inherited.lost_sessions.add() }
    }

    /// Returns whether the oldest cast that the actor has not begun is stale, which it is if a [`SessionLost`] marker follows
    /// it. The error says why the cast must not be passed to another instance.
    pub(crate) fn judge_oldest_cast(&self) -> Result<bool, &'static str> {
        let mut state = self.state.lock();
        let is_stale = !state.inherited.lost_sessions.is_zero();
        match state.why_barred(is_stale) {
            Some(why) => Err(why),
            None => Ok(is_stale),
        }
    }

    /// Makes dead letters of the casts that must not be passed to another instance.
    pub(crate) fn drop_barred_backlog(&self, node: &Node) {
        let mut state = self.state.lock();
        let mut barred = Vec::new();
        for chunk in take(&mut state.inherited.backlog) {
            match state.why_barred(chunk.is_stale()) {
                Some(why) => barred.push((chunk, why)),
                None => state.inherited.backlog.push_back(chunk),
            }
        }
        drop(state);

        for (chunk, why) in &barred {
            self.drop_chunk(node, chunk, why);
        }
    }

    /// Records that the message loop has ended on an inherited cast, after it had begun this many.
    pub(crate) fn note_exit_on_inherited_cast(&self, begun_casts: u64) {
        if let State { phase: Phase::Exiting(_, exit), inherited, .. } = &mut *self.state.lock() {
            exit.attempt = Some(Attempt { inherited_casts: inherited.casts, begun_casts });
        }
    }

    /// Adds the exit to the backlog's history. Returns `None` if no inherited cast has caused it.
    pub(crate) fn judge_exit(&self, supervisor: u32, reason: &ExitReason) -> Option<Verdict> {
        let mut state = self.state.lock();
        let attempt = state.exit()?.attempt?;
        let verdict = state.inherited.history.after(attempt, supervisor, reason)?;
        state.exit()?.history = verdict.history;
        Some(verdict)
    }

    pub(crate) fn drop_chunk(&self, node: &Node, chunk: &Encoded, why: &str) {
        let reason = DeadLetterReason::CannotHandOff(why.to_owned());
        node.drop_backlog(self.recipient(), chunk, &reason);
    }

    /// Records which chunks hold the broadcasts of an instance that is about to [end for good](crate::hosting::final_exit).
    /// They keep their places in the backlog, because a panic in `terminate` can still cause a restart.
    pub(crate) fn note_broadcasts(&self, chunks: Vec<Encoded>) {
        if !chunks.is_empty() {
            self.state.lock().broadcasts.extend(chunks);
        }
    }

    /// Removes those broadcasts from the backlog, because no instance follows. Chunks with equal bytes are interchangeable.
    pub fn forget_broadcasts(&self) {
        let mut state = self.state.lock();
        let broadcasts = take(&mut state.broadcasts);
        let mut counts = HashMap::<&[u8], usize>::new();
        for chunk in &broadcasts {
            *counts.entry(&chunk.bytes).or_default() += 1;
        }

        state.inherited.backlog.retain(|chunk| {
            let Some(count @ 1..) = counts.get_mut(&*chunk.bytes) else { return true };
            *count -= 1;
            false
        });
    }

    /// Adds the casts of an exiting instance to the backlog. Those that exceed its limit become dead letters.
    pub(crate) fn leave_backlog(&self, node: &Node, part: Part, mut chunks: Vec<Encoded>) {
        if chunks.is_empty() {
            return;
        }

        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Collected) {
            drop(state);
            for chunk in &chunks {
                self.drop_chunk(
                    node,
                    chunk,
                    "the actor was killed together with its `Keyed` child",
                );
            }
            return;
        }

        let backlog = &mut state.inherited.backlog;
        match part {
            Part::Taken => {
                while let Some(chunk) = chunks.pop() {
                    backlog.push_front(chunk);
                }
            }
            Part::Queued => backlog.extend(chunks),
        }
        let excess = backlog.split_off(len_within_limit(backlog));
        drop(state);

        for chunk in &excess {
            self.drop_chunk(node, chunk, "the casts that wait for the actor exceed 256 MiB");
        }
    }
}

impl Inherited {
    fn add_chunk(&mut self, chunk: Encoded) {
        self.casts += chunk.count_casts();
        self.history = self.history.or(chunk.crash_history());

        // The casts of an instance that has started precede those of instances that have only waited.
        if chunk.is_from_waiting() {
            return self.backlog.push_back(chunk);
        }
        match self.backlog.iter().rposition(|earlier| !earlier.is_from_waiting()) {
            Some(last_started) => self.backlog.insert(last_started + 1, chunk),
            None => self.backlog.push_front(chunk),
        }
    }
}

impl State {
    /// Whether a chunk is stale, and an actor that has begun `handled` messages has begun one from its own mailbox.
    const fn is_overtaken(&self, chunk: &Encoded, handled: u64) -> bool {
        chunk.is_stale() && handled > self.inherited.taken_casts
    }

    /// Returns why a cast must not be passed to another instance, or `None` if it may be.
    fn why_barred(&mut self, is_stale: bool) -> Option<&'static str> {
        if is_stale && self.is_superseded {
            return Some(OVERTAKEN);
        }
        if self.exit()?.history.is_hopeless() {
            return Some("the actor keeps crashing on the casts that it inherits");
        }
        None
    }
}

/// Returns how many of the first chunks fit into [`BACKLOG_BYTES_MAX`].
fn len_within_limit(backlog: &VecDeque<Encoded>) -> usize {
    let mut bytes = 0;
    for (index, chunk) in backlog.iter().enumerate() {
        bytes += chunk.bytes.len();
        if bytes > BACKLOG_BYTES_MAX {
            return index;
        }
    }
    backlog.len()
}
