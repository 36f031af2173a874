//! Subscribers that are too slow, on one node.

use std::sync::Arc;

use starlings_replication::Service as _;
use starlings_replication::internal::proto::Output;
use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{ExitReason, Incarnation, Node, NodeInstance, actor};
use tokio::sync::Notify;

use super::{GroupLagged, Groups};
use crate::proto::groups::{Event, MonitorId};

/// Handles no messages until it is released, and then counts the snapshots that it receives.
struct Slow(usize);

#[actor(crate = starlings_runtime)]
impl Slow {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    async fn wait(&mut self, begun: Arc<Notify>, end: Arc<Notify>) {
        begun.notify_one();
        end.notified().await;
    }

    #[info]
    fn lagged(&mut self, _lagged: GroupLagged) {
        self.0 += 1;
    }

    #[info]
    fn other(&mut self, _event: &'static str) {}

    #[call]
    fn snapshots(&self) -> usize {
        self.0
    }
}

fn node() -> Node {
    let node = "a@h".parse().unwrap();
    NodeParts::new(NodeInstance { node, incarnation: Incarnation(1) }).start()
}

/// Makes the service check whether the subscriber's mailbox has room.
fn look(groups: &Groups, monitor: MonitorId) {
    groups.0.apply(|_, _, outbox| outbox.push(Output::Event(Event::Lagging(vec![monitor]))));
}

/// Goal: the service does not copy a scope under the lock, ten times a second, for a subscriber whose mailbox has no room
/// for the copy.
// promise: group.monitor: A monitor of a group, or of a scope (a separate namespace of groups), receives the current
// members, and then each change once.
#[tokio::test(start_paused = true)]
async fn a_full_subscriber_is_made_no_snapshot() {
    let node = node();
    let begun = Arc::new(Notify::new());
    let end = Arc::new(Notify::new());
    let groups = Groups::in_scope(&node, "test");
    groups.0.set_open(true);
    let slow = node.spawn::<Slow>(()).await.unwrap();
    let (monitor, _) = groups.monitor_scope(&slow).unwrap();
    slow.wait(Arc::clone(&begun), Arc::clone(&end)).unwrap();
    begun.notified().await;
    while node.offer(slow.any(), "an event") {}
    let refused = || node.counters().read().overflows;
    let before = refused();
    look(&groups, monitor);
    assert_eq!(refused(), before, "no snapshot is even offered");
    end.notify_one();
    assert_eq!(slow.snapshots().await, Ok(0));
    look(&groups, monitor);
    assert_eq!(slow.snapshots().await, Ok(1));
    node.stop(&slow, ExitReason::Shutdown);
}
