//! What continues and what waits when a program blocks every thread of its runtime. See D67.

use std::sync::mpsc;
use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::{DEADLINE, connect, tcp};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::flags::Flags;

const THREADS: usize = 2;

/// Twice the silent period.
const BLOCKED_FOR: Duration = Duration::from_secs(10);

fn node(name: &str) -> NodeBuilder {
    tcp::builder(&format!("{name}@localhost")).full_mesh(false)
}

/// Blocks each thread of a runtime until the result is dropped.
fn block(runtime: &Runtime) -> Vec<mpsc::Sender<()>> {
    let block_one = |_| {
        let ((began, has_begun), (ends, has_ended)) = (mpsc::channel(), mpsc::channel::<()>());
        runtime.spawn(async move { began.send(()).map(|()| has_ended.recv()) });
        has_begun.recv_timeout(DEADLINE).unwrap();
        ends
    };
    (0..THREADS).map(block_one).collect()
}

/// Goal: a node whose program blocks all threads keeps its sessions and accepts new ones. Its reports and the
/// services on its service thread keep working. Its names, groups and caches wait, and lose nothing.
// promise: node.blocked: The node still answers requests for reports. Its names, groups and caches catch up once the
// threads are free again.
#[test]
fn a_program_that_blocks_all_threads_stops_only_what_runs_on_them() {
    let runtime = || Builder::new_multi_thread().worker_threads(THREADS).enable_all().build();
    let (program, others) = (runtime().unwrap(), runtime().unwrap());
    let b = program.block_on(node("b").start()).unwrap();
    let cache_b = program.block_on(b.open_cache("prices").into_future()).unwrap();
    let flags_b = program.block_on(Flags::start(&b)).unwrap();
    b.names().claim("of b", b.system().unwrap()).without_waiting().unwrap();
    others.block_on(async {
        let a = node("a").start().await.unwrap();
        let cache_a = a.open_cache("prices").await.unwrap();
        let flags_a = Flags::start(&a).await.unwrap();
        connect(&a, &b).await;
        flags_a.set("met", true).unwrap();
        until(DEADLINE, async || flags_b.is_on("met")).await.unwrap();
        let watched = a.monitor(&a.names().whereis("of b").unwrap());

        // This makes the pid that `a` has cached for the server stale.
        a.report(b.name(), "node").await.unwrap();
        let server = b.whereis("starlings.reports");
        b.kill(server.as_ref().unwrap());
        until(DEADLINE, async || {
            b.whereis("starlings.reports").is_some_and(|it| Some(it) != server)
        })
        .await
        .unwrap();

        let (blocked, began) = (block(&program), Instant::now());
        let me = a.system().unwrap();
        a.names().claim("of a", me).without_waiting().unwrap();
        a.groups().join("crew", me).unwrap();
        cache_a.put("tea", &7_u32).unwrap();
        let late = node("late").hidden().start().await.unwrap();
        connect(&late, &b).await;
        let tree = late.report(b.name(), "tree").await.unwrap();
        assert_eq!(tree.column("is_silent").collect::<Vec<_>>(), [&Cell::Flag(true)]);
        let long = [28_000, 45_000].map(|len| "x".repeat(len));
        long.iter().for_each(|flag| flags_a.set(flag, true).unwrap());
        for round in (0..).take_while(|_| began.elapsed() < BLOCKED_FOR) {
            let (from, to) =
                if round % 2 == 0 { (&flags_a, &flags_b) } else { (&flags_b, &flags_a) };
            let flag = format!("round {round}");
            from.set(&flag, true).unwrap();
            until(DEADLINE, async || to.is_on(&flag)).await.unwrap();
            let query = Query::new("actors").filter("starlings.node");
            assert_eq!(a.report(b.name(), query).await.unwrap().total, 1);
        }
        let arrived = || {
            let tea = cache_b.get::<u32>("tea").unwrap();
            [
                b.names().whereis("of a").is_some(),
                b.groups().members("crew").len() == 1,
                tea == Some(7),
            ]
        };
        assert_eq!(arrived(), [false; 3]);
        assert!(a.names().whereis("of b").is_some());

        drop(blocked);
        until(DEADLINE, async || arrived() == [true; 3]).await.unwrap();
        assert!(tokio::time::timeout(Duration::ZERO, watched).await.is_err(), "no session ended");
    });
}
