//! The decisions of a sender and a receiver. Pure: time, in milliseconds of the wall clock, and randomness are arguments.
//!
//! Invariant: once a message is applied, its receiver has either a mark that covers it, or a floor that is at least the stamp of
//! every copy. Copies carry only stored stamps, and a release follows the stored removal of all messages, with the last stamp.
//!
//! Marks that expire by time would apply a message twice after a long outage, and marks that stay would grow with the
//! number of senders. A release removes the mark and raises one floor, which refuses late copies whatever the clocks
//! do. The floor stays for ever, so an actor that has received a send keeps a small record after `clear_state`.

use starlings_runtime::CallError;
use starlings_runtime::ordered::OrdSet;
use starlings_runtime::service::Namespace;

use crate::durable::in_memory::Receipt;
use crate::durable::ledger::{Address, Answer, Ledger, Line, Sizes};
use crate::durable::stored::ERROR_BYTES_MAX;
use crate::durable::wire::{LineId, Message, Request, Response};
use crate::transaction::VALUE_BYTES_MAX;

/// Most bytes of the messages with which calls may fill an outbox, since each write of the actor includes them all. Deliveries may
/// use twice as many, so that two full outboxes can answer each other. Casts and events have no limit, because nobody would retry them.
const OUTBOX_BYTES_MAX: usize = 256 << 10;

/// Most senders that one actor remembers at a time. Further ones wait until a line is released.
const MARKS_MAX: usize = 4096;

/// Most request IDs that one actor remembers, and their most bytes with the replies. Calls with new IDs then fail with `Full`.
const ANSWERS_MAX: usize = 4096;
const ANSWERS_BYTES_MAX: usize = 256 << 10;

/// Most messages in one delivery, which the receiver handles without yielding.
const DELIVERY_LEN_MAX: usize = 64;

/// An upper bound on the bytes of the numbers and lengths in one entry.
const ENTRY_BYTES: usize = 24;

impl Message {
    fn bytes(&self) -> usize {
        self.method.len() + self.arguments.len() + ENTRY_BYTES
    }
}

impl Address {
    /// The most bytes of a line to this address, without its messages.
    fn line_bytes(&self) -> usize {
        let (Namespace::Kind(name) | Namespace::Scope(name)) = &self.namespace;
        self.actor.len() + name.len() + self.key.len() + ERROR_BYTES_MAX + 2 * ENTRY_BYTES
    }
}

impl Answer {
    fn bytes(&self) -> usize {
        self.request_id.len() + self.reply.len() + ENTRY_BYTES
    }
}

impl Ledger {
    /// Updates the sizes. This reads the whole ledger, so it is done once for each write, and before a handler is refused.
    pub(super) fn measure(&mut self) -> Sizes {
        let outbox: usize =
            self.lines.values().flat_map(|it| &it.messages).map(Message::bytes).sum();
        let lines: usize = self.lines.values().map(|line| line.to.line_bytes()).sum();
        let all = outbox + lines + self.marks.len() * ENTRY_BYTES + self.answers_bytes();
        self.sizes = Sizes { outbox, all };
        self.sizes
    }

    /// Adds all that a handler has done, or nothing, and returns the lines that it has opened.
    pub(super) fn record(
        &mut self,
        state_bytes: usize,
        (sends, receipt): (Vec<(Address, Message)>, Receipt),
        open: &mut dyn FnMut() -> (LineId, u64),
    ) -> Result<Vec<LineId>, CallError> {
        let sent: usize = sends.iter().map(|(_, message)| message.bytes()).sum();
        let receivers: OrdSet<_> = sends.iter().map(|(to, _)| to).collect();
        let lines: usize = receivers.into_iter().map(Address::line_bytes).sum();
        let answer =
            if let Receipt::IdempotentCall(it) = &receipt { it.bytes() } else { ENTRY_BYTES };
        let added = sent + lines + answer;
        let check = |held: Sizes| {
            match receipt {
                _ if sent == 0 => {}
                Receipt::Cast | Receipt::Row(_) => {}
                Receipt::Mark(..) => check_room(sent, held.outbox, 2 * OUTBOX_BYTES_MAX)?,
                Receipt::Call | Receipt::IdempotentCall(_) => {
                    check_room(sent, held.outbox, OUTBOX_BYTES_MAX)?;
                }
            }
            check_room(state_bytes + added + 3 * ENTRY_BYTES, held.all, VALUE_BYTES_MAX)
        };
        check(self.sizes).or_else(|_| check(self.measure()))?;
        self.sizes = Sizes { outbox: self.sizes.outbox + sent, all: self.sizes.all + added };

        match receipt {
            Receipt::Cast | Receipt::Call | Receipt::Row(_) => {}
            Receipt::Mark(line, number) => _ = self.marks.insert(line, number),
            Receipt::IdempotentCall(answer) => {
                self.answers.push_back(Answer { at: self.clock, ..answer });
            }
        }
        let mut opened = Vec::new();
        for (to, message) in sends {
            let is_open =
                |it: &&mut Line| it.to == to && (it.is_reusable || !it.messages.is_empty());
            if let Some(line) = self.lines.values_mut().find(is_open) {
                line.messages.push_back(message);
                continue;
            }
            let ((id, stamp), messages) = (open(), [message].into());
            let (is_marked, error, is_reusable) = (false, None, true);
            self.lines
                .insert(id, Line { to, stamp, first: 1, messages, is_marked, error, is_reusable });
            opened.push(id);
        }
        Ok(opened)
    }
}

/// The sender's side.
impl Ledger {
    /// Returns the next request of a line. It may be sent once the ledger is stored; for a delivery, the effects of
    /// [`Ledger::on_applied`] need not be.
    pub(super) fn request(&mut self, id: LineId) -> Option<(Address, Request)> {
        let line = self.lines.get_mut(&id)?;
        let Line { stamp, first, .. } = *line;
        let messages: Vec<_> = line.messages.iter().take(DELIVERY_LEN_MAX).cloned().collect();
        line.is_reusable = !messages.is_empty();
        let request = match messages.is_empty() {
            true => Request::Release { line: id, stamp },
            false => Request::Deliver { line: id, stamp, first, messages },
        };
        Some((line.to.clone(), request))
    }

    pub(super) fn on_applied(&mut self, id: LineId, through: u64) {
        let Some(line) = self.lines.get_mut(&id) else { return };
        while line.first <= through && line.messages.pop_front().is_some() {
            line.first += 1;
        }
        (line.is_marked, line.error) = (true, None);
    }

    pub(super) fn raise_stamp(&mut self, id: LineId, stamp: u64) {
        self.lines.entry(id).and_modify(|line| line.stamp = line.stamp.max(stamp));
    }

    /// Returns whether the error of the line has changed.
    pub(super) fn on_failed(&mut self, id: LineId, error: &str) -> bool {
        let error = error.get(..error.floor_char_boundary(ERROR_BYTES_MAX));
        let line = self.lines.get_mut(&id).filter(|line| line.error.as_deref() != error);
        line.map(|line| line.error = error.map(str::to_owned)).is_some()
    }

    /// Clears the error of a line, and may discard its first message. Returns `false` unless that has this number.
    pub(super) fn repair(&mut self, id: LineId, number: u64, discards: bool) -> bool {
        let Some(line) = self.lines.get_mut(&id).filter(|it| it.first == number) else {
            return false;
        };
        line.error = None;
        if discards {
            let was_releasing = line.messages.pop_front().is_none();
            line.first += 1;
            // A receiver that has never answered may not exist. At worst, this leaves a mark behind.
            if was_releasing || (line.messages.is_empty() && !line.is_marked) {
                self.lines.remove(&id);
            }
        }
        true
    }
}

/// The receiver's side.
impl Ledger {
    /// Returns the number of the last message of a line that was applied, or why the delivery is refused.
    pub(super) fn admit(&self, line: LineId, stamp: u64) -> Result<u64, Response> {
        match self.marks.get(&line) {
            Some(mark) => Ok(*mark),
            None if self.marks.len() >= MARKS_MAX => Err(Response::Full),
            None if stamp <= self.floor => Err(Response::Stale { floor: self.floor }),
            None => Ok(0),
        }
    }

    /// The floor rises even without a mark, because a copy of a discarded message may still be on its way.
    pub(super) fn release(&mut self, line: LineId, stamp: u64) {
        self.marks.remove(&line);
        self.floor = self.floor.max(stamp);
    }

    /// Returns the response to an idempotent call, unless its handler must run.
    pub(super) fn recall(&mut self, id: &str, digest: u64, now: u64) -> Option<Response> {
        if let Some(answer) = self.answers.iter().find(|it| it.request_id == id) {
            let reply = (answer.digest == digest).then(|| answer.reply.clone());
            return Some(reply.map_or(Response::RequestIdReused, Response::Reply));
        }
        let is_full = self.has_all_answers();
        self.age(now, is_full);
        (is_full && self.has_all_answers()).then_some(Response::Full)
    }

    /// Advances the ledger's clock, and drops the answers that have expired.
    ///
    /// Unless a call needs room, one step counts as at most a tenth of the retention. So an outage or a jump of the clock does not
    /// expire the IDs that clients are about to retry.
    pub(super) fn age(&mut self, now: u64, needs_room: bool) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.aged_at, now));
        let step = if needs_room { elapsed } else { elapsed.min(self.retention / 10) };
        self.clock = self.clock.saturating_add(step);
        let oldest = self.clock.saturating_sub(self.retention);
        self.answers.drain(..self.answers.partition_point(|it| it.at < oldest));
    }

    fn has_all_answers(&self) -> bool {
        self.answers.len() >= ANSWERS_MAX || self.answers_bytes() >= ANSWERS_BYTES_MAX
    }

    fn answers_bytes(&self) -> usize {
        self.answers.iter().map(Answer::bytes).sum()
    }
}

/// Tells what can never fit from what has to wait for room.
const fn check_room(bytes: usize, held: usize, bytes_max: usize) -> Result<(), CallError> {
    if bytes > bytes_max {
        Err(CallError::TooLarge { bytes, bytes_max })
    } else if bytes + held > bytes_max {
        Err(CallError::Overloaded)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
