use std::time::Duration;

use super::*;

fn timeout(about: &str) -> Problem<'_> {
    Problem::failed_call("Timeout", about, &"no answer")
}

#[test]
fn a_burst_is_counted_in_full_but_writes_one_event_in_each_interval() {
    let problems = Problems::default();
    let start = Instant::now();
    assert_eq!(problems.add(&timeout("cart").times(5000), start), Some(5000));
    assert_eq!(problems.add(&timeout("cart"), start + WARNING_PAUSE / 2), None);
    assert_eq!(problems.add(&timeout("till"), start + WARNING_PAUSE / 2), Some(1));
    assert_eq!(problems.add(&timeout("cart"), start + WARNING_PAUSE), Some(2));
}

#[test]
fn many_subjects_take_bounded_space_and_keep_the_total() {
    let problems = Problems::default();
    let start = Instant::now();
    let long = "x".repeat(1000);
    let mut events = 0;
    for number in 0..10_000 {
        let now = start + Duration::from_millis(3 * number);
        problems.add(&timeout(&long), now);
        events += usize::from(problems.add(&timeout(&number.to_string()), now).is_some());
    }
    assert!(events <= 3 * (SUBJECTS_MAX + 1), "{events} events in three intervals");
    let all = problems.0.lock();
    let counts: Vec<_> = all.values().flatten().map(|subject| subject.summary.count).collect();
    assert!(counts.len() <= SUBJECTS_MAX + 1, "{}", counts.len());
    assert_eq!(counts.iter().sum::<u64>(), 20_000);
    assert!(counts.contains(&10_000), "the frequent subject must keep its own count: {counts:?}");
}
