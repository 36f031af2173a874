use super::*;

/// The instances of one singleton, which crash one after the other.
#[derive(Default)]
struct Series {
    history: CrashHistory,
    supervisor: u32,
}

impl Series {
    /// Returns whether the crash is exempt.
    fn crash(&mut self, inherited_casts: u64, completed_casts: u64) -> bool {
        let attempt = Attempt { inherited_casts, begun_casts: completed_casts + 1 };
        let reason = ExitReason::error("a bad cast");
        let verdict = self.history.after(attempt, self.supervisor, &reason).unwrap();
        self.history = CrashHistory::from_bytes(verdict.history.to_bytes());
        assert_eq!(self.history, verdict.history);
        verdict.is_exempt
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
    assert!((21..35).all(|casts| series.crash(casts, 0)));
    assert!(!series.crash(35, 0));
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

#[derive(Debug, PartialEq)]
enum End {
    Failover,
    DeadLetters,
}

/// Crashes 300 ms into each cast, under a limit of three restarts in 5 s. Returns `None` if 36 crashes do not end the series.
fn run_on_broken_node(queued_casts: u64, arrival_gap_ms: u64) -> Option<End> {
    let mut series = Series::default();
    let mut counted_ms = vec![0];
    for crashes in 0..36 {
        let now_ms = crashes * 300;
        if !series.crash(queued_casts + now_ms / arrival_gap_ms - crashes, 0) {
            counted_ms.push(now_ms);
        }
        if series.history.is_hopeless() {
            return Some(End::DeadLetters);
        }
        if counted_ms.iter().filter(|at_ms| now_ms - **at_ms < 5000).count() > 3 {
            return Some(End::Failover);
        }
    }
    None
}

#[test]
fn a_broken_node_loses_few_casts_at_any_arrival_rate() {
    for gap_ms in (10..=10_000).step_by(10) {
        assert!(run_on_broken_node(500, gap_ms).is_some(), "{gap_ms} ms");
    }
    assert_eq!(run_on_broken_node(500, 2000), Some(End::DeadLetters));
}

#[test]
fn a_broken_node_fails_over_if_its_backlog_never_shrinks() {
    for gap_ms in 1..=300 {
        for queued_casts in [1, 500] {
            assert_eq!(
                run_on_broken_node(queued_casts, gap_ms),
                Some(End::Failover),
                "{gap_ms} ms"
            );
        }
    }
}

#[test]
fn a_setback_neither_raises_nor_resets_the_number_of_futile_crashes() {
    let mut series = Series::default();
    for _ in 0..15 {
        assert!(series.crash(99, 0) && series.crash(100, 0));
    }
    assert!(!series.crash(99, 0));
    assert!(series.history.is_hopeless());
}
