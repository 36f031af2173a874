//! A broadcast to a group is work if the handler that sends it is.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, draining};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

struct Member(Arc<Tally>);

#[actor(name = "test.stopping.member", spawnable = false)]
impl Member {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[cast]
    async fn relay(&self, hops_left: u32, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        self.0.hops.fetch_add(1, SeqCst);

        if hops_left > 1 && cx.node().is_leaving() {
            let next = MemberMessage::Relay { hops_left: hops_left - 1 };
            cx.node().groups().cast_all::<Self>("members", &next).unwrap();
        }
    }
}

#[test]
fn a_drain_follows_work_through_local_broadcasts() {
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::<Tally>::default();
        let member = node.spawn::<Member>(Arc::clone(&tally)).await.unwrap();
        node.groups().join("members", &member).unwrap();
        member.relay(30).unwrap();

        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 30);
    });
}

#[test]
fn a_member_stays_for_its_own_broadcasts_in_a_group_that_spans_nodes() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
        let tally = Arc::<Tally>::default();
        let member = a.spawn::<Member>(Arc::clone(&tally)).await.unwrap();
        a.groups().join("members", &member).unwrap();
        b.groups().join("members", &b.spawn::<Member>(Arc::default()).await.unwrap()).unwrap();
        sleep(secs(1)).await;
        member.relay(30).unwrap();

        a.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 30);
    });
}
