//! Watching the owner of a cluster name.

use starlings::NamesError;
use starlings::names::{NameEvent, NameLagged, TooManyMonitors};
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, mesh, simulate};
use starlings_fixtures::{alone, ms, secs};
use tokio::time::sleep;

const NAME: &str = "leader";

/// The number of monitors that a scope allows on one node.
const MONITORS_MAX: usize = 1 << 16;

/// More than the 64 Ki events that a mailbox accepts beyond its capacity.
const CHANGES: usize = 66_000;

#[derive(Default)]
struct Watcher {
    owners: Vec<Option<AnyPid>>,
    lagged_count: usize,
}

#[actor(capacity = 8)]
impl Watcher {
    fn init() -> Self {
        Self::default()
    }

    #[call]
    fn take(&mut self) -> (Vec<Option<AnyPid>>, usize) {
        (std::mem::take(&mut self.owners), std::mem::take(&mut self.lagged_count))
    }

    #[info]
    fn changed(&mut self, event: NameEvent) {
        assert_eq!(event.name.as_str(), NAME);
        self.owners.push(event.owner);
    }

    #[info]
    fn lagged(&mut self, event: NameLagged) {
        self.lagged_count += 1;
        self.owners.push(event.owner);
    }
}

async fn spawn(node: &Node) -> Pid<Watcher> {
    node.spawn::<Watcher>(()).await.unwrap()
}

/// Returns the owners that a watcher is told of within a second, and how often it has lagged.
async fn news(watcher: &Pid<Watcher>) -> (Vec<Option<AnyPid>>, usize) {
    sleep(secs(1)).await;
    watcher.take().await.unwrap()
}

// promise: name.monitor
#[test]
fn a_monitor_gets_each_owner_and_each_release_on_any_node() {
    simulate(async |world| {
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        // With equal delays, `a` hears of a takeover from the new owner's node first.
        fix_delay(&world, ms(5));
        let (watcher, on_b, on_c) = (spawn(&a).await, spawn(&b).await, spawn(&c).await);
        let owned_by = |owner: &Pid<Watcher>| (vec![Some(owner.any().clone())], 0);
        let (monitor, owner) = a.names().monitor(NAME, &watcher).unwrap();
        assert_eq!(owner, None);

        b.names().claim("other", &on_b).without_waiting().unwrap();
        b.names().claim(NAME, &on_b).without_waiting().unwrap();
        assert_eq!(news(&watcher).await, owned_by(&on_b));
        assert_eq!(c.names().monitor(NAME, &on_c).unwrap().1.as_ref(), Some(on_b.any()));

        c.names().re_register(NAME, &on_c).unwrap();
        assert_eq!(news(&watcher).await, owned_by(&on_c));
        assert_eq!(news(&on_c).await, owned_by(&on_c));
        c.stop(&on_c, ExitReason::Normal);
        assert_eq!(news(&watcher).await, (vec![None], 0));

        // An owner that has its name before its `init` is reported once.
        let started = b.names().find_or_start(NAME, b.spawn::<Watcher>(())).await.unwrap();
        assert_eq!(news(&watcher).await, owned_by(&started));
        world.kill(&b);
        sleep(secs(20)).await;
        assert_eq!(news(&watcher).await, (vec![None], 0));

        assert!(a.names().demonitor(monitor) && !a.names().demonitor(monitor));
        a.names().claim(NAME, &watcher).without_waiting().unwrap();
        assert_eq!(news(&watcher).await, (vec![], 0));
    });
}

// promise: name.monitor
#[tokio::test(start_paused = true)]
async fn a_watcher_that_falls_behind_is_told_and_gets_the_present_owner() {
    let node = alone().await;
    let (watcher, owners) = (spawn(&node).await, [spawn(&node).await, spawn(&node).await]);
    node.names().monitor(NAME, &watcher).unwrap();
    for owner in owners.iter().cycle().take(CHANGES) {
        node.names().re_register(NAME, owner).unwrap();
    }

    let (seen, lagged_count) = news(&watcher).await;
    assert!(seen.len() < CHANGES);
    assert_eq!((seen.last(), lagged_count), (Some(&Some(owners[1].any().clone())), 1));
    node.names().unregister(NAME).await.unwrap();
    assert_eq!(news(&watcher).await, (vec![None], 0));
}

#[tokio::test(start_paused = true)]
async fn monitors_are_limited_and_end_with_their_actor() {
    let node = alone().await;
    let (names, first, second) = (node.names(), spawn(&node).await, spawn(&node).await);
    assert!(matches!(names.monitor("", &first), Err(NamesError::BadKey(_))));
    let unknown = node.names_in("unknown").monitor(NAME, &first);
    assert!(matches!(unknown, Err(NamesError::NoScope(_))));

    for _ in 0..MONITORS_MAX {
        names.monitor(NAME, &first).unwrap();
    }
    assert_eq!(names.monitor(NAME, &second), Err(TooManyMonitors.into()));

    node.stop(&first, ExitReason::Normal);
    node.monitor(&first).await;
    assert_eq!(names.monitor(NAME, &first), Err(NamesError::NoProc));
    assert!(names.monitor(NAME, &second).is_ok());
}
