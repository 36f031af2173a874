//! Persistent actor state (`saved` and `save`).

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::{cut_off, heal, three_voters};
use starlings_fixtures::{DEADLINE, alone_with_tables, simulate};

#[derive(Debug)]
struct Counter(u64);

#[actor(name = "test.counter", spawnable = false)]
impl Counter {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }
    #[call]
    async fn next(&mut self, cx: &mut Cx<Self>) -> Result<u64, String> {
        self.0 += 1;
        cx.save(&self.0).await.map(|()| self.0).map_err(|error| format!("{error:?}"))
    }
    #[call]
    async fn forget(&mut self, cx: &mut Cx<Self>) -> bool {
        cx.remove_saved().await.is_ok()
    }
    #[info]
    fn conflict(&mut self, _conflict: starlings::names::NameConflict) {}
}

async fn supervise(node: &Node, child: ChildSpec) {
    Supervisor::one_for_one().child(child).start(node).await.unwrap();
}

async fn named(node: &Node) -> Pid<Counter> {
    let via = node.names().via::<Counter>("counter");
    until(DEADLINE, async || via.pid().is_some()).await.unwrap();
    via.pid().unwrap()
}

// promise: state.saved
#[test]
fn the_state_of_a_name_outlasts_its_node() {
    let child = || spec::<Counter>(());
    for child in [child().cluster_name("counter"), child().strong_name("counter")] {
        simulate(async |world| {
            let nodes = three_voters(&world).await;
            for node in &nodes {
                supervise(node, child.clone()).await;
            }
            let first = named(&nodes[0]).await;
            assert_eq!(first.next().await.unwrap(), Ok(1));
            let home = nodes.iter().find(|node| node.name() == first.any().node());
            world.kill(home.unwrap());
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert_eq!(named(&world.nodes()[0]).await.next().await.unwrap(), Ok(2));
        });
    }
}

// promise: state.saved
#[test]
fn an_instance_that_was_replaced_cannot_save() {
    simulate(async |world| {
        let [a, b, _] = three_voters(&world).await;
        let child = spec::<Counter>(())
            .cluster_name("counter")
            .on_conflict(starlings::names::OnConflict::Notify);
        supervise(&a, child.clone()).await;
        let old = named(&a).await;
        assert_eq!(old.next().await.unwrap(), Ok(1));
        supervise(&b, child).await;
        cut_off(&world, &a).await;
        let has_moved =
            async || b.names().whereis("counter").is_some_and(|it| it.node() == b.name());
        until(DEADLINE, has_moved).await.unwrap();
        let new = named(&b).await;
        assert_eq!(new.next().await.unwrap(), Ok(2));
        heal(&world).await;
        let refused = old.next().await;
        assert!(refused == Err(CallError::NoProc) || refused == Ok(Err("Replaced".to_owned())));
        assert_eq!(new.next().await.unwrap(), Ok(3));
    });
}

// promise: state.saved
#[test]
fn each_key_finds_its_state_after_a_crash() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        for node in &nodes {
            supervise(node, Keyed::<Counter>::by(|_| ()).into_child("counters")).await;
        }
        let counters = nodes[2].keyed::<Counter>("counters");
        for count in 1..=2 {
            for key in 0..30 {
                let next = counters.via(key.to_string()).call(|it| it.next()).await;
                assert_eq!(next.unwrap(), Ok(count));
            }
            if count == 1 {
                world.kill(&nodes[0]);
            }
        }
        let counter = counters.via("0").pid().await.unwrap();
        assert!(counter.forget().await.unwrap());
        assert_eq!(counter.next().await.unwrap(), Ok(3));
    });
}

#[tokio::test(start_paused = true)]
async fn an_actor_without_a_name_or_a_key_has_no_state() {
    let refused = alone_with_tables().await.spawn::<Counter>(()).await.unwrap_err().to_string();
    assert!(refused.contains(&TableError::NoSuccessor.to_string()), "{refused}");
}
