//! Signals that are being sent when a session is lost, and those that the other side sends over the next session.

use super::*;

/// Links `me` with a remote actor, and queues the signal.
fn asked(other: &AnyPid) -> (Bonds, Signal) {
    let mut bonds = Bonds::default();
    let link = Signal::Link { from: me() };
    assert!(bonds.link(other.clone()));
    bonds.on_signal_queued(other, &link);
    (bonds, link)
}

#[test]
fn link_that_has_yet_to_leave_survives_a_loss_and_one_that_left_before_does_not() {
    let other = pid("b@h", 1);
    for (epoch, survives) in [(1, false), (2, true)] {
        let (mut bonds, link) = asked(&other);
        assert_eq!(lost(&mut bonds, &other), []);
        let effect = bonds.on_signal_sent(&other, &link, Ok(epoch), 2, None);
        assert_eq!((effect == Effect::Nothing, bonds.is_linked(&other)), (survives, survives));
    }
}

/// The other side had removed an earlier link, and forgot the pending unlink when the session was lost.
#[test]
fn link_that_the_other_side_removed_before_it_was_asked_is_taken_back() {
    let other = pid("b@h", 1);
    let (mut bonds, link) = asked(&other);
    bonds.handle(&me(), Signal::Unlink { from: other.clone(), unlink: 7 });
    assert_eq!(lost(&mut bonds, &other), []);
    let unlink = Signal::Unlink { from: me(), unlink: 9 };
    let effect = bonds.on_signal_sent(&other, &link, Ok(2), 2, Some(9));
    assert_eq!(effect, Effect::Answer(other.clone(), unlink));
    assert_eq!(bonds.handle(&me(), Signal::Link { from: other.clone() }), Effect::Nothing);
    bonds.handle(&me(), Signal::UnlinkAck { from: other, unlink: 9 });
    assert_eq!(bonds.links.len(), 0);
}

#[test]
fn unlink_that_is_lost_ends_no_later_link_of_the_other_side() {
    let other = pid("b@h", 1);
    for is_ended_there in [false, true] {
        let mut bonds = Bonds::default();
        bonds.link(other.clone());
        assert!(bonds.unlink(&other, 1));
        let unlink = Signal::Unlink { from: me(), unlink: 1 };
        bonds.on_signal_queued(&other, &unlink);
        assert_eq!(lost(&mut bonds, &other), []);
        bonds.handle(&me(), Signal::Link { from: other.clone() });
        if is_ended_there {
            bonds.handle(&me(), Signal::Unlink { from: other.clone(), unlink: 7 });
        }
        bonds.on_signal_sent(&other, &unlink, Ok(1), 2, None);
        assert_eq!(bonds.is_linked(&other), !is_ended_there);
    }
}
