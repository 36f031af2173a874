//! Finds the members of groups at which this node's calls wait for too long, so that picks which prefer near members pass them over.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::Node;
use crate::ordered::{OrdMap, OrdSet};
use crate::pid::AnyPid;

/// A member is *behind* once a call has waited there for its timeout divided by this.
const PATIENCE_DIVISOR: u32 = 10;

/// How long a member stays behind after a call to it has timed out.
/// With the default timeout, a hung member then gets calls for about a fortieth of the time.
const TIMED_OUT_FOR: Duration = Duration::from_secs(30);

/// The calls that await their answers from members which were picked for being near.
#[derive(Default)]
struct Waits(Mutex<WaitsByMember>);

#[derive(Default)]
struct WaitsByMember {
    /// The member of each call, the time from which the call is late, and a number that tells equal ones apart.
    calls: OrdSet<(AnyPid, Instant, u64)>,
    count: u64,
    /// Until when members stay behind because of a timeout.
    timed_out: OrdMap<AnyPid, Instant>,
}

/// Makes a member count as behind if it is not dropped in time.
pub(crate) struct Wait {
    all: Arc<Waits>,
    call: (AnyPid, Instant, u64),
    times_out_at: Instant,
}

/// Whether a call from this node has waited at a member for a tenth of its timeout, or has lately timed out there.
#[must_use]
pub fn is_behind(node: &Node, member: &AnyPid) -> bool {
    let Some(all) = node.find_extension::<Waits>() else { return false };
    let now = Instant::now();
    let waits = all.0.lock();
    let mut late = waits.calls.range(..(member.clone(), now, u64::MAX));
    late.next_back().is_some_and(|(other, ..)| other == member)
        || waits.timed_out.get(member).is_some_and(|until| now < *until)
}

impl Wait {
    pub(crate) fn begin(node: &Node, member: &AnyPid, timeout: Duration) -> Self {
        let all = node.extension(Waits::default);
        let now = Instant::now();
        let mut waits = all.0.lock();
        waits.count += 1;
        let call = (member.clone(), now + timeout / PATIENCE_DIVISOR, waits.count);
        waits.calls.insert(call.clone());
        drop(waits);
        // The member's node may report the timeout a little before this node's timer fires.
        Self { all, call, times_out_at: now + (timeout - timeout / PATIENCE_DIVISOR) }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let now = Instant::now();
        let mut waits = self.all.0.lock();
        waits.calls.remove(&self.call);
        if now >= self.times_out_at {
            waits.timed_out.retain(|_, until| now < *until);
            waits.timed_out.insert(self.call.0.clone(), now + TIMED_OUT_FOR);
        }
    }
}
