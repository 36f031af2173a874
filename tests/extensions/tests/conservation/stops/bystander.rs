//! An actor on the draining node that has nothing to do with the pipeline, and must not suffer from its stop.
//!
//! It is the first child of its tree, so it stops last. It has a periodic timer, and shares a group with an actor on the other
//! node, which keeps calling it, broadcasting to the group, and calling all members that it lists.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, ms};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::stage::Shared;

const GROUP: &str = "audience";
const NAME: &str = "bystander";

/// The period of the timer, and of the traffic.
const PERIOD: Duration = ms(100);

/// A drain holds timers for 1 s, and a held timer is tried again 100 ms later.
const GAP_MAX: Duration = ms(1200).saturating_add(PERIOD);

/// A broadcast that is still on its way when the bystander leaves its group is not delivered.
const FLIGHT_TIME: Duration = ms(10);

/// What has happened to the bystander.
#[derive(Default)]
pub(super) struct Record {
    /// A broadcast's number is its index.
    broadcasts_sent_at: Vec<Instant>,
    heard: BTreeSet<usize>,
    failed_calls: Vec<FailedCall>,
    longest_gap: Duration,
    terminate_count: usize,
}

#[derive(Debug)]
struct FailedCall {
    sent_at: Instant,
    was_listed: bool,
}

struct Bystander {
    shared: Shared,
    ticked_at: Instant,
}

/// The member on the other node, without which the bystander would be the last of its group.
struct Listener;

#[derive(Debug)]
struct Tick;

#[actor(name = "conservation.audience")]
trait Audience {
    #[cast]
    fn hear(&mut self, number: usize);

    #[call]
    fn answer(&self);
}

#[actor(implements(Audience))]
impl Bystander {
    fn init(shared: Shared, cx: &mut Cx<Self>) -> Self {
        cx.send_every(PERIOD, || Tick);
        Self { shared, ticked_at: Instant::now() }
    }

    #[info]
    fn tick(&mut self, _tick: Tick) {
        let record = &mut self.shared.ledger.lock().bystander;
        record.longest_gap = record.longest_gap.max(self.ticked_at.elapsed());
        self.ticked_at = Instant::now();
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        self.tick(Tick);
        sleep(ms(5)).await;
        self.shared.ledger.lock().bystander.terminate_count += 1;
    }
}

#[actor]
impl Audience for Bystander {
    fn hear(&mut self, number: usize) {
        self.shared.ledger.lock().bystander.heard.insert(number);
    }

    fn answer(&self) {}
}

#[actor(implements(Audience))]
impl Listener {
    fn init() -> Self {
        Self
    }
}

#[actor]
impl Audience for Listener {
    fn hear(&mut self, _number: usize) {}

    fn answer(&self) {}
}

pub(super) fn child(shared: &Shared) -> ChildSpec {
    spec::<Bystander>(shared.clone()).id(NAME).cluster_name(NAME).group(GROUP)
}

/// Sends calls and broadcasts from the other node, until the result is aborted.
pub(super) async fn begin_traffic(other: &Node, shared: &Shared) -> JoinHandle<()> {
    let (other, shared) = (other.clone(), shared.clone());
    until(DEADLINE, async || other.groups().members(GROUP).len() == 1).await.unwrap();
    let pid = other.groups().members(GROUP)[0].clone();
    let bystander = other.groups().member_refs::<dyn Audience>(GROUP).remove(0);
    other.spawn::<Listener>(()).group(GROUP).await.unwrap();

    tokio::spawn(async move {
        loop {
            let sent_at = Instant::now();
            let number = {
                let broadcasts = &mut shared.ledger.lock().bystander.broadcasts_sent_at;
                broadcasts.push(sent_at);
                broadcasts.len() - 1
            };
            let broadcast = AudienceMessage::Hear { number };
            other.groups().cast_all::<dyn Audience>(GROUP, &broadcast).unwrap();

            let was_listed = other.groups().snapshot(GROUP).contains(&pid);
            if bystander.answer().timeout(PERIOD).await.is_err() {
                let failed = FailedCall { sent_at, was_listed };
                shared.ledger.lock().bystander.failed_calls.push(failed);
            }
            sleep(PERIOD).await;
        }
    })
}

impl Record {
    /// Until `serves_until`, the node had work to finish, and time to accept more.
    pub(super) fn complaints(&self, serves_until: Instant) -> Vec<String> {
        let mut complaints = Vec::new();
        let is_wrong = |call: &&FailedCall| call.was_listed || call.sent_at < serves_until;
        if let Some(call) = self.failed_calls.iter().find(is_wrong) {
            complaints.push(format!("a call to the bystander failed: {call:?}"));
        }

        let is_due = |sent_at: &Instant| *sent_at + FLIGHT_TIME < serves_until;
        let due_count = self.broadcasts_sent_at.partition_point(is_due);
        let missed_count = (0..due_count).filter(|number| !self.heard.contains(number)).count();
        if missed_count > 0 {
            complaints
                .push(format!("the bystander missed {missed_count} of {due_count} broadcasts"));
        }

        if self.longest_gap > GAP_MAX {
            complaints.push(format!("the bystander's timer paused for {:?}", self.longest_gap));
        }
        if self.terminate_count != 1 {
            complaints
                .push(format!("the bystander's `terminate` ran {} times", self.terminate_count));
        }
        complaints
    }
}
