//! Children whose starts have not been reported to their supervisor yet.

use super::*;

/// Links with a child whose start has not been reported yet.
fn with_newborn(child: &AnyPid) -> Bonds {
    let mut bonds = Bonds::default();
    bonds.set_trap_exits(true);
    bonds.link(child.clone());
    bonds.hold(child.clone());
    bonds
}

#[test]
fn exit_of_a_new_child_is_deferred_until_its_spawn_is_reported() {
    let child = pid("a@h", 1);
    let stranger = pid("a@h", 2);
    let mut bonds = with_newborn(&child);
    bonds.handle(&me(), Signal::Link { from: stranger.clone() });
    let ended = exit(&child, ExitReason::Killed, true);
    assert_eq!(bonds.handle(&me(), ended.clone()), Effect::Nothing);
    assert_eq!(bonds.handle(&me(), ended), Effect::Nothing);
    assert!(is_trapped(&bonds.handle(&me(), exit(&stranger, ExitReason::Killed, true))));
    let held = Exit { pid: child.clone(), reason: ExitReason::Killed, linked: true };
    let released = bonds.release(&child).unwrap();
    assert_eq!((&released.exit, bonds.release(&child)), (&held, None));
    assert!(bonds.take_exit(&released), "a released exit behaves like one that has just arrived");
}

#[test]
fn new_child_that_survives_is_an_ordinary_link_once_its_spawn_is_reported() {
    let child = pid("a@h", 1);
    let mut bonds = with_newborn(&child);
    assert_eq!(bonds.release(&child), None);
    assert!(is_trapped(&bonds.handle(&me(), exit(&child, ExitReason::Killed, true))));
}

#[test]
fn new_child_that_leaves_its_link_and_links_again_is_held_back_anyway() {
    let child = pid("a@h", 1);
    let mut bonds = with_newborn(&child);
    bonds.handle(&me(), Signal::Unlink { from: child.clone(), unlink: 1 });
    bonds.handle(&me(), Signal::Link { from: child.clone() });
    bonds.handle(&me(), exit(&child, ExitReason::Killed, true));
    assert_eq!(bonds.release(&child).map(|queued| queued.exit.reason), Some(ExitReason::Killed));
}

#[test]
fn new_child_that_is_lost_with_its_node_is_held_back() {
    let child = pid("b@h", 1);
    let mut bonds = with_newborn(&child);
    assert_eq!(lost(&mut bonds, &child), [Effect::Nothing]);
    assert_eq!(
        bonds.release(&child).map(|queued| queued.exit.reason),
        Some(ExitReason::NoConnection)
    );
}

#[test]
fn new_child_that_was_given_up_leaves_nothing_behind() {
    let child = pid("a@h", 1);
    let mut bonds = with_newborn(&child);
    bonds.handle(&me(), exit(&child, ExitReason::Killed, true));
    bonds.forget(&child, None);
    assert_eq!(bonds.release(&child), None);
    assert_eq!(bonds.links().count(), 0);
}

#[test]
fn new_child_is_told_of_the_exit_of_its_supervisor() {
    let child = pid("a@h", 1);
    let mut bonds = with_newborn(&child);
    assert_eq!(bonds.take_all().links, std::slice::from_ref(&child));
    assert_eq!(bonds.release(&child), None);
}

#[test]
fn ignored_exit_signals_leave_nothing_behind_and_remaining_links_are_notified_of_the_exit() {
    let ended = pid("a@h", 1);
    let alive = pid("a@h", 2);
    let mut bonds = with_newborn(&ended);
    bonds.link(alive.clone());
    bonds.ignore_exits();
    for linked in [true, false] {
        assert_eq!(bonds.handle(&me(), exit(&ended, ExitReason::Killed, linked)), Effect::Nothing);
    }
    assert_eq!((bonds.release(&ended), bonds.links.len()), (None, 1));
    assert_eq!(bonds.take_all().links, [alive]);
}
