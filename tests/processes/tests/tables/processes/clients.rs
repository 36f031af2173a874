//! Clients that keep every node busy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adya::r#gen::{Gen, GenOpts, Rng, TxnOp};
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_processes::teller::{Answer, Ask, Source, Step};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::tellers::{ALL, Tellers};

/// The first key of the lists that only one transaction writes. The generator's keys are below it.
const INSERTS: i64 = 1 << 31;

/// The first key of the keyed actors. It keeps their lists apart from those of the table in the history.
const LEDGERS: i64 = 1 << 32;

/// How many more successful requests count as progress.
const PROGRESS: usize = 5;

/// A wait for progress that takes longer is printed. An election and the expiry of a lock together take less.
const SLOW: Duration = Duration::from_secs(18);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Workload {
    /// Transactions that read lists and append to them.
    Transactions,
    /// Reads of those lists through `fresh` and through a watch.
    Reads,
    /// Taking the lock, and writing under it.
    Lock,
    /// Calls to keyed actors with saved state.
    Ledgers,
}

impl Workload {
    pub(super) const ALL: [Self; 4] = [Self::Transactions, Self::Reads, Self::Lock, Self::Ledgers];
}

pub(super) struct Clients {
    pub(super) workloads: Vec<Workload>,
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

struct Shared {
    tellers: Arc<Tellers>,
    is_over: AtomicBool,
    transactions: Mutex<Gen>,
    ledger_entries: AtomicI64,
    /// The node that was granted the lock last.
    holder: AtomicUsize,
    /// How often the lock was granted.
    grants: AtomicUsize,
    /// How many requests of each workload have succeeded, by node.
    successes: Mutex<[BTreeMap<Workload, usize>; 3]>,
}

struct Client {
    shared: Arc<Shared>,
    node: usize,
    workload: Workload,
    random: Rng,
}

impl Clients {
    pub(super) fn start(tellers: &Arc<Tellers>, workloads: &[Workload], seed: u64) -> Self {
        let shared = Arc::new(Shared {
            tellers: Arc::clone(tellers),
            is_over: AtomicBool::new(false),
            transactions: Mutex::new(Gen::new(GenOpts::default(), seed)),
            ledger_entries: AtomicI64::new(0),
            holder: AtomicUsize::new(0),
            grants: AtomicUsize::new(0),
            successes: Mutex::default(),
        });
        let mut seeds = Rng::new(seed);
        let mut tasks = JoinSet::new();
        for node in ALL {
            for &workload in workloads {
                let count = if workload == Workload::Transactions { 2 } else { 1 };
                for _ in 0..count {
                    let random = Rng::new(seeds.next_u64());
                    tasks.spawn(
                        Client { shared: Arc::clone(&shared), node, workload, random }.run(),
                    );
                }
            }
        }
        Self { workloads: workloads.to_vec(), shared, tasks }
    }

    /// Waits until each of the workloads has made progress on each of the nodes.
    pub(super) async fn progress(&self, nodes: &[usize], workloads: &[Workload]) {
        let before = self.shared.successes.lock().unwrap().clone();
        for &node in nodes {
            for workload in workloads {
                let count = |all: &[BTreeMap<_, usize>; 3]| *all[node].get(workload).unwrap_or(&0);
                let goal = count(&before) + PROGRESS;
                let is_reached = async || count(&self.shared.successes.lock().unwrap()) >= goal;
                if until(SLOW, &is_reached).await.is_err() {
                    println!("node {node} is slow to make progress with {workload:?}");
                }
                let waited = until(DEADLINE, is_reached).await;
                assert!(waited.is_ok(), "node {node} makes no progress with {workload:?}");
            }
        }
    }

    pub(super) fn lock_holder(&self) -> usize {
        self.shared.holder.load(SeqCst)
    }

    pub(super) async fn stop(&mut self) {
        self.shared.is_over.store(true, SeqCst);
        std::mem::take(&mut self.tasks).join_all().await;
    }
}

impl Client {
    async fn run(mut self) {
        while !self.shared.is_over.load(SeqCst) {
            if !self.shared.tellers.is_running(self.node) {
                sleep(Duration::from_millis(20)).await;
                continue;
            }
            match self.workload {
                Workload::Transactions => self.transact().await,
                Workload::Reads => self.read().await,
                Workload::Lock => self.use_lock().await,
                Workload::Ledgers => self.enter().await,
            }
        }
    }

    /// Some transactions write a new key. They cannot conflict, so they commit even if the node's replica is stale.
    async fn transact(&mut self) {
        let steps = if self.random.chance(0.3) {
            vec![Step::Append { key: INSERTS + self.shared.tellers.history.tick(), element: 1 }]
        } else {
            self.next_transaction()
        };
        self.ask(Ask::Transact(steps)).await;
    }

    async fn read(&mut self) {
        let source = if self.random.chance(0.5) { Source::Fresh } else { Source::Watcher };
        let key = |(Step::Read { key } | Step::Append { key, .. })| key;
        let keys = self.next_transaction().into_iter().map(key).collect();
        self.ask(Ask::Read { source, keys }).await;
    }

    /// Keeps using a grant whatever the answers are, like a holder that has not noticed its loss.
    async fn use_lock(&mut self) {
        let Answer::Locked(token) = self.ask(Ask::Lock).await else { return };
        self.shared.holder.store(self.node, SeqCst);
        let grant = self.shared.grants.fetch_add(1, SeqCst);
        for _ in 0..PROGRESS {
            self.ask(Ask::Sign(token)).await;
            self.ask(Ask::IsHeld(token)).await;
        }
        self.ask(Ask::Unlock(token)).await;
        self.ask(Ask::Sign(token)).await;
        // Waiters on different nodes are served in no order, so two fast nodes could starve the third.
        if self.random.chance(0.5) {
            let shared = Arc::clone(&self.shared);
            let others_had_it = async move || shared.grants.load(SeqCst) >= grant + 3;
            let _ = until(Duration::from_secs(2), others_had_it).await;
        }
    }

    /// Eight actors are in use at a time. They are replaced after 256 entries, so that the lists stay short.
    async fn enter(&mut self) {
        let entry = self.shared.ledger_entries.fetch_add(1, SeqCst);
        let key = LEDGERS + entry / 256 * 8 + entry % 8;
        self.ask(Ask::Enter { key, element: self.shared.tellers.history.tick() }).await;
    }

    fn next_transaction(&self) -> Vec<Step> {
        let convert = |step| match step {
            TxnOp::Read(key) => Step::Read { key },
            TxnOp::Append(key, element) => Step::Append { key, element },
            TxnOp::Write(..) => unreachable!("the generator is set to list-append"),
        };
        self.shared.transactions.lock().unwrap().txn().into_iter().map(convert).collect()
    }

    async fn ask(&mut self, ask: Ask) -> Answer {
        let answer = self.shared.tellers.ask(self.node, ask).await;
        if matches!(answer, Answer::Lists(_) | Answer::Signed { .. }) {
            let mut successes = self.shared.successes.lock().unwrap();
            *successes[self.node].entry(self.workload).or_default() += 1;
        }
        sleep(Duration::from_millis(self.random.below(40))).await;
        answer
    }
}
