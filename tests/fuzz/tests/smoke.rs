//! The fuzzing that CI runs: the whole corpus, and some inputs derived from it. It needs only a Rust toolchain.
//!
//! `STARLINGS_FUZZ_EXECUTIONS` sets the number of inputs for each target, `STARLINGS_FUZZ_SEED` sets the random seed, and
//! `STARLINGS_FUZZ_TARGET` selects a single target.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use starlings_fuzz::mutate::{Random, mutated};
use starlings_fuzz::{TARGETS, Target, corpus};

/// The default number of new inputs for each target.
const EXECUTIONS: u64 = 100_000;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

fn run(target: &Target, input: &[u8]) {
    if catch_unwind(AssertUnwindSafe(|| (target.run)(input))).is_err() {
        let hex: String = input.iter().map(|byte| format!("{byte:02x}")).collect();
        panic!("{} fails with these {} bytes: {hex}", target.name, input.len());
    }
}

#[expect(clippy::disallowed_methods, reason = "what it reports is real time")]
fn fuzz(target: &Target, executions: u64, seed: u64) {
    let (inputs, begun) = (corpus::inputs(target), Instant::now());
    assert!(!inputs.is_empty(), "{} has no corpus", target.name);
    inputs.iter().for_each(|input| run(target, input));
    let mut random = Random(seed);
    for _ in 0..executions {
        run(target, &mutated(&inputs, &mut random));
    }
    let (name, kept) = (target.name, inputs.len());
    eprintln!("{name}: {kept} kept and {executions} new inputs in {:.1?}", begun.elapsed());
}

#[test]
fn no_input_breaks_a_decoder() {
    let only = std::env::var("STARLINGS_FUZZ_TARGET").ok();
    let executions = number("STARLINGS_FUZZ_EXECUTIONS", EXECUTIONS);
    let seed = number("STARLINGS_FUZZ_SEED", 1);
    let is_wanted = |target: &&Target| only.as_ref().is_none_or(|only| only == target.name);
    std::thread::scope(|scope| {
        let runs: Vec<_> = TARGETS
            .iter()
            .filter(is_wanted)
            .map(|target| scope.spawn(move || fuzz(target, executions, seed)))
            .collect();
        assert!(!runs.is_empty(), "no such target");
        if let Some(failure) = runs.into_iter().find_map(|run| run.join().err()) {
            std::panic::resume_unwind(failure);
        }
    });
}

/// Goal: the targets accept their seeds without errors. Otherwise, a protocol change could silently turn the seeds into
/// noise.
#[test]
fn seeds_are_well_formed() {
    for target in TARGETS {
        assert!(!(target.seeds)().is_empty(), "{}", target.name);
    }
    starlings_fuzz::seeds::check();
}
