//! Real processes with files, which are killed, stopped and cut off under load.
//!
//! For long runs: `STARLINGS_KILLS` is how often all are killed at once, and `STARLINGS_HISTORY_SECONDS` for how long
//! faults follow each other.

mod checker;
mod tellers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use starlings::until;
use starlings_tests::teller::{ACCOUNTS, Answer, Ask};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::group::DEADLINE;
use tellers::{Link, Tellers};

/// Longer than a session lasts without a renewal.
const BEYOND_LEASES: Duration = Duration::from_secs(13);

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[tokio::test]
async fn the_bank_keeps_its_sum_and_its_answers() {
    let output = tokio::process::Command::new(env!("CARGO_BIN_EXE_bank")).arg("4").output().await;
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

// promise: table.stored
#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_killed_at_once_lose_nothing_that_was_acknowledged() {
    let load = Load::start(false).await;
    for _ in 0..setting("STARLINGS_KILLS", 3) {
        load.goes_on(&[0, 1, 2]).await;
        load.tellers.kill(&[0, 1, 2]).await;
        for at in 0..3 {
            load.tellers.restart(at).await;
        }
    }
    load.check().await;
}

// promise: table.serial
// promise: table.fresh
// promise: lock.fence
#[tokio::test(flavor = "multi_thread")]
async fn histories_are_strictly_serializable_under_kills_stops_and_cuts() {
    let (load, seconds) = (Load::start(true).await, setting("STARLINGS_HISTORY_SECONDS", 0));
    let (tellers, began) = (&load.tellers, Instant::now());
    for round in (0..).take_while(|round| *round < 3 || began.elapsed().as_secs() < seconds) {
        load.goes_on(&[0, 1, 2]).await;
        let victim =
            if round % 2 == 0 { load.shared.holder.load(Ordering::SeqCst) } else { round / 6 % 3 };
        let others = [(victim + 1) % 3, (victim + 2) % 3];
        let isolate = |link| {
            tellers.set_links(
                |from, to| if from == victim || to == victim { link } else { Link::Open },
            );
        };
        match round % 6 {
            0 => {
                tellers.signal(victim, "STOP");
                sleep(BEYOND_LEASES).await;
                load.goes_on(&others).await;
                tellers.signal(victim, "CONT");
            }
            1 => {
                tellers.kill(&[victim]).await;
                load.goes_on(&others).await;
                tellers.restart(victim).await;
            }
            2 => {
                isolate(Link::Cut);
                load.goes_on(&others).await;
            }
            fault => {
                match fault {
                    3 => tellers.set_links(
                        |from, _| if from == victim { Link::Silent } else { Link::Open },
                    ),
                    4 => isolate(Link::Silent),
                    _ => tellers.set_links(|from, to| {
                        if from + to == victim + others[0] { Link::Cut } else { Link::Open }
                    }),
                }
                sleep(BEYOND_LEASES).await;
            }
        }
        isolate(Link::Open);
    }
    load.check().await;
}

/// Clients that keep each process busy.
struct Load {
    tellers: Arc<Tellers>,
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

#[derive(Default)]
struct Shared {
    is_over: AtomicBool,
    /// The transfers that each process has made.
    made: [AtomicUsize; 3],
    /// The process that got the lock last.
    holder: AtomicUsize,
}

impl Load {
    async fn start(has_locks: bool) -> Self {
        let (tellers, shared) = (Tellers::start().await, Arc::<Shared>::default());
        let mut clients = JoinSet::new();
        for client in 0..if has_locks { 12 } else { 9 } {
            clients.spawn(drive_client(Arc::clone(&tellers), Arc::clone(&shared), client));
        }
        Self { tellers, shared, clients }
    }

    /// Waits until each of these has made some more transfers.
    async fn goes_on(&self, which: &[usize]) {
        let made = |at: usize| self.shared.made[at].load(Ordering::SeqCst);
        let before = [0, 1, 2].map(made);
        let goes_on = async || which.iter().all(|at| made(*at) >= before[*at] + 20);
        until(DEADLINE, goes_on)
            .await
            .unwrap_or_else(|_| panic!("{which:?}: {:?}", self.answers()));
    }

    /// How often each kind of answer was given.
    fn answers(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for operation in self.tellers.history.lock().unwrap().iter() {
            let kind = |text: String| text.split('(').next().unwrap().to_owned();
            let answer = if let Answer::Refused(why) = &operation.answer { why } else { "" };
            let (ask, kind) =
                (kind(format!("{:?}", operation.ask)), kind(format!("{:?}", operation.answer)));
            *counts.entry(format!("{ask} {kind} {answer}")).or_default() += 1;
        }
        counts
    }

    async fn check(mut self) {
        self.goes_on(&[0, 1, 2]).await;
        self.shared.is_over.store(true, Ordering::SeqCst);
        std::mem::take(&mut self.clients).join_all().await;
        self.tellers.ask(0, Ask::Read).await;
        let books = self.tellers.audit(0).await;
        assert!(books == self.tellers.audit(1).await && books == self.tellers.audit(2).await);
        let Answer::Books(receipts, log) = books else { panic!("{books:?}") };
        println!("{:#?}", self.answers());
        checker::check(&self.tellers.history.lock().unwrap(), &receipts, &log).unwrap();
    }
}

/// Of the clients of a process, two make transfers, one reads, and one signs under the lock.
async fn drive_client(tellers: Arc<Tellers>, shared: Arc<Shared>, client: usize) {
    let (at, mut signatures) = (client % 3, 0_u32);
    for step in (client << 24..).take_while(|_| !shared.is_over.load(Ordering::SeqCst)) {
        let chance = ((step as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize;
        let (from, apart) = (chance % ACCOUNTS, 1 + chance / ACCOUNTS % (ACCOUNTS - 1));
        let ask = match client / 3 {
            0 | 1 => Ask::Transfer(from, (from + apart) % ACCOUNTS, 1 + chance as i64 % 97),
            2 => Ask::Read,
            _ if signatures == 0 => Ask::Lock,
            _ => Ask::Sign,
        };
        signatures = signatures.saturating_sub(1);
        let answer = tellers.ask(at, ask).await;
        shared.made[at].fetch_add(matches!(answer, Answer::Made(_)).into(), Ordering::SeqCst);
        if let Answer::Locked(_) = answer {
            shared.holder.store(at, Ordering::SeqCst);
            signatures = 10;
        }
        sleep(Duration::from_millis(chance as u64 % 20)).await;
    }
}
