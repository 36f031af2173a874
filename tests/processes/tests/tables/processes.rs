//! Real processes with files, which are killed, paused, partitioned and restarted under load.
//!
//! Every request and answer goes into a history. Two third-party checkers verify it: `adya` checks the lists, and
//! `porcupine-rs` the lock.
//!
//! For long runs, `STARLINGS_HISTORY_SECONDS` sets how long random faults are injected, and `STARLINGS_KILLS` how often
//! all nodes are killed at once. `STARLINGS_HISTORY_SEED` chooses the faults and the transactions.
//!
//! Transactions, linearizable reads, watches and saved state must be strictly serializable, and the lock linearizable. The
//! histories do not cover range reads, indexes, changes of voters or disk faults. A failing test keeps a folder under
//! `target/tmp`, with the history and each node's log and file.

mod clients;
mod faults;
mod history;
mod linearizable;
mod relay;
mod replacement;
mod run;
mod serializable;
mod tellers;
mod upgrade;

use porcupine_rs::CheckResult;
use starlings_processes::teller::{Answer, Ask, Source, Step};
use tokio::time::Instant;

use clients::Workload;
use faults::{SHORT_PLAN, long_plan};
use relay::Link;
use run::Run;
use tellers::{ALL, Program};

fn setting(name: &str, default: u64) -> u64 {
    let parse = |value: String| value.parse().unwrap_or_else(|_| panic!("{name} is not a number"));
    std::env::var(name).map_or(default, parse)
}

fn seed() -> u64 {
    setting("STARLINGS_HISTORY_SEED", 0)
}

#[tokio::test]
async fn the_bank_keeps_its_sum_and_its_answers() {
    let output =
        tokio::process::Command::new(crate::binary::example("bank")).arg("4").output().await;
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

// promise: table.stored
#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_killed_at_once_lose_nothing_that_was_acknowledged() {
    let workloads = [Workload::Transactions, Workload::Reads];
    let run = Run::start(&Program::current(), &workloads).await;
    for _ in 0..setting("STARLINGS_KILLS", 3) {
        run.clients.progress(&ALL, &workloads).await;
        run.tellers.kill(&ALL).await;
        run.tellers.start_again(&ALL).await;
    }
    run.judge().await;
}

// promise: table.serial
// promise: table.once
// promise: table.fresh
// promise: table.watch: A watch receives a snapshot, and then the events that are needed to keep that snapshot equal to
// the node's replica. A watch that falls too far behind ends with `TableLagged`. It need not see every value that a row
// has had.
// promise: lock.one
// promise: lock.fence
// promise: state.saved: A `save` by the older instance fails with `Replaced`. The saves of one instance take effect in
// the order of the calls. An instance waits for its pending saves before it exits, unless it is killed. Even an
// instance on the majority side of a partition can be replaced, by one that waits in `saved` on the minority side until
// the partition heals.
#[tokio::test(flavor = "multi_thread")]
async fn histories_under_faults_satisfy_the_outside_checkers() {
    let began = Instant::now();
    let run = Run::start(&Program::current(), &Workload::ALL).await;
    for fault in SHORT_PLAN {
        run.clients.progress(&ALL, &[Workload::Transactions]).await;
        fault.inject(&run).await;
    }
    let seconds = setting("STARLINGS_HISTORY_SECONDS", 0);
    for fault in long_plan(seed()).take_while(|_| began.elapsed().as_secs() < seconds) {
        run.clients.progress(&ALL, &Workload::ALL).await;
        fault.inject(&run).await;
    }
    run.judge().await;
}

/// A negative control for the list checker: a partitioned node answers a read from its own replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_history_with_a_stale_read_is_rejected() {
    let run = Run::start(&Program::current(), &[]).await;
    let tellers = &run.tellers;
    let append = |number| Ask::Transact(vec![Step::Append { key: 0, element: number }]);
    let read = |source| Ask::Read { source, keys: vec![0] };
    tellers.insist(2, append).await;
    tellers.links.isolate(2, Link::Cut);
    tellers.insist(0, append).await;
    tellers.insist(0, |_| read(Source::Fresh)).await;
    assert_eq!(serializable::check(&tellers.history.operations()).valid, adya::Valid::True);

    tellers.insist(2, |_| read(Source::Replica)).await;
    let report = serializable::check(&tellers.history.operations());
    assert_eq!(report.valid, adya::Valid::False);
    assert!(report.anomaly_types.iter().any(|it| it == "G-single-item-realtime"), "{report:?}");
}

/// A negative control for the lock checker: a former holder writes without `tx.holds`.
#[tokio::test(flavor = "multi_thread")]
async fn a_history_with_an_unfenced_write_is_rejected() {
    let run = Run::start(&Program::current(), &[]).await;
    let tellers = &run.tellers;
    let Answer::Locked(former) = tellers.insist(0, |_| Ask::Lock).await else { panic!() };
    tellers.insist(0, |_| Ask::Unlock(former)).await;
    tellers.insist(1, |_| Ask::Lock).await;
    tellers.ask(0, Ask::Sign(former)).await;
    assert_eq!(linearizable::check(&tellers.history.operations()), CheckResult::Ok);

    tellers.insist(0, |_| Ask::SignUnfenced(former)).await;
    assert_eq!(linearizable::check(&tellers.history.operations()), CheckResult::Illegal);
}
