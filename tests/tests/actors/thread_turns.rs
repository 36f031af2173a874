//! Timers beside actors that keep their threads busy without ever having a backlog.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::{Pid, actor};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep_until};

use crate::fixture::node;

/// When each piece of work began.
type Work = Arc<Mutex<Vec<Instant>>>;

type Players = Arc<[Pid<Player>]>;

struct Player(Work);

#[actor(crate = starlings_runtime)]
impl Player {
    fn init(work: Work) -> Self {
        Self(work)
    }

    #[cast]
    fn pass(&self, ring: Players, at: usize) {
        self.work();
        let next = (at + 1) % ring.len();
        let _ = ring[next].pass(Arc::clone(&ring), next);
    }

    #[cast]
    async fn keep_asking(&self, chain: Players) {
        while chain[1].ask(Arc::clone(&chain), 1).await.is_ok() {
            self.work();
        }
    }

    #[call]
    async fn ask(&self, chain: Players, at: usize) {
        if let Some(next) = chain.get(at + 1) {
            let _ = next.ask(Arc::clone(&chain), at + 1).await;
            self.work();
        }
    }

    fn work(&self) {
        let began = Instant::now();
        self.0.lock().push(began);
        while began.elapsed() < Duration::from_millis(1) {}
    }
}

/// Returns the median number of pieces of work that begin while a timer is due, beside two rings or chains.
async fn delay_of_timers(len: usize, uses_calls: bool) -> usize {
    let (node, work) = (node("a@h"), Work::default());
    for _ in 0..2 {
        let players: Players =
            (0..len).map(|_| node.spawn::<Player>(Arc::clone(&work)).start()).collect();
        let first = players[0].clone();
        let sent = if uses_calls { first.keep_asking(players) } else { first.pass(players, 0) };
        sent.unwrap();
    }

    let mut delays = Vec::new();
    for _ in 0..15 {
        let due = Instant::now() + Duration::from_millis(3);
        sleep_until(due).await;
        delays.push(work.lock().iter().filter(|began| **began > due).count());
    }
    delays.sort_unstable();
    delays[delays.len() / 2]
}

// promise: message.fair
#[test]
#[ignore = "real time"]
fn timers_run_beside_rings_of_casts_and_chains_of_calls() {
    for workers in 0..=2 {
        for (len, uses_calls) in [(2, false), (300, false), (2, true), (20, true)] {
            let mut builder = if workers == 0 {
                Builder::new_current_thread()
            } else {
                Builder::new_multi_thread()
            };
            let runtime = builder.worker_threads(workers.max(1)).enable_time().build().unwrap();

            let delay = runtime.block_on(runtime.spawn(delay_of_timers(len, uses_calls))).unwrap();
            println!("{workers} workers, {len} actors, calls: {uses_calls}, delay: {delay}");
            assert!(delay <= 15);
        }
    }
}
