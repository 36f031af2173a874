use std::time::Duration;

use starlings_runtime::Incarnation;
use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::services::{Follower, NodeForServices};
use tokio::runtime::Builder;
use tokio::time::{Instant, timeout};

use super::leaving::{ENDING_TIME, SILENCE_MAX, until_answered};
use super::listener::Listener;
use super::*;
use crate::driver::Effects;
use crate::proto::{Input, Machine, Output};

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
fn the_exit_of_a_remote_actor_reaches_only_services_that_want_it() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let instance =
        |node: &str| NodeInstance { node: node.parse().unwrap(), incarnation: Incarnation(1) };
    let services = Services::of(&NodeParts::new(instance("a@h")).start());
    let wants = open::<true>(&services, "one");
    let others = open::<false>(&services, "other");
    let listener = Listener { services: Arc::downgrade(&services) };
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
    let began = Instant::now();
    leave_services(node, &services).await;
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
    let began = Instant::now();
    let second = async {
        tokio::time::sleep(LEAVE_MAX / 2).await;
        leave_services(&node, &services).await;
        began.elapsed().as_secs()
    };
    let ((), takes) = tokio::join!(leave_services(&node, &services), second);
    assert_eq!(takes, LEAVE_MAX.as_secs());
    assert!(!services[0].leave(), "the service has finished leaving");
}

/// No step of silence divides this.
const CHANGE_AFTER: Duration = Duration::from_millis(1003);

/// Returns how long `wait` takes if `change` runs after [`CHANGE_AFTER`].
async fn time_of(wait: impl Future, change: impl FnOnce()) -> Duration {
    let began = Instant::now();
    let wait = async {
        timeout(2 * LEAVE_MAX, wait).await.unwrap();
        began.elapsed()
    };
    let change = async {
        tokio::time::sleep(CHANGE_AFTER).await;
        change();
    };
    tokio::join!(wait, change).0
}

/// Is ready, and has left, once it has had an input other than `Leaving`.
#[derive(Debug, Default)]
struct Pending {
    is_done: bool,
}

impl Machine for Pending {
    type Event = ();

    fn handle(&mut self, _: Duration, input: Input<'_>, _: &mut Vec<Output<()>>) {
        self.is_done |= !matches!(input, Input::Leaving);
    }

    fn deadline(&self) -> Option<Duration> {
        None
    }

    fn is_ready(&self) -> bool {
        self.is_done
    }

    fn has_left(&self) -> bool {
        self.is_done
    }
}

type PendingDriver = Arc<Driver<Pending, Quiet>>;

fn open_pending(node: &Node) -> (PendingDriver, Arc<dyn Service>) {
    let driver = Driver::new(node, "pending".to_owned(), 1, Pending::default(), Quiet);
    let service = Arc::clone(&driver) as Arc<dyn Service>;
    Services::of(node).open(&service);
    (driver, service)
}

#[tokio::test(start_paused = true)]
async fn a_command_an_input_and_a_run_of_the_server_each_wake_a_waiter() {
    let changes: [fn(PendingDriver); 3] = [
        |driver| driver.apply(|machine, _, _| machine.is_done = true),
        |driver| driver.handle(Input::Elapsed),
        Service::run,
    ];
    for change in changes {
        let (driver, _) = open_pending(&node());
        let time = time_of(driver.until(Pending::is_ready), || change(Arc::clone(&driver))).await;
        assert_eq!(time, CHANGE_AFTER);
    }
}

#[tokio::test(start_paused = true)]
async fn a_goodbye_ends_at_the_instant_at_which_it_is_answered_or_the_service_is_closed() {
    let changes: [fn(&dyn Service); 3] =
        [|it| it.handle(Input::Elapsed), |it| it.on_left(), |it| it.set_open(false)];
    for change in changes {
        let node = node();
        let services = [open_pending(&node).1];
        assert_eq!(
            time_of(leave_services(&node, &services), || change(&*services[0])).await,
            CHANGE_AFTER
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_services_are_ready_at_the_instant_at_which_the_last_unready_one_closes() {
    let node = node();
    let (services, (_, service)) = (Services::of(&node), open_pending(&node));
    let ready = node.state_waiters().until(|| services.is_ready());
    assert_eq!(time_of(ready, || services.close(&service)).await, CHANGE_AFTER);
}

#[tokio::test(start_paused = true)]
async fn a_goodbye_that_waits_through_silence_notices_a_later_deadline_of_the_shutdown() {
    let node = node();
    let shutdown = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        node.shutdown_within(Duration::from_secs(4)).await;
    };
    let (takes, ()) = tokio::join!(goodbye(&node, 2 * LEAVE_MAX), shutdown);
    assert_eq!(takes, 5 + 4 - ENDING_TIME.as_secs());
}

#[tokio::test(start_paused = true)]
async fn silence_ends_a_wait_but_a_busy_thread_does_not() {
    let (node, began) = (node(), Instant::now());
    assert!(!until_answered(&node, || false).await);
    assert_eq!(began.elapsed(), SILENCE_MAX);
    let due = Instant::now() + 4 * SILENCE_MAX;
    tokio::spawn(async {
        loop {
            // This imitates a thread that handles its timers and sockets only every 2 s.
            tokio::time::advance(Duration::from_secs(2)).await;
        }
    });
    assert!(until_answered(&node, || Instant::now() >= due).await);
}
