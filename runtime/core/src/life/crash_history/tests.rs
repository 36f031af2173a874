use super::*;

/// The instances of one singleton, which crash one after the other.
#[derive(Default)]
struct Series {
    history: CrashHistory,
    supervisor: u32,
}

impl Series {
    fn crash(&mut self, inherited_casts: u64, completed_casts: u64) -> Option<Recovery> {
        let attempt = Attempt { inherited_casts, begun_casts: completed_casts + 1 };
        let reason = ExitReason::error("a bad cast");
        let verdict = self.history.after(attempt, self.supervisor, &reason).unwrap();
        self.history = CrashHistory::from_bytes(verdict.history.to_bytes());
        assert_eq!(self.history, verdict.history);
        verdict.recovery
    }

    fn is_exempt(&mut self, inherited_casts: u64, completed_casts: u64) -> bool {
        self.crash(inherited_casts, completed_casts) == Some(Recovery::Restart)
    }
}

#[test]
fn a_burst_that_joins_a_short_backlog_is_worked_off() {
    let mut series = Series::default();
    assert!(series.is_exempt(1, 0));
    assert!((1..=50).rev().all(|hundreds| series.is_exempt(hundreds * 100, 99)));
}

#[test]
fn futile_crashes_lead_to_a_failover_before_dead_letters_at_any_arrival_rate() {
    for arrivals in [0, 1, 2, 100] {
        let mut series = Series::default();
        for crashes in 1..=32 {
            let expected = match crashes {
                16 => Some(Recovery::FailOver),
                32 => None,
                _ => Some(Recovery::Restart),
            };
            assert_eq!(series.crash(500 + crashes * arrivals - crashes, 0), expected);
            assert_eq!(series.history.is_hopeless(), crashes == 32);
        }
    }
}

#[test]
fn a_backlog_that_shrinks_and_grows_in_turn_counts_after_16_setbacks_under_each_supervisor() {
    let mut series = Series::default();
    for supervisor in [1, 2] {
        series.supervisor = supervisor;
        for round in 0..300 {
            assert!(series.is_exempt(99, 5));
            assert_eq!(series.is_exempt(100, 5), round < 16);
        }
    }
}

#[test]
fn futile_crashes_do_not_hide_that_the_backlog_grows() {
    let mut series = Series::default();
    for round in 0..100 {
        assert!(series.is_exempt(200 + round, 0));
        assert_eq!(series.is_exempt(100 + round, 1), round <= 16);
    }
}

#[test]
fn a_completed_cast_starts_the_count_of_futile_crashes_again() {
    let mut series = Series::default();
    for casts in (1..1000).rev() {
        assert!(series.is_exempt(casts, u64::from(casts % 16 == 0)));
    }
}
