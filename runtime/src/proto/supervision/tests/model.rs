//! Compares the state machine with independent models of OTP's rules, on random traces.
//!
//! `world` drives `State`: it completes the outputs in random order, makes children exit, sends requests, advances
//! time, and records the inputs (`log`). A model reads the same log, and must produce the same starts, stops and
//! cancelled starts in the same order, and the same answers. It must finish with the same children in the same states,
//! or exit for the same cause. Every trace is compared in full.
//!
//! | Model | Description | Traces |
//! |---|---|---|
//! | `otp` | a supervisor as OTP's manual describes it: a mailbox, one operation at a time | restart groups; the half of the traces of independent children in which operations do not overlap |
//! | `independent` | one such supervisor for each child, sharing the list of children and the limits | independent children |
//!
//! Traces of independent children in which only one operation runs at a time are checked against both models, which
//! also checks the models against each other. The models share the code for counting restarts (`restarts`), for
//! standbys (`standby`), and for the supervisor's shutdown (`ending`).
//!
//! In all traces, time also passes during starts and stops. Children run on several nodes, which crash or shut down
//! gracefully. The number of children may be limited, the limit on waiting requests may be very low, and the supervisor
//! may be told to stop in the middle of an operation.
//!
//! `world` also checks its own invariants: no child has two instances at once, each child is stopped as its spec says,
//! a shutdown stops the children in reverse order and leaves none running, and exactly the active children are assigned
//! to nodes. The test prints how many traces were compared with each model, and how often each case occurred.
//!
//! The traces do not cover jitter or invalid supervisor specs, which have their own tests next to this file.

mod ending;
mod independent;
mod log;
mod otp;
mod restarts;
mod setup;
mod standby;
mod world;

use std::io::Write as _;

use self::independent::Independent;
use self::log::{Answered, History, Log, Op, Report};
use self::otp::Otp;
use self::setup::Setup;
use self::world::World;
use super::super::{ExitCause, Strategy};
use crate::proto::random::Random;

/// The number of traces in the slow test. `STARLINGS_TRACES` overrides it.
const TRACES: u64 = if cfg!(starlings_long) { 100_000 } else { 10_000 };

const STRATEGIES: [Strategy; 4] =
    [Strategy::OneForOne, Strategy::OneForAll, Strategy::RestForOne, Strategy::Dynamic];

/// How many traces there were, with which models they were compared, and what happened in them.
#[derive(Debug, Default)]
struct Figures {
    traces: u64,
    with_otp: u64,
    with_independent: u64,
    with_both: u64,
    entries: u64,
    restarts: u64,
    /// Restarts that were not counted, because the child was pending.
    pending: u64,
    /// Restarts that did not count, since the child had lost a cluster name.
    standby: u64,
    cancelled: u64,
    busy: u64,
    beyond_bound: u64,
    gave_up: u64,
    auto_shutdown: u64,
    not_begun: u64,
    told_to_end: u64,
    /// How many of the requested shutdowns interrupted an operation.
    cut_short: u64,
}

// promise: supervisor.otp
#[test]
fn decisions_are_those_of_an_independent_model_of_otp() {
    compare_traces(1_000);
}

#[test]
#[ignore = "slow"]
fn decisions_are_those_of_an_independent_model_of_otp_in_many_traces() {
    compare_traces(TRACES);
}

fn compare_traces(traces_default: u64) {
    let traces = std::env::var("STARLINGS_TRACES").ok().and_then(|traces| traces.parse().ok());
    let mut figures: [Figures; 4] = Default::default();
    for seed in 0..traces.unwrap_or(traces_default) {
        let which = (seed % 4) as usize;
        compare(seed, STRATEGIES[which], &mut figures[which]);
    }
    for (strategy, figures) in STRATEGIES.iter().zip(figures) {
        writeln!(std::io::stderr(), "{strategy:?}: {figures:?}").unwrap();
        let Figures { traces, with_otp, with_independent, with_both, .. } = figures;
        assert_eq!(
            traces,
            with_otp + with_independent - with_both,
            "each trace is compared with at least one model"
        );
        let tried = [
            figures.restarts,
            figures.pending,
            figures.standby,
            figures.cancelled,
            figures.busy,
            figures.beyond_bound,
            figures.gave_up,
            figures.auto_shutdown,
            figures.told_to_end,
            figures.cut_short,
        ];
        assert!(tried.iter().all(|count| *count > 0), "every case must be exercised");
    }
}

fn compare(seed: u64, strategy: Strategy, figures: &mut Figures) {
    let mut random = Random(seed);
    let setup = Setup::random(strategy, &mut random);
    let mut world = World::new(&setup, random);
    world.run();
    let one_at_a_time = world.is_one_at_a_time();
    let cut_short = world.is_cut_short();
    let (ours, log) = world.into_report();
    figures.count(&ours, &log);
    figures.cut_short += u64::from(cut_short);
    let with_otp = strategy.is_grouped() || one_at_a_time;
    let with_independent = !strategy.is_grouped();
    figures.with_otp += u64::from(with_otp);
    figures.with_independent += u64::from(with_independent);
    figures.with_both += u64::from(with_otp && with_independent);
    let otp = with_otp.then(|| Otp::new(&setup, log.clone()).run());
    let independent = with_independent.then(|| Independent::new(&setup, log.clone()).run());
    for (model, theirs) in [("otp", otp), ("independent", independent)] {
        let Some(theirs) = theirs else { continue };
        let History { mut report, restarts, pending, standby, differs } = theirs;
        if report.ended.is_some() {
            for request in log.requests() {
                report.answers.entry(request).or_insert(Answered::Ending);
            }
        }
        let same = differs.is_none() && ours == report;
        let trace = format_args!("{model}, seed {seed}, {setup:#?}\n{log}");
        assert!(same, "ours: {ours:#?}\nmodel: {report:#?}\n{differs:?}\n{trace}");
        if model == "independent" || !with_independent {
            figures.restarts += restarts;
            figures.pending += pending;
            figures.standby += standby;
        }
    }
}

impl Figures {
    fn count(&mut self, ours: &Report, log: &Log) {
        let answered = |what| ours.answers.values().filter(|answer| **answer == what).count();
        self.traces += 1;
        self.entries += log.steps();
        let cancelled = ours.ops.iter().filter(|op| matches!(op, Op::Cancel(..)));
        self.cancelled += cancelled.count() as u64;
        self.busy += answered(Answered::Busy) as u64;
        self.beyond_bound += answered(Answered::MaxChildren) as u64;
        match ours.ended {
            Some(ExitCause::Intensity) => self.gave_up += 1,
            Some(ExitCause::AutoShutdown) => self.auto_shutdown += 1,
            Some(ExitCause::StartFailed) => self.not_begun += 1,
            Some(ExitCause::Asked) => self.told_to_end += 1,
            Some(ExitCause::BadSpec) | None => {}
        }
    }
}
