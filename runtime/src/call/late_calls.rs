//! Finds the members of groups at which this node's calls wait for too long, so that a pick by zone passes them over.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::CallError;
use crate::node::Node;
use crate::ordered::{OrdMap, OrdSet};
use crate::pid::AnyPid;

/// A member is *behind* once a call has waited there for its timeout divided by this.
const PATIENCE_DIVISOR: u32 = 10;

/// How long a member stays behind after a call to it has timed out, unless it answers another one.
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
        Self { all, call }
    }

    pub(crate) fn end(self, answer: Option<&Result<(), CallError>>) {
        let member = &self.call.0;
        let timed_out = &mut self.all.0.lock().timed_out;
        match answer {
            Some(Ok(())) => drop(timed_out.remove(member)),
            Some(Err(CallError::Timeout)) => {
                let now = Instant::now();
                timed_out.retain(|_, until| now < *until);
                timed_out.insert(member.clone(), now + TIMED_OUT_FOR);
            }
            Some(Err(_)) | None => {}
        }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.all.0.lock().calls.remove(&self.call);
    }
}
