mod crossing;
mod newborn;
mod sessions;
mod world;

use super::*;
use crate::identity::{Incarnation, NodeInstance};

fn pid(node: &str, serial: u64) -> AnyPid {
    let instance = NodeInstance { node: node.parse().unwrap(), incarnation: Incarnation(1) };
    AnyPid::unbound(instance, serial)
}

/// Returns the effects of losing this pid's node.
fn lost(bonds: &mut Bonds, pid: &AnyPid) -> Vec<Effect> {
    let loss = bonds.lose(pid.instance(), 1, &ExitReason::NoConnection);
    let downs = loss.monitors.into_iter().flat_map(|lost| downs(bonds, lost));
    downs.map(Effect::Down).chain(loss.links).collect()
}

/// Returns the remaining `Down`s of a loss.
fn downs(bonds: &mut Bonds, mut lost: LostMonitors) -> Vec<Down> {
    std::iter::from_fn(|| bonds.take_lost(&mut lost)).collect()
}

fn me() -> AnyPid {
    pid("a@h", 0)
}

fn exit(from: &AnyPid, reason: ExitReason, linked: bool) -> Signal {
    Signal::Exit { from: from.clone(), reason, linked }
}

fn down(monitor: MonitorRef, target: &AnyPid) -> Signal {
    Signal::Down { monitor, target: target.clone(), reason: ExitReason::NoProc }
}

fn is_trapped(effect: &Effect) -> bool {
    matches!(effect, Effect::LinkEnded(_))
}

/// The signals that an actor sends when it exits.
fn exit_signals(
    farewell: ExitNotifications,
    me: &AnyPid,
    reason: &ExitReason,
) -> Vec<(AnyPid, Signal)> {
    let ExitNotifications { links, watchers, monitors, bonded: _ } = farewell;
    let exits = links.into_iter().map(|other| (other, exit(me, reason.clone(), true)));
    let downs = watchers.into_iter().map(|(watcher, monitor)| {
        let target = me.clone();
        let reason = reason.clone();
        (watcher, Signal::Down { monitor, target, reason })
    });
    let demonitors = monitors
        .into_iter()
        .map(|(monitor, target)| (target, Signal::Demonitor { watcher: me.clone(), monitor }));
    exits.chain(downs).chain(demonitors).collect()
}

/// Delivers a link's exit to an actor that traps exits.
fn trapped(bonds: &mut Bonds, from: &AnyPid, reason: ExitReason) -> QueuedExit {
    let effect = bonds.handle(&me(), exit(from, reason, true));
    let Effect::LinkEnded(exit) = effect else { panic!("{effect:?}") };
    exit
}

#[test]
fn exit_of_a_link_stops_the_actor_or_is_trapped_once() {
    let other = pid("a@h", 1);
    let reason = ExitReason::Killed;
    let mut bonds = Bonds::default();
    bonds.link(other.clone());
    bonds.link(other.clone());
    let killed = exit(&other, reason.clone(), true);
    assert_eq!(bonds.handle(&me(), killed.clone()), Effect::Ends(reason));
    assert_eq!(bonds.handle(&me(), killed.clone()), Effect::Nothing);

    bonds.set_trap_exits(true);
    bonds.link(other.clone());
    let waits = trapped(&mut bonds, &other, ExitReason::Killed);
    assert_eq!(bonds.handle(&me(), killed), Effect::Nothing, "a link delivers only one exit");
    assert!(bonds.take_exit(&waits) && !bonds.take_exit(&waits));
}

#[test]
fn unlink_takes_back_an_exit_that_waits() {
    let other = pid("a@h", 1);
    let mut bonds = Bonds::default();
    bonds.set_trap_exits(true);
    bonds.link(other.clone());
    let waits = trapped(&mut bonds, &other, ExitReason::Killed);
    assert!(!bonds.unlink(&other, 1), "the other side has exited");
    assert!(!bonds.take_exit(&waits));
}

/// A session was lost, and a new link was made over the next session before the actor read the exit.
#[test]
fn link_made_while_an_exit_waits_is_another_one() {
    let other = pid("b@h", 1);
    let mut bonds = Bonds::default();
    bonds.set_trap_exits(true);
    bonds.link(other.clone());
    let first = trapped(&mut bonds, &other, ExitReason::NoConnection);
    bonds.link(other.clone());
    assert!(bonds.take_exit(&first), "the exit must be seen, because messages were lost");
    assert!(bonds.is_linked(&other));
    let second = trapped(&mut bonds, &other, ExitReason::Killed);
    assert!(bonds.take_exit(&second));

    // The same, but the queued exit has been cancelled.
    bonds.link(other.clone());
    let first = trapped(&mut bonds, &other, ExitReason::Killed);
    bonds.unlink(&other, 1);
    bonds.link(other.clone());
    let second = trapped(&mut bonds, &other, ExitReason::NoProc);
    assert!(!bonds.take_exit(&first) && bonds.take_exit(&second));
}

/// `process_SUITE`: `dist_unlink_ack_exit_leak`, `unlink_exit`: the exit was in flight.
#[test]
fn exit_that_crosses_an_unlink_is_not_seen() {
    let other = pid("a@h", 1);
    for traps in [true, false] {
        let mut bonds = Bonds::default();
        bonds.set_trap_exits(traps);
        bonds.link(other.clone());
        assert!(bonds.unlink(&other, 1) && !bonds.unlink(&other, 2));
        assert_eq!(bonds.handle(&me(), exit(&other, ExitReason::Killed, true)), Effect::Nothing);
        assert_eq!(bonds.links().count(), 0);
        assert_eq!(bonds.take_all(), ExitNotifications::default());
    }
}

#[test]
fn link_that_crosses_an_unlink_is_no_link_on_either_side() {
    let (a, b) = (pid("a@h", 1), pid("a@h", 2));
    let mut of_a = Bonds::default();
    let mut of_b = Bonds::default();
    of_a.link(b.clone());
    of_b.handle(&b, Signal::Link { from: a.clone() });
    // Now a unlinks while b links again.
    assert!(of_a.unlink(&b, 7));
    of_b.link(a.clone());
    assert_eq!(of_a.handle(&a, Signal::Link { from: b.clone() }), Effect::Nothing);
    let ack = Signal::UnlinkAck { from: b.clone(), unlink: 7 };
    let unlink = Signal::Unlink { from: a.clone(), unlink: 7 };
    assert_eq!(of_b.handle(&b, unlink), Effect::Answer(a.clone(), ack.clone()));
    assert_eq!(of_a.handle(&a, ack), Effect::Nothing);
    assert_eq!((of_a.links().count(), of_b.links().count()), (0, 0));
    // After the acknowledgement, b's links take effect again.
    of_b.link(a.clone());
    assert_eq!(of_a.handle(&a, Signal::Link { from: b.clone() }), Effect::Bonded(b));
}

#[test]
fn acknowledgement_of_an_earlier_unlink_does_not_end_a_later_link() {
    let (a, b) = (pid("a@h", 1), pid("a@h", 2));
    let mut of_a = Bonds::default();
    of_a.link(b.clone());
    of_a.unlink(&b, 1);
    of_a.link(b.clone());
    of_a.handle(&a, Signal::UnlinkAck { from: b.clone(), unlink: 1 });
    assert_eq!(of_a.links().count(), 1);
    of_a.unlink(&b, 2);
    of_a.handle(&a, Signal::UnlinkAck { from: b.clone(), unlink: 1 });
    assert_eq!(
        of_a.handle(&a, Signal::Link { from: b }),
        Effect::Nothing,
        "the second unlink is still pending"
    );
}

#[test]
fn normal_exit_spares_and_an_explicit_one_needs_no_link() {
    let other = pid("a@h", 1);
    let mut bonds = Bonds::default();
    bonds.link(other.clone());
    for linked in [true, false] {
        let normal = exit(&other, ExitReason::Normal, linked);
        assert_eq!(bonds.handle(&me(), normal), Effect::Nothing);
    }
    let killed = exit(&other, ExitReason::Killed, false);
    assert_eq!(bonds.handle(&me(), killed), Effect::Ends(ExitReason::Killed));
}

#[test]
fn monitor_fires_once_and_demonitor_takes_it_back() {
    let first = MonitorRef(1);
    let second = MonitorRef(2);
    let target = pid("a@h", 1);
    let mut bonds = Bonds::default();
    bonds.monitor(first, target.clone());
    bonds.monitor(second, target.clone());
    let fires = |bonds: &mut Bonds, monitor| {
        matches!(bonds.handle(&me(), down(monitor, &target)), Effect::Down(_))
    };
    assert!(fires(&mut bonds, first) && !fires(&mut bonds, first));
    assert!(bonds.take_down(first) && !bonds.take_down(first));
    assert!(fires(&mut bonds, second));
    assert_eq!(bonds.demonitor(second), Some(target.clone()));
    assert!(!bonds.take_down(second) && !fires(&mut bonds, second));
}

#[test]
fn node_that_goes_fires_its_links_and_monitors_and_takes_its_watchers() {
    let here = pid("a@h", 1);
    let there = pid("b@h", 2);
    let parting = pid("b@h", 3);
    let mut bonds = Bonds::default();
    bonds.set_trap_exits(true);
    for other in [&here, &there, &parting] {
        bonds.link(other.clone());
    }
    bonds.unlink(&parting, 1);
    bonds.monitor(MonitorRef(1), there.clone());
    bonds.add_watcher(there.clone(), MonitorRef(7));
    bonds.add_watcher(here.clone(), MonitorRef(7));
    let reason = ExitReason::NoConnection;
    let effects = lost(&mut bonds, &there);
    let down = Down { monitor: MonitorRef(1), pid: there.clone(), reason: reason.clone() };
    let [Effect::Down(first), Effect::LinkEnded(second), Effect::Nothing] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!((first, &second.exit), (&down, &Exit { pid: there, reason, linked: true }));
    let farewell = bonds.take_all();
    assert_eq!(
        (farewell.links, farewell.watchers),
        (vec![here.clone()], vec![(here, MonitorRef(7))])
    );
}

#[test]
fn an_exit_notifies_everyone_once() {
    let linked = pid("a@h", 1);
    let watched = pid("a@h", 2);
    let watcher = pid("a@h", 3);
    let mut bonds = Bonds::default();
    bonds.link(linked.clone());
    bonds.monitor(MonitorRef(1), watched.clone());
    bonds.add_watcher(watcher.clone(), MonitorRef(2));
    let farewell = bonds.take_all();
    let expected = ExitNotifications {
        links: vec![linked],
        watchers: vec![(watcher, MonitorRef(2))],
        monitors: vec![(MonitorRef(1), watched)],
        bonded: vec![],
    };
    assert_eq!(farewell, expected);
    assert_eq!(bonds.take_all(), ExitNotifications::default());
}

#[test]
fn down_counts_only_from_a_monitored_actor() {
    let other = pid("b@h", 1);
    let stranger = pid("c@h", 1);
    let monitor = MonitorRef(7);
    let mut bonds = Bonds::default();
    bonds.monitor(monitor, other.clone());
    assert_eq!(bonds.handle(&me(), down(monitor, &stranger)), Effect::Nothing);
    assert!(matches!(bonds.handle(&me(), down(monitor, &other)), Effect::Down(_)));
}

#[test]
fn nothing_is_kept_of_a_node_that_was_lost() {
    let mut bonds = Bonds::default();
    for serial in 0..3 {
        assert_eq!(bonds.note_bonded(pid("b@h", serial)), []);
    }
    assert_eq!(bonds.note_bonded(pid("c@h", 1)), []);
    lost(&mut bonds, &pid("b@h", 0));
    assert_eq!(bonds.take_all().bonded, [pid("c@h", 1)]);
}

#[test]
fn monitors_of_a_lost_node_fire_once_each_with_their_own_loss() {
    let target = pid("b@h", 1);
    let mut bonds = Bonds::default();
    (1..=5).for_each(|monitor| bonds.monitor(MonitorRef(monitor), target.clone()));
    assert!(matches!(bonds.handle(&me(), down(MonitorRef(5), &target)), Effect::Down(_)));
    let reason = ExitReason::NoConnection;
    let lose = |bonds: &mut Bonds| bonds.lose(target.instance(), 1, &reason).monitors;
    let mut first = lose(&mut bonds).unwrap();
    assert!(lose(&mut bonds).is_none(), "each monitor is lost only once");
    (6..=7).for_each(|monitor| bonds.monitor(MonitorRef(monitor), target.clone()));
    let second = lose(&mut bonds).unwrap();
    assert_eq!(bonds.take_lost(&mut first).map(|down| down.monitor), Some(MonitorRef(1)));
    assert_eq!(
        bonds.demonitor(MonitorRef(2)),
        Some(target.clone()),
        "a lost monitor can still be removed"
    );
    assert_eq!(
        bonds.handle(&me(), down(MonitorRef(3), &target)),
        Effect::Nothing,
        "a late Down is ignored"
    );
    let refs = |downs: Vec<Down>| downs.iter().map(|down| down.monitor.0).collect::<Vec<_>>();
    assert_eq!(refs(downs(&mut bonds, first)), [3, 4]);
    assert_eq!(bonds.take_all().monitors, [], "no demonitor is sent to the lost node");
    assert!(refs(downs(&mut bonds, second)).is_empty());
}

/// Otherwise an actor that monitors successive incarnations of a node would keep an entry for each.
#[test]
fn notes_of_nodes_without_bonds_do_not_gather() {
    let mut bonds = Bonds::default();
    let watched = pid("watched@h", 1);
    let linked = pid("linked@h", 1);
    let watcher = pid("watcher@h", 1);
    bonds.monitor(MonitorRef(1), watched.clone());
    bonds.link(linked.clone());
    bonds.add_watcher(watcher.clone(), MonitorRef(1));
    let bonded = [linked, watched, watcher];
    let passing = (0..1000).map(|number| pid(&format!("n{number}@h"), 1));
    let mut over = Vec::new();
    bonded.iter().cloned().chain(passing).for_each(|pid| over.extend(bonds.note_bonded(pid)));
    let noted = bonds.take_all().bonded;
    assert!(bonded.iter().all(|pid| noted.contains(pid)));
    assert!(noted.len() <= BONDED_SWEEP_MIN, "{}", noted.len());
    assert_eq!(over.len() + noted.len(), 1003);
}
