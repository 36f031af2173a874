use super::*;

/// The instances of one singleton, which crash one after the other.
#[derive(Default)]
struct Series {
    history: CrashHistory,
    supervisor: u32,
    /// How often the supervisor has given way to a standby.
    offers: u32,
}

impl Series {
    /// Returns whether the crash is exempt.
    fn crash(&mut self, inherited_casts: u64, completed_casts: u64) -> bool {
        let attempt = Attempt { inherited_casts, begun_casts: completed_casts + 1 };
        let reason = ExitReason::error("a bad cast");
        let verdict = self.history.after(attempt, self.supervisor, &reason).unwrap();
        self.history = CrashHistory::from_bytes(verdict.history.to_bytes());
        assert_eq!(self.history, verdict.history);
        self.offers += u32::from(verdict.recovery == Some(Recovery::FailOver));
        verdict.recovery.is_some()
    }
}

#[test]
fn a_burst_that_joins_a_short_backlog_is_worked_off() {
    let mut series = Series::default();
    assert!(series.crash(1, 0));
    assert!((1..=50).rev().all(|hundreds| series.crash(hundreds * 100, 99)));
}

#[test]
fn a_growing_backlog_counts_after_the_exempt_setbacks_and_is_kept_for_the_failover() {
    let mut series = Series::default();
    for casts in 1..1000 {
        assert_eq!(series.crash(casts, 0), casts <= 17);
        assert!(!series.history.is_hopeless());
    }
}

#[test]
fn a_backlog_that_shrinks_and_grows_in_turn_counts_under_any_supervisor() {
    for (supervisor, completed_casts) in [(0, 5), (1, 5)] {
        let mut series = Series::default();
        series.crash(100, completed_casts);
        series.supervisor = supervisor;
        for round in 0..100 {
            assert!(series.crash(99, completed_casts));
            assert_eq!(series.crash(100, completed_casts), round < 16 * (supervisor + 1));
        }
    }
}

#[test]
fn casts_that_also_fail_after_a_failover_are_dropped_at_the_first_crash_that_counts() {
    let mut series = Series::default();
    for casts in 1..=20 {
        series.crash(casts, 0);
    }
    series.supervisor = 1;
    assert!((21..36).all(|casts| series.crash(casts, 0)));
    assert!(!series.crash(36, 0));
    assert!(series.history.is_hopeless());
}

#[test]
fn an_instance_that_completes_a_cast_never_drops_the_backlog() {
    let mut series = Series::default();
    for casts in 1..1000 {
        series.supervisor = u32::from(casts > 500);
        series.crash(casts, 1);
        assert!(!series.history.is_hopeless());
    }
}

/// Crashes 300 ms into each cast, under a limit of three restarts in 5 s.
#[test]
fn a_broken_node_fails_over_with_its_backlog_at_any_arrival_rate() {
    for gap_ms in (10..=10_000).step_by(10) {
        let mut series = Series::default();
        let mut counted_ms = vec![0];
        let has_failed_over = (0..36).any(|crashes| {
            let now_ms = crashes * 300;
            if !series.crash(500 + now_ms / gap_ms - crashes, 0) {
                counted_ms.push(now_ms);
            }
            assert!(!series.history.is_hopeless(), "{gap_ms} ms");
            series.offers > 0 || counted_ms.iter().filter(|at| now_ms - **at < 5000).count() > 3
        });
        assert!(has_failed_over, "{gap_ms} ms");
    }
}

#[test]
fn an_occasional_completed_cast_does_not_keep_a_growing_backlog_exempt() {
    let mut series = Series::default();
    for casts in 1..100 {
        assert_eq!(series.crash(casts, u64::from(casts % 10 == 0)), casts <= 17);
    }
}

#[test]
fn without_a_standby_the_casts_are_dropped_after_32_futile_crashes_that_are_no_setbacks() {
    let mut series = Series::default();
    for round in 1..32 {
        assert!(series.crash(99, 0));
        series.crash(100, 0);
        assert_eq!(series.offers, u32::from(round >= 16));
        assert!(!series.history.is_hopeless());
    }
    assert!(!series.crash(99, 0));
    assert!(series.history.is_hopeless());
}
