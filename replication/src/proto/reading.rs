//! The cursor of a node in the [feed](super::feed) of another one.

use std::time::Duration;

use serde::de::DeserializeOwned;

use super::batch::{Message, take_bytes, take_number};
use super::feed::Span;
use super::readers::{Have, RETRY_MIN};

/// Size of the changes after which they are acknowledged at once. Bytes. A quarter of the window.
pub const ACK_BYTES: usize = 64 * 1024;

/// Longest time until changes are acknowledged. Far below the time after which they are sent again, and long
/// enough that a steady trickle costs few messages.
pub const ACK_WAIT: Duration = Duration::from_millis(200);

/// How far the copy of one node's facts is.
#[derive(Debug, Default)]
pub struct Reading {
    change: u64,
    /// The last change of the other node when its first batch left.
    goal: Option<u64>,
    /// The other node's last change when the oldest batch in the copy left. The copy never had a fact that was removed up to
    /// this change, so it needs no such removal.
    as_of: Option<u64>,
    is_whole: bool,
    unacked_bytes: usize,
    ack_at: Option<Duration>,
    has_gap: bool,
}

/// What has to be done to the copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes<K, V> {
    /// All that the copy has goes first: removals were missed that the other node has forgotten.
    pub starts_over: bool,
    /// The new value of each key, or nothing, in the order of the changes.
    pub items: Vec<(K, Option<V>)>,
    /// Facts of a later build, or beyond a limit of this one. Count. They are left out, and so is what they were
    /// before, if it was known.
    pub skipped: usize,
}

impl Reading {
    /// Whether all that was there at the beginning has arrived.
    #[must_use]
    pub const fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Reads a message with changes. `None` if it is malformed; nothing has changed then.
    pub fn take<K: DeserializeOwned, V: DeserializeOwned>(
        &mut self,
        now: Duration,
        message: &Message<'_>,
    ) -> Option<Changes<K, V>> {
        let mut rest = message.body;
        let (span, _) = postcard::take_from_bytes::<Span>(take_bytes(&mut rest)?).ok()?;
        let mut changes = Changes { starts_over: false, items: Vec::new(), skipped: 0 };
        let starts_over = self.as_of.is_some_and(|as_of| self.change.max(as_of) < span.floor);
        let change = if starts_over { 0 } else { self.change };
        if span.from > change {
            // Said once, until the changes that are missing have come.
            if !self.has_gap || starts_over {
                (self.has_gap, self.ack_at) = (true, Some(now));
            }
        } else if span.to > change {
            while !rest.is_empty() {
                let key = take_bytes(&mut rest)?;
                let value = match take_number(&mut rest)?.checked_sub(1) {
                    None => None,
                    Some(len) => {
                        let (value, behind) = rest.split_at_checked(usize::try_from(len).ok()?)?;
                        rest = behind;
                        Some(value)
                    }
                };
                let Ok((key, _)) = postcard::take_from_bytes(key) else {
                    changes.skipped += 1;
                    continue;
                };
                let known = value.and_then(|value| postcard::take_from_bytes(value).ok());
                changes.skipped += usize::from(value.is_some() && known.is_none());
                changes.items.push((key, known.map(|(value, _)| value)));
            }
            self.has_gap = false;
            self.unacked_bytes += message.body.len();
            let is_much = self.unacked_bytes >= ACK_BYTES;
            let due = if is_much { now } else { now + ACK_WAIT };
            self.ack_at = Some(self.ack_at.map_or(due, |at| at.min(due)));
        } else {
            // Nothing new: the first batch of an empty feed, or one whose acknowledgement was lost.
            self.has_gap &= span.last > 0;
            self.ack_at = Some(now);
        }
        changes.starts_over = starts_over;
        self.change = change;
        self.as_of = self.as_of.filter(|_| !starts_over);
        if span.from <= change && change < span.to {
            self.change = span.to;
            self.as_of = Some(self.as_of.map_or(span.last, |as_of| as_of.min(span.last)));
        }
        let goal = *self.goal.get_or_insert(span.last);
        self.is_whole |= span.from <= change && self.change >= goal;
        Some(changes)
    }

    /// Asks for everything at a time, and then again and again, unless it has come by then. What the other node takes
    /// to be known may have been known to an earlier copy only.
    pub const fn ask_at(&mut self, at: Duration) {
        (self.has_gap, self.ack_at) = (true, Some(at));
    }

    /// Has changes that have come acknowledged at once.
    pub fn acknowledge(&mut self, now: Duration) {
        self.ack_at = self.ack_at.map(|at| at.min(now));
    }

    /// When [`Reading::have`] is to be called next.
    #[must_use]
    pub const fn deadline(&self) -> Option<Duration> {
        self.ack_at
    }

    /// The acknowledgement, if one is due.
    pub fn have(&mut self, now: Duration) -> Option<Have> {
        self.ack_at.filter(|at| *at <= now)?;
        // A question may be lost, and the other node may have nothing on its way that it would send again.
        (self.ack_at, self.unacked_bytes) = (self.has_gap.then_some(now + RETRY_MIN), 0);
        Some(Have { change: self.change, has_gap: self.has_gap })
    }
}
