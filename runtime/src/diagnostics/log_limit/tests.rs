use super::*;

/// Returns how many lines were left out before the line, or `None` if the line is left out itself.
fn log(subjects: &mut Subjects, subject: &str, now: Instant) -> Option<u64> {
    let line = subjects.admit(LogRate::INCIDENT, subject, now)?;
    Some(line.omitted.map_or(0, NonZeroU64::get))
}

#[test]
fn each_subject_has_its_own_allowance_and_its_own_count() {
    let mut subjects = Subjects::default();
    let start = Instant::now();
    assert_eq!(log(&mut subjects, "cart", start), Some(0));
    assert_eq!(log(&mut subjects, "cart", start + WARNING_PAUSE / 2), None);
    assert_eq!(log(&mut subjects, "till", start + WARNING_PAUSE / 2), Some(0));
    assert_eq!(log(&mut subjects, "cart", start + WARNING_PAUSE), Some(1));
}

#[test]
fn made_up_subjects_fill_neither_the_log_nor_the_memory_and_all_are_counted() {
    let mut subjects = Subjects::default();
    let start = Instant::now();
    let mut written = 0;
    for number in 0..1000 {
        for _ in 0..2 {
            written += usize::from(log(&mut subjects, &number.to_string(), start).is_some());
        }
    }
    assert_eq!(written, SUBJECTS_MAX + 1);
    assert_eq!(subjects.separate.len(), SUBJECTS_MAX);

    let omitted = log(&mut subjects, "later", start + WARNING_PAUSE);
    assert_eq!(omitted, Some(2000 - written as u64));
}
