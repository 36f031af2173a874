use std::sync::{Arc, mpsc};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{TimerAction, Timers};
use crate::platform::Platform;

/// Runs `work` on a new thread, which usually has another table than the thread before it.
fn on_another_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join().unwrap())
}

#[tokio::test(start_paused = true)]
async fn timers_from_many_threads_fire_in_the_order_of_their_times_and_any_thread_cancels_them() {
    let timers = Arc::new(Timers::new(Platform::current()));
    let (sender, fired) = mpsc::sync_channel(100);
    let began = Instant::now();

    // All are due within one tick.
    let mut keys = Vec::new();
    for number in 1..=100 {
        let sender = sender.clone();
        let action = TimerAction::Run(Box::new(move || sender.send(number).unwrap()));
        keys.push(on_another_thread(|| timers.set(began + Duration::from_micros(number), action)));
    }
    for key in keys.split_off(90) {
        assert!(timers.cancel(key));
    }
    assert_eq!(timers.len(), 90);

    sleep(Duration::from_secs(1)).await;
    assert_eq!(Vec::from_iter(fired.try_iter()), Vec::from_iter(1..=90));
}

#[tokio::test(start_paused = true)]
async fn setting_a_timer_does_not_wait_for_the_table_of_another_thread() {
    let timers = Timers::new(Platform::current());
    let own = timers.shared.tables.index_here();
    let others: Vec<_> = timers.shared.tables.indices().filter(|table| *table != own).collect();
    let _locked: Vec<_> = others.into_iter().map(|table| timers.lock(table)).collect();

    let key = timers.set(Instant::now(), TimerAction::Run(Box::new(|| ())));
    assert!(timers.cancel(key));
}
