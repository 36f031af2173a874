//! Tests of the limits of a stop, and of its rounds.

use std::time::Duration;

use super::{Finding, Input, Marks, Origin, Outcome, Schedule};

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn limits(schedule: &Schedule) -> [Duration; 4] {
    [schedule.end_of_admission(), schedule.end_of_work(), schedule.reserve(), schedule.deadline()]
        .map(|limit| limit.unwrap_or(Duration::MAX))
}

#[test]
fn the_limits_are_in_order_and_a_further_deadline_makes_none_later() {
    let times = [secs(0), secs(1), secs(27), Duration::MAX];
    for drain in times {
        for first in times {
            for second in times {
                let mut schedule = Schedule::default();
                schedule.handle(secs(0), Input::Limited(first));
                schedule.handle(secs(0), Input::Begun(Some(drain)));
                let before = limits(&schedule);
                schedule.handle(secs(2), Input::Limited(second));
                schedule.handle(secs(2), Input::Begun(Some(drain)));

                let after = limits(&schedule);
                assert!(before.is_sorted() && after.is_sorted());
                assert!(after.iter().zip(before).all(|(after, before)| *after <= before));
            }
        }
    }
}

#[test]
fn requests_and_the_drain_share_one_reserve() {
    let mut schedule = Schedule::default();
    schedule.handle(secs(0), Input::Limited(secs(27)));
    schedule.handle(secs(5), Input::Limited(secs(22)));
    schedule.handle(secs(5), Input::Begun(Some(secs(30))));
    assert_eq!(limits(&schedule), [13, 18, 18, 27].map(secs));
    assert_eq!(schedule.end_of_late_casts(), Some(Duration::from_millis(22_500)));
}

#[test]
fn the_default_drain_takes_two_thirds_of_the_deadline_and_leaves_five_seconds() {
    for (deadline, end) in [(None, 5), (Some(30), 20), (Some(9), 4), (Some(3), 0)] {
        let mut schedule = Schedule::default();
        if let Some(deadline) = deadline {
            schedule.handle(secs(0), Input::Limited(secs(deadline)));
        }
        schedule.handle(secs(0), Input::Begun(None));
        assert_eq!(schedule.end_of_work(), Some(secs(end)), "{deadline:?}");
    }
}

#[test]
fn work_is_done_after_two_quiet_rounds_in_a_row() {
    let mut marks = Marks::default();
    let rounds = [
        (Origin::Inside, Finding::NoWork, Outcome::PassedOn),
        (Origin::Outside, Finding::NoWork, Outcome::Quiet),
        (Origin::Outside, Finding::Occupied, Outcome::Waiting),
        (Origin::Outside, Finding::Replied, Outcome::Quiet),
        (Origin::Outside, Finding::NoWork, Outcome::Done),
    ];
    for (origin, finding, outcome) in rounds {
        marks.begin_round();
        marks.mark(1, origin);
        for marker in marks.take_due() {
            marks.on_reached(marker, finding);
        }

        assert!(marks.is_round_over());
        assert_eq!(marks.end_round(false), outcome);
    }
}

#[test]
fn messages_from_the_background_are_awaited_once() {
    let mut marks = Marks::default();
    for (marker_count, outcome) in [(0, Outcome::Quiet), (0, Outcome::Quiet), (1, Outcome::Done)] {
        marks.begin_round();
        marks.mark(1, Origin::Background);
        let markers = marks.take_due();
        assert_eq!(markers.len(), marker_count);

        for marker in markers {
            marks.on_reached(marker, Finding::NoWork);
        }
        assert_eq!(marks.end_round(false), outcome);
    }
}

#[test]
fn a_marker_does_not_clear_the_mark_of_later_work() {
    for is_new_round in [false, true] {
        let mut marks = Marks::default();
        marks.mark(1, Origin::Outside);
        let early = marks.take_due().remove(0);
        marks.mark(1, Origin::Inside);
        if is_new_round {
            marks.begin_round();
        }

        marks.take_due();
        marks.on_reached(early, Finding::NoWork);
        assert!(marks.is_marked(1) && !marks.is_round_over());
    }
}
