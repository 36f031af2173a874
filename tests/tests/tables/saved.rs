//! State that is saved.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;

use crate::group::{DEADLINE, Group, alone, short};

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
    fn conflict(&mut self, _conflict: starlings::NameConflict) {}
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
#[tokio::test(start_paused = true)]
async fn the_state_of_a_name_outlasts_its_node() {
    let child = || spec::<Counter>(());
    for child in [child().cluster_name("counter"), child().strong_name("counter")] {
        let mut group = Group::of_three().await;
        for node in &group.nodes {
            supervise(node, child.clone()).await;
        }
        let first = named(&group.nodes[0]).await;
        assert_eq!(first.next().await.unwrap(), Ok(1));
        let home = group.nodes.iter().find(|node| node.name() == first.any().node()).cloned();
        group.crash(short(&home.unwrap())).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(named(&group.nodes[0]).await.next().await.unwrap(), Ok(2));
    }
}

// promise: state.saved
#[tokio::test(start_paused = true)]
async fn an_instance_that_was_replaced_cannot_save() {
    let group = Group::of_three().await;
    let [a, b, _] = group.by_role();
    let child =
        spec::<Counter>(()).cluster_name("counter").on_conflict(starlings::OnConflict::Notify);
    supervise(&a, child.clone()).await;
    let old = named(&a).await;
    assert_eq!(old.next().await.unwrap(), Ok(1));
    supervise(&b, child).await;
    group.cut_off(&a).await;
    let has_moved = async || b.names().whereis("counter").is_some_and(|it| it.node() == b.name());
    until(DEADLINE, has_moved).await.unwrap();
    let new = named(&b).await;
    assert_eq!(new.next().await.unwrap(), Ok(2));
    group.heal(&a).await;
    let refused = old.next().await;
    assert!(refused == Err(CallError::NoProc) || refused == Ok(Err("Replaced".to_owned())));
    assert_eq!(new.next().await.unwrap(), Ok(3));
}

// promise: state.saved
#[tokio::test(start_paused = true)]
async fn each_key_finds_its_state_after_a_crash() {
    let mut group = Group::of_three().await;
    for node in &group.nodes {
        supervise(node, Keyed::<Counter>::by(|_| ()).into_child("counters")).await;
    }
    let counters = group.nodes[2].keyed::<Counter>("counters");
    for count in 1..=2 {
        for key in 0..30 {
            let next = counters.via(key.to_string()).call(|it| it.next()).await;
            assert_eq!(next.unwrap(), Ok(count));
        }
        if count == 1 {
            group.crash("a").await;
        }
    }
    let counter = counters.via("0").pid().await.unwrap();
    assert!(counter.forget().await.unwrap());
    assert_eq!(counter.next().await.unwrap(), Err("NotTakenOver".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn an_actor_without_a_name_or_a_key_has_no_state() {
    let refused = alone().await.spawn::<Counter>(()).await.unwrap_err().to_string();
    assert!(refused.contains(&TableError::NoSuccessor.to_string()), "{refused}");
}
