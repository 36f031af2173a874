//! Sends the checkpoints of a host's residents in rounds.
//!
//! A round writes the newest checkpoint of each resident that has recorded one, and waits until the other hosts have them.
//! A slow network therefore makes the rounds longer, and no queue grows beyond one checkpoint for each resident.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::AnyPid;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::recorder::Recorder;
use super::{Changed, Roster};
use crate::host::confirming::CONFIRM_MAX;
use crate::proto::resident::Reach;

/// The pause between two rounds, unless a resident waits for its checkpoint. It takes the place of the cache's batching interval,
/// which a round skips because it confirms its writes.
const ROUND_PAUSE: Duration = Duration::from_millis(1);

pub(super) struct Rounds {
    roster: Roster,
    next: Mutex<NextRound>,
    is_wanted: Notify,
    /// Ends the current pause, or else the next one.
    is_awaited: Notify,
}

#[derive(Default)]
struct NextRound {
    recorders: Vec<Weak<Recorder>>,
    /// It is dropped without a change if the round fails.
    succeeded: watch::Sender<()>,
}

/// A round that someone may wait for.
pub(super) struct Round(watch::Receiver<()>);

impl Rounds {
    pub(super) fn new(roster: Roster) -> Self {
        Self { roster, next: Mutex::default(), is_wanted: Notify::new(), is_awaited: Notify::new() }
    }

    pub(super) const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Adds a recorder to the next round, and returns that round.
    pub(super) fn join(&self, recorder: &Arc<Recorder>) -> Round {
        self.next.lock().recorders.push(Arc::downgrade(recorder));
        self.next()
    }

    /// Returns a round that confirms everything which was queued before this call.
    pub(super) fn next(&self) -> Round {
        let round = Round(self.next.lock().succeeded.subscribe());
        self.is_wanted.notify_one();
        round
    }

    /// Runs for as long as the host does.
    pub(super) async fn run(self: Arc<Self>, host: &AnyPid) {
        loop {
            self.is_wanted.notified().await;
            let NextRound { recorders, succeeded } = std::mem::take(&mut *self.next.lock());
            let recorders = || recorders.iter().filter_map(Weak::upgrade);
            let fault = self.roster.fault();
            if fault.is_some() {
                let rising = recorders().filter(|recorder| recorder.ask_for_rise());
                let keys = rising.map(|recorder| recorder.key()).collect();
                self.roster.node().notify(host, Changed(keys));
            }
            recorders().for_each(|recorder| recorder.write_queued());

            let reach = self.roster.confirm().await;
            // A host that has left with late instances no longer knows of faults, so the next host has to find out.
            let is_hosting = self.roster.side().is_some();
            if reach == Reach::AllHosts && is_hosting && self.roster.fault() == fault {
                recorders().for_each(|recorder| recorder.on_shared());
            }
            if reach != Reach::ThisHost {
                succeeded.send_replace(());
            }
            drop(succeeded);

            let _ = timeout(ROUND_PAUSE, self.is_awaited.notified()).await;
        }
    }

    /// Waits for the end of a round.
    pub(super) async fn has_succeeded(&self, mut round: Round) -> bool {
        self.is_awaited.notify_one();
        matches!(timeout(CONFIRM_MAX, round.0.changed()).await, Ok(Ok(())))
    }
}
