use super::*;
use crate::proto::wire::Payload;

const NOW: Duration = Duration::ZERO;

const fn job(due: Micros) -> JobId {
    JobId::new(0, due)
}

fn admit(lines: &mut Lines, due: Micros) -> bool {
    let place = Place {
        actor: Arc::new(("kind".to_owned(), "key".to_owned())),
        due,
        first: due,
        period: 0,
    };
    let is_admitted = lines.admit(NOW, job(due), place);
    if !is_admitted {
        lines.end(NOW, 0, job(due), &mut Outcome::Postponed(String::new()));
    }
    is_admitted
}

#[test]
fn a_line_costs_one_check_for_each_job_and_leaves_nothing_behind() {
    let mut lines = Lines::default();
    assert!((0..5000).all(|due| admit(&mut lines, due) == (due == 0)));
    for due in 1..=5000 {
        assert_eq!(lines.take_checks(Duration::MAX, 9), []);
        lines.end(NOW, 0, job(due - 1), &mut Outcome::Succeeded(Payload::default()));
        if due < 5000 {
            assert_eq!(lines.take_checks(NOW, 9), [(due, job(due))]);
            lines.finish_check(NOW, job(due), Checked::Coming);
            assert!(admit(&mut lines, due));
        }
    }
    assert!(lines.by_actor.is_empty() && lines.places.is_empty() && lines.checks.is_empty());
}

#[test]
fn a_job_whose_actor_is_unreachable_holds_up_the_line_until_a_check_finds_it_gone() {
    let mut lines = Lines::default();
    assert!(admit(&mut lines, 1));
    lines.end(NOW, 0, job(1), &mut Outcome::Postponed("no host".to_owned()));
    assert!(!admit(&mut lines, 2));
    for (now, checked) in
        [(NOW, Checked::Unrecorded), (NOW, Checked::Coming), (RECHECK_DELAY, Checked::Gone)]
    {
        assert_eq!(lines.take_checks(now, 9), [(1, job(1))]);
        lines.finish_check(now, job(1), checked);
    }
    assert_eq!(lines.take_checks(RECHECK_DELAY, 9), [(2, job(2))]);
}
