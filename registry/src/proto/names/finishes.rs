//! Releases that say that the owner of a name has finished its work.
//!
//! The claim is replaced by [`Fact::Left`] under the same key, so no node sees the release without the finish.
//!
//! Invariant: a finish is known only while the name is free, and outlasts the session through which it arrived.

use std::time::Duration;

use starlings_runtime::AnyPid;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::{Fact, News, Outbox, State};
use crate::key::Key;

/// How long a node remembers a finish, which bounds the memory for names that are used once. A peer that receives nothing
/// for 30 s is partitioned, and learns of the finish from the standings of the candidates.
const FINISH_RETENTION: Duration = Duration::from_secs(30);

/// The free names whose last owners have finished.
#[derive(Debug, Default)]
pub(super) struct Finishes {
    by_name: OrdMap<Key, Finish>,
    expiries: OrdSet<(Duration, Key)>,
}

#[derive(Debug)]
struct Finish {
    pid: AnyPid,
    expires_at: Duration,
}

impl Finishes {
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.expiries.first().map(|(at, _)| *at)
    }
}

impl State {
    /// Releases the name of a local actor that has finished its work. Does nothing if the actor has lost the name.
    pub(crate) fn finish(&mut self, now: Duration, name: &Key, serial: u64, outbox: &mut Outbox) {
        let fact = (serial, name.clone());
        if self.facts.own().get(&fact).is_none() {
            return;
        }

        self.withdraw(now, &fact, outbox);
        if self.whereis(name).is_none() {
            self.note_finish(now, name, self.facts.me().pid(serial));
            // The feed sends only the latest value of a key, and the claim has made room for it.
            let _ = self.facts.put(fact, Some(Fact::Left));
        }
    }

    /// The last owner of a free name, if its release said that it has finished.
    pub(crate) fn finished_owner(&self, name: &Key) -> Option<&AnyPid> {
        self.finishes.by_name.get(name).map(|finish| &finish.pid)
    }

    /// Whether a monitor or link has reported the exit of a name's owner, and its release has yet to arrive.
    pub(crate) fn expects_release(&self, name: &Key) -> bool {
        self.unwithdrawn.contains_key(name)
    }

    /// Whether a connected node may not have received a finish of this node.
    pub(super) fn is_sending_finish(&self) -> bool {
        self.finishes.by_name.values().any(|finish| finish.pid.instance() == self.me())
            && self.facts.own().lacking().any(|(_, changes)| changes > 0)
    }

    pub(super) fn note_finish(&mut self, now: Duration, name: &Key, pid: AnyPid) {
        self.forget_finish(name);

        let expires_at = now + FINISH_RETENTION;
        self.finishes.by_name.insert(name.clone(), Finish { pid, expires_at });
        self.finishes.expiries.insert((expires_at, name.clone()));
        self.news.push(News::Finished(name.clone()));
    }

    pub(super) fn forget_finish(&mut self, name: &Key) {
        let Some(Finish { pid, expires_at }) = self.finishes.by_name.remove(name) else { return };
        self.finishes.expiries.remove(&(expires_at, name.clone()));
        if pid.instance() == self.me() {
            let _ = self.facts.put((pid.serial(), name.clone()), None);
        }
    }

    pub(super) fn expire_finishes(&mut self, now: Duration) {
        while let Some((_, name)) =
            self.finishes.expiries.first().filter(|(at, _)| *at <= now).cloned()
        {
            self.forget_finish(&name);
        }
    }
}
