//! The cursor of a node in the [feed](super::feed) of another one.

use std::time::Duration;

use serde::de::DeserializeOwned;
use starlings_runtime::service::{RetryPolicy, outlasts};

use super::batch::{Message, take_bytes, take_number};
use super::feed::Span;
use super::readers::Have;

/// The number of received bytes after which changes are acknowledged at once: a quarter of the window.
pub const ACK_BYTES: usize = 64 * 1024;

/// Longest time until changes are acknowledged. Far below the time after which they are sent again, and long
/// enough that a steady trickle costs few messages.
pub const ACK_WAIT: Duration = Duration::from_millis(200);
const _: () = assert!(outlasts(RetryPolicy::BACKGROUND.first, ACK_WAIT));

/// How far the copy of one node's facts has progressed in that node's feed.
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

/// The changes to apply to the copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes<K, V> {
    /// Whether the copy must be cleared first, because it missed removals that the other node has forgotten.
    pub starts_over: bool,
    /// The new value of each key, or `None` for a removal, in the order of the changes.
    pub items: Vec<(K, Option<V>)>,
    /// The number of facts that come from a later build or exceed a limit of this one. They are left out, and any earlier
    /// value of theirs is removed.
    pub skipped: usize,
}

impl Reading {
    /// Whether all facts that existed when reading began have arrived.
    #[must_use]
    pub const fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Reads a message with changes. Returns `None`, and changes nothing, if it is malformed.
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
            // A gap triggers an immediate report only once, until the missing changes have arrived.
            if !self.has_gap || starts_over {
                self.has_gap = true;
                self.ack_at = Some(now);
            }
        } else if span.to > change {
            while !rest.is_empty() {
                let key = take_bytes(&mut rest)?;
                let value = match take_number(&mut rest)?.checked_sub(1) {
                    None => None,
                    Some(len) => {
                        let (value, remaining) =
                            rest.split_at_checked(usize::try_from(len).ok()?)?;
                        rest = remaining;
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

    /// Schedules a request for everything at `at`, repeated until changes arrive. The changes that the other node
    /// considers delivered may have reached only an earlier copy.
    pub const fn ask_at(&mut self, at: Duration) {
        self.has_gap = true;
        self.ack_at = Some(at);
    }

    /// Makes a pending acknowledgement due at once.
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
        // Repeat the report of a gap: it may be lost, and the other node may have nothing in flight that it would resend.
        self.ack_at = self.has_gap.then_some(now + RetryPolicy::BACKGROUND.first);
        self.unacked_bytes = 0;
        Some(Have { change: self.change, has_gap: self.has_gap })
    }
}
