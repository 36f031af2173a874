//! Unchanged ractor actors that are spawned on another node, supervised, named, and reached through an `ActorRef`.

mod actors;
mod addresses;
mod causes;
mod clerk;
mod failures;
mod over_tcp;
mod owning;
mod parity;
mod placement;
mod stopping;

use std::error::Error;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::interop::actor_ref;
use starlings::interop::ractor::ActorRef;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::seeds;
use starlings_testing::World;

use self::actors::{HostedEcho, HostedTill, HostedWideScreen, Packing, TALLY, TillMsg};
use self::clerk::{CLERKS, HostedClerk, RECORD};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn with_types(builder: NodeBuilder) -> NodeBuilder {
    builder
        .spawnable::<HostedTill>()
        .spawnable::<HostedClerk>()
        .spawnable::<HostedEcho>()
        .spawnable::<HostedWideScreen>()
        .spawnable::<Packing>()
}

/// Runs a case on two nodes that drain before they stop.
fn on_two_nodes(case: impl AsyncFn(&World, Node, Node) -> Outcome) {
    on_two_nodes_with(30 * SECOND, case);
}

fn on_two_nodes_with(drain_time: Duration, case: impl AsyncFn(&World, Node, Node) -> Outcome) {
    seeds(2).allow_actor_panics().run(async |world| {
        TALLY.with(|tally| {
            tally.worked.store(0, SeqCst);
            tally.stopped.store(0, SeqCst);
            tally.tills.lock().clear();
        });
        drop((RECORD.take(), CLERKS.take()));

        let start = async move |builder| with_types(builder).drain_within(drain_time).start().await;
        let [a, b] = world.start(["a", "b"], start).await?;
        until(MINUTE, async || a.nodes().len() == 1).await?;
        case(&world, a, b).await
    });
}

fn worked() -> u64 {
    TALLY.with(|tally| tally.worked.load(SeqCst))
}

/// How many tills have run `post_stop`.
fn stopped() -> u64 {
    TALLY.with(|tally| tally.stopped.load(SeqCst))
}

/// Spawns a till on `b`, for use from `a`.
async fn far_till(a: &Node, b: &Node) -> Outcome<(Pid<HostedTill>, ActorRef<TillMsg>)> {
    let pid = a.on(b.name()).spawn::<HostedTill>(0).await?;
    let till = actor_ref(a, None, Ref::to(&pid)).await?;
    Ok((pid, till))
}

/// Starts a singleton on `b` with a standby on `a`, for use from `a`.
async fn singleton(a: &Node, b: &Node) -> Outcome<ActorRef<TillMsg>> {
    for node in [b, a] {
        let child = spec::<HostedTill>(0).cluster_name("till");
        Supervisor::one_for_one().child(child).start(node).await?;
        until(MINUTE, async || a.names().whereis("till").is_some()).await?;
    }
    Ok(actor_ref(a, None, a.names().get("till")).await?)
}

/// How often a node has reported a kind of problem.
fn reported(node: &Node, kind: &str) -> u64 {
    node.problems().iter().filter(|problem| problem.kind == kind).map(|problem| problem.count).sum()
}
