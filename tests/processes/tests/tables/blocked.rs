//! A program that blocks every thread of its runtime.

use std::sync::mpsc;
use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::memory::{self, stored};
use starlings_fixtures::rows::add;
use starlings_fixtures::voters::{leader_first, numbers, until_all_voters_up};
use starlings_fixtures::{DEADLINE, assert_fails};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

/// Longer than a client session lasts without a renewal.
const BLOCKED_FOR: Duration = Duration::from_secs(12);

#[test]
fn a_leader_whose_program_blocks_all_threads_leads_on_and_keeps_its_lock() {
    let runtimes = [(); 4]
        .map(|()| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
    let (folder, network, mut nodes) =
        (tempfile::tempdir().unwrap(), MemoryNetwork::default(), Vec::new());
    for (runtime, name) in runtimes.iter().zip(["a", "b", "c"]) {
        let peers = Vec::from_iter(&nodes);
        nodes.push(runtime.block_on(memory::start_tables(
            &network,
            name,
            stored(folder.path(), name),
            &peers,
        )));
    }
    runtimes[3].block_on(async {
        until_all_voters_up(&nodes).await;
        let [leader, writer, gone] = leader_first(nodes.clone());
        // With one voter gone, each write needs the leader to write its file.
        gone.shutdown().await;
        let lock = leader.lock(["x"]).await.unwrap();
        let (table, term) = (numbers(&writer).await, writer.tables().voters().term);
        let at = nodes.iter().position(|node| node.name() == leader.name()).unwrap();
        let ((began, has_begun), (_ends, has_ended)) = (mpsc::channel(), mpsc::channel::<()>());
        runtimes[at].spawn(async move { began.send(()).map(|()| has_ended.recv()) });
        has_begun.recv_timeout(DEADLINE).unwrap();
        let began = Instant::now();
        while began.elapsed() < BLOCKED_FOR {
            add(&writer, &table, 0).await.unwrap();
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!((writer.tables().voters().term, lock.is_held()), (term, true));
        assert_fails!(writer.lock(["x"]).timeout(Duration::ZERO).await, TableError::Busy { .. });
    });
}
