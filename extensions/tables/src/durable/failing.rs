//! The channels whose first message has failed, as far as a node knows. Pure: time is an argument.
//!
//! Such a channel is not read during its pause, and the retry reads only that message. The rows have the same facts, so forgetting a
//! channel costs one read, and a [sweep](super::sweep) corrects a pause that is outdated.

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::RetryPolicy;
use tokio::time::Instant;

use super::stored::Channel;
use super::waking::Recipient;
use crate::store::RowRange;

/// Most failing channels that a node remembers. Further ones are retried by sweeps, and are read after each send.
pub(super) const FAILING_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct FailingChannels {
    channels: OrdMap<Channel, Failing>,
    deadlines: OrdSet<(Instant, Channel)>,
}

/// How much of a channel its receiver reads.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Nothing,
    /// The messages up to the one with this key.
    Through(Vec<u8>),
    All,
}

struct Failing {
    to: Recipient,
    /// The key of the first message.
    key: Vec<u8>,
    is_paused: bool,
    /// The end of the pause. After that, the time at which the channel is forgotten, since another node may have its receiver.
    deadline: Instant,
}

impl FailingChannels {
    pub(super) fn pause(&mut self, to: &Recipient, key: Vec<u8>, until: Instant) {
        self.insert(Failing { to: to.clone(), key, is_paused: true, deadline: until });
    }

    pub(super) fn on_due(&mut self, now: Instant, to: &Recipient, key: Vec<u8>) {
        let deadline = now + RetryPolicy::REDELIVER.max;
        self.insert(Failing { to: to.clone(), key, is_paused: false, deadline });
    }

    pub(super) fn forget(&mut self, channel: &Channel) {
        self.take(channel);
    }

    /// Returns the keys of the failing messages within a range of channels.
    pub(super) fn heads_within(&self, range: &RowRange) -> OrdSet<Vec<u8>> {
        let channels = self.channels.range(Channel(range.from.clone())..Channel(range.to.clone()));
        channels.map(|(_, failing)| failing.key.clone()).collect()
    }

    /// Another node has handled or discarded the message with this key.
    pub(super) fn on_gone(&mut self, key: &[u8]) {
        let channel = Channel::of(key);
        if self.channels.get(&channel).is_some_and(|failing| failing.key == key) {
            self.forget(&channel);
        }
    }

    pub(super) fn is_paused(&self, channel: &Channel) -> bool {
        self.channels.get(channel).is_some_and(|failing| failing.is_paused)
    }

    /// A channel that is retried counts as healthy until it fails again.
    pub(super) fn begin_read(&mut self, channel: &Channel) -> Extent {
        if self.is_paused(channel) {
            return Extent::Nothing;
        }
        self.take(channel).map_or(Extent::All, |failing| Extent::Through(failing.key))
    }

    /// Returns a channel whose pause is over.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<(Recipient, Channel)> {
        while self.deadline()? <= now {
            let (_, channel) = self.deadlines.pop_first()?;
            let Failing { to, key, is_paused, .. } = self.channels.remove(&channel)?;
            if is_paused {
                self.on_due(now, &to, key);
                return Some((to, channel));
            }
        }
        None
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    fn insert(&mut self, failing: Failing) {
        let channel = Channel::of(&failing.key);
        self.forget(&channel);
        if self.channels.len() < FAILING_MAX {
            self.deadlines.insert((failing.deadline, channel.clone()));
            self.channels.insert(channel, failing);
        }
    }

    fn take(&mut self, channel: &Channel) -> Option<Failing> {
        let (channel, failing) = self.channels.remove_entry(channel)?;
        self.deadlines.remove(&(failing.deadline, channel));
        Some(failing)
    }
}
