use std::sync::mpsc::channel;

use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Incarnation, NodeInstance};
use tokio::runtime::Builder;

use super::*;
use crate::proto::Input;
use crate::proto::holding::Holding;

/// A state machine that needs no session, is up to date with every peer, and holds one fact.
#[derive(Debug)]
struct Calm;

impl Machine for Calm {
    type Event = ();

    fn handle(&mut self, _: Duration, _: Input<'_>, _: &mut Vec<Output<()>>) {}

    fn deadline(&self) -> Option<Duration> {
        None
    }

    fn holding(&self) -> Holding {
        Holding::new(1, 0, std::iter::empty())
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        peer.node.as_str() == "a@h"
    }
}

#[derive(Debug)]
struct Quiet;

impl Effects<Calm> for Quiet {
    fn on_event(&self, _: &Node, _: &mut Calm, (): ()) {}
}

fn instance(node: &str) -> NodeInstance {
    NodeInstance { node: node.parse().unwrap(), incarnation: Incarnation(1) }
}

/// Sequence: a program sorts a large cache, which takes seconds. Meanwhile, the thread that keeps the sessions alive asks
/// whether they are needed.
#[test]
fn a_busy_machine_holds_up_nobody_who_must_not_wait() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let me = instance("a@h");
    let peer = instance("b@h");
    let node = NodeParts::new(me.clone()).start();
    let driver = Driver::new(&node, "calm".to_owned(), 1, Calm, Quiet);
    let answers = || {
        let holds = driver.holding().own;
        (driver.needs(&me), driver.needs(&peer), driver.lacks(&peer), driver.is_ready(), holds)
    };
    assert_eq!(answers(), (true, false, false, true, 1));
    let (begun, has_begun) = channel();
    let (goes_on, waits) = channel::<()>();
    std::thread::scope(|scope| {
        let busy = &driver;
        scope.spawn(move || {
            busy.read(|_| {
                begun.send(()).unwrap();
                // Blocks until the sender is dropped.
                let _ = waits.recv();
            });
        });
        has_begun.recv().unwrap();
        assert_eq!(
            answers(),
            (true, true, true, false, 1),
            "a busy service needs every session, and is not ready"
        );
        drop(goes_on);
    });
    assert_eq!(answers(), (true, false, false, true, 1));
}

/// Sequence: a program lists a million names. Meanwhile, changes arrive ahead of each of many messages.
#[tokio::test]
async fn a_long_operation_delays_the_reader_of_a_lane_only_once() {
    let node = NodeParts::new(instance("a@h")).start();
    let driver = Driver::new(&node, "calm".to_owned(), 1, Calm, Quiet);
    let message = crate::proto::batch::Message { number: 63, is_required: false, body: &[] };

    let began = Instant::now();
    driver.read(|_| (0..1000).for_each(|_| driver.receive_ahead(&instance("b@h"), message)));
    assert!(began.elapsed() < Duration::from_secs(10));

    driver.run_due_work();
    assert!(!driver.is_occupied.load(std::sync::atomic::Ordering::Relaxed));
}

/// Sequence: a waiter asks whether the service is ready while a reader holds the lock. Nothing changes afterwards.
#[tokio::test(start_paused = true)]
async fn a_waiter_that_finds_the_machine_busy_asks_again() {
    let node = NodeParts::new(instance("a@h")).start();
    let driver = Driver::new(&node, "calm".to_owned(), 1, Calm, Quiet);
    let mut lock = Some(driver.machine.lock());
    let mut checks = 0;
    let ready = node.state_waiters().until(|| {
        let is_ready = driver.is_ready();
        checks += 1;
        lock.take_if(|_| checks == 3);
        is_ready
    });
    tokio::time::timeout(Duration::from_secs(60), ready).await.unwrap();
}
