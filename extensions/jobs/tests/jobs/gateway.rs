//! Workers outside the cluster, on a network in memory. `tests/processes/tests/it/gateway.rs` tests them over WebSocket.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{Counter, CounterMessage, CounterMethods as _, DEADLINE, Fallible, secs};
use starlings_jobs::prelude::*;

use crate::common::Task::{Sleep, Succeed};
use crate::common::{Log, QUEUE, work};

#[remote(name = "test.host")]
fn host(node: &Node) -> String {
    node.name().to_string()
}

fn outside(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let builder = Node::builder(name).cookie("the cookie of the workers").port_mapper(None);
    builder.pipe(network.pipe(name)).without_own_threads()
}

struct Site {
    inner: Node,
    remote: Node,
    outer: Node,
    gateway: Pid<Supervisor>,
    log: Log,
}

/// Starts a node with the queues `work` and `secret` and a pool, a gateway that omits `secret`, and a remote node.
async fn start() -> Fallible<Site> {
    start_with_shutdown(secs(2)).await
}

/// Like `start`, with a gateway that waits this long for running jobs.
async fn start_with_shutdown(time: Duration) -> Fallible<Site> {
    let inner = Node::builder("shop@h1").tables(TablesConfig::alone().in_memory()).start().await?;
    let network = MemoryNetwork::default();
    let outer = outside(&network, "gate@h1").hidden().listen("memory:gate@h1").start().await?;
    Supervisor::one_for_one()
        .child(Queue::new(QUEUE).into_child())
        .child(Queue::new("secret").into_child())
        .child(Pool::new("hosts").into_child())
        .start(&inner)
        .await?;
    let gateway =
        Gateway::on(outer.clone()).queues([QUEUE]).pools(["hosts"]).shutdown(time).into_child();
    let gateway = Supervisor::one_for_one().child(gateway).start(&inner).await?;
    let remote =
        outside(&network, "far@h2").hidden().keep_connected("gate@h1", outer.address().unwrap());
    let site = Site { inner, remote: remote.start().await?, outer, gateway, log: Log::default() };
    site.log.install(&site.remote);
    Ok(site)
}

fn worker(queue: &str) -> ChildSpec {
    Worker::of(queue).job(work).through("gate@h1").into_child()
}

// promise: job.gateway: A gateway gives its workers only the jobs of the queues and pools that it lists.
#[tokio::test(start_paused = true)]
async fn a_remote_worker_gets_the_jobs_of_the_listed_queues_and_pools_only() -> Fallible {
    let Site { inner, remote, log, .. } = start().await?;
    let secret = inner.queue("secret").add(work, (0, Succeed)).await?;
    let of_pool = Worker::of_pool("hosts").function(host).through("gate@h1").into_child();
    let workers = Supervisor::one_for_one().child(worker("secret")).child(worker(QUEUE));
    workers.child(of_pool).start(&remote).await?;
    assert_eq!(inner.pool("hosts").run(host, ()).await?, "far@h2");
    for label in 1..=3 {
        let id = inner.queue(QUEUE).add(work, (label, Succeed)).await?;
        until(DEADLINE, async || inner.queue(QUEUE).status(id).await.unwrap().is_none()).await?;
    }
    assert_eq!(log.labels(), [1, 2, 3]);
    assert_eq!(inner.queue("secret").status(secret).await?.unwrap().attempts, 0);
    assert!(inner.nodes().is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_job_continues_while_the_connection_is_cut_and_restored() -> Fallible {
    let Site { inner, remote, outer, log, .. } = start().await?;
    Supervisor::one_for_one().child(worker(QUEUE)).start(&remote).await?;
    let id = inner.queue(QUEUE).add(work, (1, Sleep(secs(1)))).await?;
    log.until(1).await;
    assert!(outer.disconnect(remote.name()));
    until(DEADLINE, async || inner.queue(QUEUE).status(id).await.unwrap().is_none()).await?;
    assert_eq!(log.labels(), [1]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_stops_lets_running_jobs_finish() -> Fallible {
    let Site { inner, remote, log, gateway, .. } = start_with_shutdown(secs(30)).await?;
    Supervisor::one_for_one().child(worker(QUEUE)).start(&remote).await?;
    let id = inner.queue(QUEUE).add(work, (1, Sleep(secs(1) / 4))).await?;
    log.until(1).await;
    inner.stop(&gateway, ExitReason::Shutdown);
    inner.monitor(&gateway).await;
    assert_eq!(inner.queue(QUEUE).status(id).await?, None);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_job_that_outlasts_its_gateway_continues_through_the_next_one() -> Fallible {
    let Site { inner, remote, log, gateway, outer } = start().await?;
    Supervisor::one_for_one().child(worker(QUEUE)).start(&remote).await?;
    inner.queue(QUEUE).add(work, (1, Sleep(secs(600)))).await?;
    log.until(1).await;
    inner.stop(&gateway, ExitReason::Shutdown);
    inner.monitor(&gateway).await;
    Supervisor::one_for_one()
        .child(Gateway::on(outer).queues([QUEUE]).into_child())
        .start(&inner)
        .await?;
    inner.queue(QUEUE).add(work, (2, Succeed)).await?;
    assert!(log.until(2).await[0].ended.is_none());
    assert_eq!(log.labels(), [1, 2]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_outer_node_that_workers_could_join_is_refused() -> Fallible {
    let inner = Node::builder("shop@h1").tables(TablesConfig::alone().in_memory()).start().await?;
    let network = MemoryNetwork::default();
    let outer = outside(&network, "gate@h1").listen("memory:gate@h1").start().await?;
    let gateway = Gateway::on(outer).queues([QUEUE]).into_child();
    let error = Supervisor::one_for_one().child(gateway).start(&inner).await.unwrap_err();
    assert!(error.to_string().contains("must be hidden"), "{error}");
    Ok(())
}

fn counted(node: &Node, kind: &str) -> u64 {
    node.problems().iter().filter(|it| it.kind == kind).map(|it| it.count).sum()
}

// promise: job.gateway.admission: The outer node of a gateway admits only the requests of workers, and those for the program's own actors and functions.
#[tokio::test(start_paused = true)]
async fn the_outer_node_admits_only_calls_to_its_relay() -> Fallible {
    let Site { inner, remote, outer, .. } = start().await?;
    let of_pool = Worker::of_pool("hosts").function(host).through("gate@h1").into_child();
    Supervisor::one_for_one().child(of_pool).start(&remote).await?;
    assert_eq!(inner.pool("hosts").run(host, ()).await?, "far@h2");
    assert_eq!(counted(&outer, "NotAdmitted"), 0);

    let top = Supervisor::one_for_one().start(&outer).await?;
    outer.register("top", &top)?;
    let relay = outer.whereis("starlings.gateway").unwrap();
    let (gate, seen) = (remote.on(outer.name()), remote.pid::<Counter>(top.any()));
    assert_eq!(seen.get().await, Err(CallError::NoProc));
    assert_eq!(gate.whereis("top").await, Err(CallError::NoProc));
    assert!(matches!(gate.spawn::<Counter>(0).await, Err(SpawnError::NotAllowed(_))));
    assert!(matches!(gate.run(host, ()).await, Err(starlings::spawning::RunError::NotAllowed(_))));
    assert_eq!(remote.monitor(&seen).await.reason, ExitReason::NoProc);
    seen.add(1)?;
    gate.cast_named::<Counter>("top", CounterMessage::Add { amount: 1 })?;
    for pid in [top.any(), &relay] {
        remote.stop(pid, ExitReason::Shutdown);
        remote.kill(pid);
    }
    until(DEADLINE, async || counted(&outer, "NotAdmitted") == 11).await?;
    assert!(remote.report(outer.name(), "actors").await.is_err());
    assert!(outer.is_alive(top.any()));
    assert_eq!(inner.pool("hosts").run(host, ()).await?, "far@h2");
    assert!(outer.is_alive(&relay));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_the_program_has_put_on_the_outer_node_stays_reachable() -> Fallible {
    let inner = Node::builder("shop@h1").tables(TablesConfig::alone().in_memory()).start().await?;
    let network = MemoryNetwork::default();
    let outer = outside(&network, "gate@h1").hidden().spawnable::<Counter>().function(host);
    let outer = outer.listen("memory:gate@h1").start().await?;
    let gateway = Gateway::on(outer.clone()).queues([QUEUE]).into_child();
    Supervisor::one_for_one().child(gateway).start(&inner).await?;
    let remote =
        outside(&network, "far@h2").hidden().keep_connected("gate@h1", outer.address().unwrap());
    let remote = remote.start().await?;
    until(DEADLINE, async || !remote.hidden_nodes().is_empty()).await?;
    let gate = remote.on(outer.name());
    assert_eq!(gate.run(host, ()).await?, "gate@h1");
    assert_eq!(gate.whereis("counter").await, Ok(None));
    outer.register("counter", &outer.spawn::<Counter>(0).await?)?;
    for counter in [gate.named::<Counter>("counter").await?, gate.spawn::<Counter>(0).await?] {
        counter.add(1)?;
        assert_eq!(counter.get().await, Ok(1));
        remote.stop(&counter, ExitReason::Shutdown);
        remote.monitor(&counter).await;
    }
    assert_eq!(counted(&outer, "NotAdmitted"), 0);
    Ok(())
}

struct Parent;

#[actor]
impl Parent {
    async fn init(gate: NodeId, cx: &mut Cx<Self>) -> Self {
        let child = cx.node().on(&gate).spawn::<Counter>(0).from(cx).linked().await;
        assert!(matches!(child, Err(SpawnError::NotAllowed(_))));
        Self
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_whose_child_was_refused_by_the_outer_node_can_exit() -> Fallible {
    let Site { remote, outer, inner: _inner, .. } = start().await?;
    until(DEADLINE, async || !remote.hidden_nodes().is_empty()).await?;
    let parent = remote.spawn::<Parent>(outer.name().clone()).await?;
    remote.stop(&parent, ExitReason::Shutdown);
    tokio::time::timeout(DEADLINE, remote.monitor(&parent)).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_cookie_that_both_nodes_of_a_gateway_accept_is_refused() -> Fallible {
    let [cluster, workers, old] = ["cluster", "workers", "old"].map(|it| it.repeat(8));
    for (accepted, is_refused) in [(&workers, false), (&cluster, true), (&old, true)] {
        let start = |name, cookies: [&String; 2]| {
            Node::builder(name)
                .cookies(cookies.map(String::as_str))
                .port_mapper(None)
                .without_own_threads()
                .hidden()
                .start()
        };
        let inner = start("shop@h1", [&cluster, &old]).await?;
        let gateway = Gateway::on(start("gate@h1", [&workers, accepted]).await?).queues([QUEUE]);
        let started = Supervisor::one_for_one().child(gateway.into_child()).start(&inner).await;
        let why = started.err().map(|error| error.to_string()).unwrap_or_default();
        assert_eq!(why.contains("another cookie"), is_refused, "{why}");
        assert_eq!(why.is_empty(), !is_refused, "{why}");
    }
    Ok(())
}
