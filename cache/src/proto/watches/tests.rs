use starlings_runtime::internal::services::PidForServices;
use starlings_runtime::{Incarnation, NodeInstance};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn watches() -> (Watches, u64) {
    let node = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) };
    let mut watches = Watches::default();
    let watch = watches.add(Keys::Prefix(Vec::new()), AnyPid::unbound(node, 1)).unwrap();
    (watches, watch)
}

#[test]
fn changes_that_are_held_back_follow_in_parts() {
    let (mut watches, watch) = watches();
    let key = |number: u8| Arc::<[u8]>::from([number]);
    assert!(!watches.keep(watch, &key(1), None));
    watches.hold(watch);
    assert!((0..5).all(|number| watches.keep(watch, &key(number), None)));
    assert_eq!(watches.take_held(watch).len(), 5);
    assert!((0..5).chain(0..5).all(|number| watches.keep(watch, &key(number), None)));
    assert_eq!(watches.release(watch, 3).into_keys().collect::<Vec<_>>(), [0, 1, 2].map(key));
    assert!(watches.keep(watch, &key(9), None), "there are more: later ones wait behind them");
    assert_eq!(watches.release(watch, 4).into_keys().collect::<Vec<_>>(), [3, 4, 9].map(key));
    assert!(!watches.keep(watch, &key(1), None));
    watches.hold(watch);
    watches.remove(watch);
    assert!(!watches.keep(watch, &key(1), None) && watches.snapshots.is_empty());
}

#[test]
fn an_exit_removes_only_the_snapshots_of_its_own_watches() {
    let (mut watches, watch) = watches();
    let subscriber = watches.get(watch).unwrap().1.clone();
    let other = watches.add(Keys::One(vec![1]), subscriber.sibling(2)).unwrap();
    watches.hold(watch);
    watches.hold(other);
    watches.forget(&subscriber);
    assert!(watches.snapshots.keys().eq([&other]));
}

/// Goal: a subscriber that never keeps up costs a snapshot a minute, and one that does again is not made to wait.
#[test]
fn snapshots_become_rare_while_a_subscriber_stays_too_slow() {
    let (mut watches, watch) = watches();
    let mut snapshots = |from: Duration, to: Duration| {
        let mut now = from;
        let mut count = 0;
        while now < to {
            watches.lag(watch);
            for _ in watches.lagging(now).unwrap_or_default() {
                watches.hold(watch);
                watches.release(watch, usize::MAX);
                count += 1;
            }
            now += SECOND / 10;
        }
        count
    };
    assert!((9..12).contains(&snapshots(SECOND, 60 * SECOND)));
    assert!((9..12).contains(&snapshots(60 * SECOND, 660 * SECOND)));
    assert!(snapshots(2000 * SECOND, 2001 * SECOND) >= 3);
}
