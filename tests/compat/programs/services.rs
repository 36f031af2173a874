//! Services that outlive their node: a leader and keyed actors hand on their state, while their first node drains.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{
    Evening, HAND_ON_BYTES_MAX, HandOnError, HandedOn, HostStats, KeyedError, Kind, KindInfo,
    OnConflict, PeerLimits, Standbys, ViaKey, until,
};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(60);

struct Counter(u64);

#[actor(name = "compat.counter")]
impl Counter {
    fn init(cx: &mut Cx<Self>) -> Result<Self, HandOnError> {
        match cx.handed_on() {
            Err(HandOnError::Nothing) => cx.handed_on_or_default().map(Self),
            count => count.map(Self),
        }
    }
    #[cast]
    fn add(&mut self, k: u64) {
        self.0 += k;
    }
    #[call]
    fn next(&mut self, reply: Reply<u64>) {
        if !reply.is_given_up() {
            self.0 += 1;
            reply.send(self.0);
        }
    }
    #[info]
    fn merge(&mut self, other: HandedOn) -> Result<(), HandOnError> {
        other.read().map(|count| self.add(count))
    }
    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        let too_large = cx.hand_on(&"x".repeat(HAND_ON_BYTES_MAX));
        assert!(matches!(too_large, Err(HandOnError::TooLarge { .. })));
        cx.hand_on(&self.0).unwrap();
    }
}

async fn start(network: &MemoryNetwork, name: &str, others: &[&Node]) -> Outcome<Node> {
    let builder = Node::builder(&format!("{name}@h")).cookie("the cookie of today");
    let builder = builder.listen(format!("memory:{name}")).pipe(network.pipe(name));
    let node = builder.drain_within(PATIENCE).peer_limits(PeerLimits::default()).start().await?;
    for other in others {
        node.connect(other.name(), other.address().as_deref()).await?;
    }
    let leader = spec::<Counter>(()).cluster_name("leader").on_conflict(OnConflict::Exit);
    let keyed = Keyed::<Counter>::by(|_key: String| ()).slots(8).idle(PATIENCE).max_actors(10);
    let keyed = keyed.max_idle_bytes(1 << 20).start_timeout(PATIENCE).shutdown(PATIENCE);
    Supervisor::one_for_one()
        .child(leader)
        .child(keyed.into_child("counters"))
        .start(&node)
        .await?;
    Ok(node)
}

#[tokio::main]
async fn main() -> Outcome {
    let network = MemoryNetwork::default();
    let a = start(&network, "a", &[]).await?;
    let b = start(&network, "b", &[&a]).await?;
    let (leader, counters): (_, Kind<Counter>) =
        (b.names().via::<Counter>("leader"), b.keyed("counters"));
    let alice: ViaKey<Counter> = counters.via("alice");
    alice.cast(|counter| counter.add(10)).await?;
    assert_eq!(alice.call(|counter| counter.next()).await?, 11);
    assert_eq!(leader.call(|counter| counter.next()).await?, 1);
    counters.keep("bob").await?;
    let refused: KeyedError = counters.via("").pid().await.unwrap_err();
    assert_eq!((refused.kind(), refused.is_retry_safe()), ("BadKey", false));

    let is_next = |it: &Standbys| it.name == "leader" && it.owner.is_some() && it.next.len() == 1;
    let has_both = |kind: &KindInfo| kind.name == "counters" && kind.nodes.len() == 2;
    let is_known =
        async || a.names().standbys().iter().any(is_next) && a.kinds().iter().any(has_both);
    until(PATIENCE, is_known).await?;
    b.spread("counters").await.into_iter().try_for_each(|(_node, answer)| answer)?;
    let is_even = |it: &KindInfo| it.evening == Evening::Even && it.free + it.moves.len() == 0;
    until(PATIENCE, async || b.kinds().iter().all(is_even)).await?;

    a.shutdown().await;
    assert!(a.is_leaving());
    assert_eq!(alice.call(|counter| counter.next()).await?, 12);
    assert_eq!(leader.call(|counter| counter.next()).await?, 2);
    let runs_both = async || {
        let stats = b.kind_stats("counters").await;
        stats.iter().any(|(_, stats)| matches!(stats, Ok(HostStats { actors: 2, .. })))
    };
    until(PATIENCE, runs_both).await?;
    Ok(counters.release("bob").await?)
}
