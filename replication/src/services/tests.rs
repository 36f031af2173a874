use std::time::Duration;

use starlings_runtime::{Incarnation, NodeParts};
use tokio::runtime::Builder;

use super::*;
use crate::proto::{Machine, Output};

/// Counts the actors that have exited.
#[derive(Debug, Default)]
struct Ends<const REMOTE: bool>(usize);

impl<const REMOTE: bool> Machine for Ends<REMOTE> {
    type Event = ();

    const FOLLOWS_REMOTE: bool = REMOTE;

    fn handle(&mut self, _: Duration, input: Input<'_>, _: &mut Vec<Output<()>>) {
        self.0 += usize::from(matches!(input, Input::Ended(_)));
    }

    fn deadline(&self) -> Option<Duration> {
        None
    }
}

#[derive(Debug)]
struct Quiet;

impl<M: Machine> Effects<M> for Quiet {
    fn on_event(&self, _: &Node, _: &mut M, _: M::Event) {}
}

fn open<const REMOTE: bool>(services: &Services, name: &str) -> Arc<Driver<Ends<REMOTE>, Quiet>> {
    let driver = Driver::new(&services.node, name.to_owned(), 1, Ends::default(), Quiet);
    services.open(&(Arc::clone(&driver) as Arc<dyn Service>));
    driver
}

/// Goal: the exit of a remote actor does not lock services that have no interest in it, such as a thousand caches.
#[test]
fn the_end_of_a_remote_actor_reaches_only_services_that_want_it() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let instance =
        |node: &str| NodeInstance { node: node.parse().unwrap(), incarnation: Incarnation(1) };
    let services = Services::of(&NodeParts::new(instance("a@h")).start());
    let wants = open::<true>(&services, "one");
    let others = open::<false>(&services, "other");
    let listener =
        Listener { services: Arc::downgrade(&services), outdated_peers: Mutex::default() };
    listener.on_end(&AnyPid::unbound(instance("b@h"), 7));
    assert_eq!((wants.read(|ends| ends.0), others.read(|ends| ends.0)), (1, 0));
    services.close(&(Arc::clone(&wants) as Arc<dyn Service>));
    listener.on_end(&AnyPid::unbound(instance("b@h"), 8));
    assert_eq!(wants.read(|ends| ends.0), 1, "a closed service is not notified");
}

/// A service whose leave announcement is never answered.
#[derive(Debug)]
struct Unheard {
    would_lose: bool,
}

impl Machine for Unheard {
    type Event = ();

    fn handle(&mut self, _: Duration, _: Input<'_>, _: &mut Vec<Output<()>>) {}

    fn deadline(&self) -> Option<Duration> {
        None
    }

    fn has_left(&self) -> bool {
        false
    }

    fn would_lose(&self) -> bool {
        self.would_lose
    }
}

/// Returns how many seconds two services take to leave. One of them would lose data by leaving, until its peer is lost
/// after `lost_after`.
async fn goodbye(node: &Node, lost_after: Duration) -> u64 {
    let drivers = [false, true].map(|would_lose| {
        Driver::new(node, format!("{would_lose}"), 1, Unheard { would_lose }, Quiet)
    });
    let services = drivers.clone().map(|driver| driver as Arc<dyn Service>);
    services.iter().for_each(|service| service.set_open(true));
    tokio::spawn(async move {
        tokio::time::sleep(lost_after).await;
        drivers[1].apply(|machine, _, _| machine.would_lose = false);
    });
    let began = tokio::time::Instant::now();
    leave(node, &services).await;
    began.elapsed().as_secs()
}

fn node() -> Node {
    NodeParts::new(NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) })
        .start()
}

#[tokio::test(start_paused = true)]
async fn silence_ends_a_goodbye_only_if_nothing_would_be_lost() {
    for (lost_after, takes) in [(0, SILENCE_MAX.as_secs()), (5, 5), (3600, LEAVE_MAX.as_secs())] {
        assert_eq!(goodbye(&node(), Duration::from_secs(lost_after)).await, takes);
    }
}

/// Goal: sessions and services close gracefully before the shutdown kills whatever remains.
#[tokio::test(start_paused = true)]
async fn a_goodbye_waits_through_silence_only_while_the_shutdown_has_time() {
    let node = node();
    let within = Duration::from_secs(8);
    let (takes, ()) = tokio::join!(goodbye(&node, 2 * LEAVE_MAX), node.shutdown_within(within));
    assert_eq!(takes, within.as_secs() - ENDING_TIME.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_second_caller_waits_for_a_goodbye_until_the_first_one_ends_it() {
    let node = node();
    let driver = Driver::new(&node, "s".to_owned(), 1, Unheard { would_lose: true }, Quiet);
    let services = [driver as Arc<dyn Service>];
    services[0].set_open(true);
    let began = tokio::time::Instant::now();
    let second = async {
        tokio::time::sleep(LEAVE_MAX / 2).await;
        leave(&node, &services).await;
        began.elapsed().as_secs()
    };
    let ((), takes) = tokio::join!(leave(&node, &services), second);
    assert_eq!(takes, LEAVE_MAX.as_secs());
    assert!(!services[0].leave(), "the service has finished leaving");
}
