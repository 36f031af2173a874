//! Which stored messages an instance reads and handles next. Pure: time is an argument.
//!
//! Invariant: a channel is read from its start, and only while all that the instance has handled is committed. So no read returns a
//! message that was handled, and the instance need not remember any.

use std::collections::VecDeque;
use std::ops::Bound;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::RetryPolicy;

use super::row_store::PAGE_LEN;
use super::stored::{Channel, MessageRow, by_channel};
use crate::store::{RowPage, StoredRow};

/// Most channels of one receiver that wait for a read. A sweep finds further ones.
const WOKEN_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Inbox {
    /// The channels that may have messages.
    woken: OrdSet<Channel>,
    /// The channel that was read last. Channels take turns, so that a busy sender starves no other.
    last: Channel,
    ready: VecDeque<Delivery>,
    /// The keys of discarded messages that a read which is under way may still return.
    discarded: OrdSet<Vec<u8>>,
    /// Whether a message has left `ready`, but is not covered by `last_commit` yet.
    is_handling: bool,
    /// The number of the commit that must be stored before the next read.
    pub(super) last_commit: u64,
    /// Whether the inbox has a driver, which is a task or the handler of a wake-up.
    is_running: bool,
}

pub(super) struct Delivery {
    pub(super) key: Vec<u8>,
    pub(super) row: MessageRow,
}

/// A message that waits for its retry, or that is damaged and waits for the operator.
pub(super) struct Paused {
    pub(super) key: Vec<u8>,
    pub(super) pause: Duration,
}

impl Delivery {
    pub(super) fn if_due(stored: &StoredRow, now: u64) -> Result<Self, Paused> {
        let key = stored.key.clone();
        let Some(row) = MessageRow::decode(&stored.value) else {
            return Err(Paused { key, pause: RetryPolicy::REDELIVER.max });
        };

        let pause = row.pause_left(now);
        if pause.is_zero() { Ok(Self { key, row }) } else { Err(Paused { key, pause }) }
    }
}

/// Takes the channels of one read, in their order. They follow `last`, unless none does.
pub(super) fn take_page(all: &mut OrdSet<Channel>, last: &Channel) -> Vec<Channel> {
    let later = all.range::<Channel, _>((Bound::Excluded(last), Bound::Unbounded));
    let channels: Vec<_> = later.take(PAGE_LEN).cloned().collect();
    if channels.is_empty() {
        return std::iter::from_fn(|| all.pop_first()).take(PAGE_LEN).collect();
    }

    for channel in &channels {
        all.remove(channel);
    }
    channels
}

impl Inbox {
    /// Returns whether the caller has become the driver.
    pub(super) fn on_woken(&mut self, channels: Vec<Channel>) -> bool {
        let room = WOKEN_MAX.saturating_sub(self.woken.len());
        self.woken.extend(channels.into_iter().take(room));
        !std::mem::replace(&mut self.is_running, true)
    }

    /// Returns the sorted channels of the next read.
    pub(super) fn begin_read(&mut self) -> Vec<Channel> {
        take_page(&mut self.woken, &self.last)
    }

    /// Returns the messages at which channels must wait.
    pub(super) fn on_read(
        &mut self,
        channels: Vec<Channel>,
        page: &RowPage,
        now: u64,
    ) -> Vec<Paused> {
        let mut paused = Vec::new();
        for rows in by_channel(&page.rows) {
            for row in rows.iter().filter(|row| !self.discarded.contains(&row.key)) {
                match Delivery::if_due(row, now) {
                    Ok(delivery) => self.ready.push_back(delivery),
                    Err(message) => {
                        paused.push(message);
                        break;
                    }
                }
            }
        }

        self.keep_unread(channels, page);
        paused
    }

    fn keep_unread(&mut self, mut channels: Vec<Channel>, page: &RowPage) {
        let Some(end) = page.rows.last().filter(|_| page.has_more) else {
            self.last = channels.pop().unwrap_or_default();
            return;
        };
        self.last = Channel::of(&end.key);
        self.woken.extend(channels.into_iter().filter(|channel| *channel > self.last));
        if self.ready.back().is_some_and(|delivery| delivery.key == end.key) {
            self.woken.insert(self.last.clone());
        }
    }

    /// The caller must call [`Inbox::on_handled`] after the message.
    pub(super) fn take_next(&mut self) -> Option<Delivery> {
        let next = self.ready.pop_front();
        self.is_handling = next.is_some();
        next
    }

    /// The commit with this number deletes the message, or stores its failure.
    pub(super) const fn on_handled(&mut self, commit: u64) {
        self.is_handling = false;
        self.last_commit = commit;
    }

    /// The commit with this number deletes the message. The caller must wake its channel.
    pub(super) fn on_discarded(&mut self, key: Vec<u8>, commit: u64) {
        self.ready.retain(|delivery| delivery.key != key);
        self.discarded.insert(key);
        self.last_commit = commit;
    }

    /// Returns the commit for which the driver must wait before its next read. That commit covers all discards so far.
    pub(super) fn prepare_read(&mut self) -> u64 {
        self.discarded = OrdSet::new();
        self.last_commit
    }

    pub(super) const fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn is_all_handled(&self) -> bool {
        self.ready.is_empty() && !self.is_handling
    }

    /// Returns whether nothing is left to read or to handle. If so, the driver must stop.
    pub(super) fn stop_if_idle(&mut self) -> bool {
        let is_idle = self.woken.is_empty() && self.is_all_handled();
        self.is_running = !is_idle;
        is_idle
    }

    /// The message that was taken last has failed, so the later ones of its channel must wait.
    pub(super) fn on_failed(&mut self, channel: &Channel) {
        while self.ready.front().is_some_and(|delivery| delivery.key.starts_with(&channel.0)) {
            self.ready.pop_front();
        }
    }

    /// The channels that an instance leaves to its successor.
    pub(super) fn take_unfinished(&mut self) -> OrdSet<Channel> {
        self.woken.extend(self.ready.drain(..).map(|delivery| Channel::of(&delivery.key)));
        std::mem::take(&mut self.woken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_discarded_message_is_not_handled_whether_its_read_ends_before_or_after() {
        let value = crate::durable::wire::encode(&MessageRow::default());
        let rows = [1, 2, 3].map(|key| StoredRow { key: vec![key], value: value.clone().into() });
        let mut inbox = Inbox::default();

        inbox.on_discarded(vec![1], 7);
        inbox.on_read(Vec::new(), &RowPage { rows: rows.into(), has_more: false }, 0);
        inbox.on_discarded(vec![2], 8);
        assert_eq!(inbox.take_next().unwrap().key, [3]);
        assert_eq!(inbox.prepare_read(), 8);
    }

    /// The task runs on another thread than the actor, so it can see the inbox in the middle of a handler.
    #[test]
    fn the_driver_waits_while_the_last_message_is_being_handled() {
        let mut inbox = Inbox::default();
        assert!(inbox.on_woken(Vec::new()));
        inbox.ready.push_back(Delivery { key: Vec::new(), row: MessageRow::default() });

        assert!(inbox.take_next().is_some());
        assert!(!inbox.is_all_handled(), "a read would return the message again");
        assert!(!inbox.stop_if_idle());
        assert!(!inbox.on_woken(Vec::new()), "a second driver would read too");

        inbox.on_handled(7);
        assert_eq!(inbox.last_commit, 7);
        assert!(inbox.stop_if_idle());
    }
}
