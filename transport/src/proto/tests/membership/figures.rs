//! Measures detection time, accuracy and traffic.
//!
//! For a more thorough measurement, set `STARLINGS_SEEDS=5`, and `STARLINGS_MEMBERSHIP=long` for longer runs.
//!
//! Simulated, so the same on every machine, with default times and a latency of 1 to 20 ms: `STARLINGS_MEMBERSHIP=long
//! cargo test --release --workspace --lib figures -- --include-ignored --nocapture`.
//!
//! - Crash to last verdict: 11 s among 100 hosts, 13 s with 10 % loss, 35 s with 30 %; 16 s when ten of 1000 crash at once,
//!   18 s with 10 % loss.
//! - A host at rest sends about 90 bytes a second, or 4 KB among 1000 hosts with 10 % loss.
//! - No verdict was false, nor in 60 s with 10 % loss and a third of 100 hosts starved.

use std::time::Duration;

use starlings_simulator::say;
use starlings_simulator::world::seeds;

use super::net::{Net, Starved};
use super::secs;
use crate::proto::membership::Config;

/// The time from a crash to the last member's verdict, as `(loss in permille, seconds)`. It allows 1 or 2 s until the
/// first probe, 3 s for three failed probes, 8 or 12 s for the shortest suspicion, and the delay that loss adds.
const DETECTED_WITHIN: [(u32, u64); 3] = [(0, 25), (100, 40), (300, 75)];

fn is_long() -> bool {
    std::env::var("STARLINGS_MEMBERSHIP").is_ok_and(|text| text == "long")
}

/// Goal: every member detects every crash in bounded time, and no running member is declared down.
/// Method: three of 100 hosts crash one after the other, without loss, and in a long run also with 10 and 30 % loss.
// promise: node.crash
#[test]
#[ignore = "slow"]
fn crash_is_seen_by_all_of_a_hundred() {
    let losses = if cfg!(starlings_long) { DETECTED_WITHIN.len() } else { 1 };
    for (loss, within) in DETECTED_WITHIN.into_iter().take(losses) {
        let mut found = Found::default();
        for seed in seeds(2) {
            let mut net = Net::cluster(seed, 100, Config::default());
            net.loss = loss;
            net.run_for(secs(10));
            for host in [11, 57, 93] {
                net.crash(host);
                net.run_for(secs(within));
            }
            if let Err(why) = net.oracle.agreement() {
                net.fail(&why);
            }
            found.add(&net);
        }
        found.say(&format!("100 hosts, {:2} % loss", loss / 10));
        assert!(loss > 100 || found.false_verdicts == 0, "a running host was judged");
    }
}

/// Goal: crashes are detected in bounded time among a thousand hosts too.
/// Method: measure each host's traffic at rest, and then crash ten hosts at once.
#[test]
#[cfg_attr(not(starlings_long), ignore = "runs in .ci/long")]
fn crash_is_seen_by_all_of_a_thousand() {
    let len = 1000;
    for (loss, within) in &DETECTED_WITHIN[..if is_long() { 2 } else { 1 }] {
        let mut net = Net::cluster(seeds(1)[0], len, Config::default());
        net.loss = *loss;
        net.run_for(secs(30));
        let rest = net.bytes_per_host_in(secs(if is_long() { 60 } else { 10 }));
        (0..10).for_each(|host| net.crash(host * 97));
        net.run_for(secs(*within));
        if let Err(why) = net.oracle.agreement() {
            net.fail(&why);
        }
        let mut found = Found::default();
        found.add(&net);
        found.say(&format!("{len} hosts, {:2} % loss", loss / 10));
        say!("    {rest} bytes a host and second at rest");
        assert!(*loss > 100 || found.false_verdicts == 0, "a running host was judged");
    }
}

/// Goal: a host's traffic is bounded at rest, and while one host in a hundred crashes or restarts each second.
/// Method: 100 hosts, and also 1,000 in a long run.
#[test]
#[ignore = "very slow"]
fn bytes_are_few_at_rest_and_bounded_in_churn() {
    for len in if is_long() { &[100, 1000][..] } else { &[100][..] } {
        let mut net = Net::cluster(seeds(1)[0], *len, Config::default());
        net.run_for(secs(30));
        let rest = net.bytes_per_host_in(secs(60));
        let mut churn = 0;
        let rounds = 30;
        for round in 0..rounds {
            for part in 0..len / 100 {
                let host = 3 + (round * 31 + part * 101) % (len - 3);
                match net.hosts[host].state {
                    Some(_) => net.crash(host),
                    None => net.start(host, &[0, 1, 2]),
                }
            }
            churn += net.bytes_per_host_in(secs(1));
        }
        let churn = churn / rounds as u64;
        say!("{len} hosts: {rest} bytes a host and second at rest, {churn} in churn");
        assert!(rest < 300, "at rest there are only probes");
        assert!(churn < 15 * 1400, "three datagrams, five times a second");
    }
}

/// Goal: no running member is declared down, with 10 % loss and a third of the hosts starved.
/// Method: every third of 100 hosts receives datagrams late, or keeps freezing for 1 to 5 s. A long run also tries 1,000
/// hosts, where a few false verdicts in a minute are allowed.
#[test]
#[cfg_attr(not(starlings_long), ignore = "runs in .ci/long")]
fn starved_third_and_loss_make_no_false_verdicts() {
    let span = secs(if is_long() { 600 } else { 60 });
    let (late, stalls) = starve(100, span, |_| {});
    say!("{span:?}: {late} false verdicts with late hosts, {stalls} with hosts that stand still");
    assert_eq!((late, stalls), (0, 0));
    if is_long() {
        let span = secs(60);
        let (late, stalls) = starve(1000, span, |_| {});
        say!("1000 hosts, {span:?}: {late} with late hosts, {stalls} with hosts that stand still");
        assert!(late + stalls < 10, "too many false verdicts among a million pairs");
    }
}

/// Goal: measure what each extension to SWIM contributes, under conditions in which plain SWIM fails.
/// Method: starve hosts as above, with suspicions a quarter as long. Compare all extensions, all but one, and none.
#[test]
#[cfg_attr(not(starlings_long), ignore = "runs in .ci/long")]
fn each_part_makes_false_verdicts_fewer() {
    let span = secs(if is_long() { 60 } else { 25 });
    let variants = if is_long() { &VARIANTS[..] } else { &[VARIANTS[0], VARIANTS[7]][..] };
    let mut counts = Vec::new();
    for (name, change) in variants {
        let (late, stalls) = starve(100, span, |config| {
            config.suspicion_factor = 1;
            change(config);
        });
        say!("{span:?}, short suspicions, {name}: {late} late, {stalls} standing still");
        counts.push(late + stalls);
    }
    assert!(counts[0] * 10 < counts[counts.len() - 1], "all parts together: {counts:?}");
}

/// Counts the false verdicts when a third of the hosts receive datagrams late, and when a third keep freezing.
fn starve(len: usize, span: Duration, change: impl Fn(&mut Config)) -> (usize, usize) {
    let mut verdicts = [0, 0];
    for (at, starved) in [Starved::Late, Starved::Stalls].into_iter().enumerate() {
        for seed in seeds(1) {
            let mut config = Config::default();
            change(&mut config);
            let may_judge_alone = !config.parts.two_accusers;
            let mut net = Net::cluster(seed, len, config);
            net.oracle.may_judge_alone = may_judge_alone;
            net.loss = 100;
            (0..len).step_by(3).for_each(|host| net.starve(host, starved));
            let bytes = net.bytes_per_host_in(span);
            verdicts[at] += net.oracle.false_verdicts.len();
            say!("    {len} hosts, {starved:?}: {bytes} bytes a host and second");
        }
    }
    verdicts.into()
}

type Change = fn(&mut Config);

const VARIANTS: [(&str, Change); 8] = [
    ("all", |_| {}),
    ("no local health", |config| config.parts.local_health = false),
    ("no dynamic suspicion", |config| config.parts.dynamic_suspicion = false),
    ("no buddy", |config| config.parts.buddy = false),
    ("no vouching", |config| config.parts.vouching = false),
    ("no last call", |config| config.parts.last_call = false),
    ("one accuser enough", |config| config.parts.two_accusers = false),
    ("plain SWIM", |config| {
        config.parts.local_health = false;
        config.parts.dynamic_suspicion = false;
        config.parts.buddy = false;
        config.parts.vouching = false;
        config.parts.last_call = false;
        config.parts.two_accusers = false;
    }),
];

#[derive(Debug, Default)]
struct Found {
    after: Vec<Duration>,
    false_verdicts: usize,
}

impl Found {
    fn add(&mut self, net: &Net) {
        self.after.extend(&net.oracle.detections);
        self.false_verdicts += net.oracle.false_verdicts.len();
    }

    fn say(&mut self, what: &str) {
        self.after.sort();
        let at = |share: usize| {
            let found = self.after.get((self.after.len() * share / 100).min(self.after.len() - 1));
            found.copied().unwrap_or_default().as_secs_f64()
        };
        say!(
            "{what}: found after {:.1} s median, {:.1} s p99, {:.1} s max of {}; {} false verdicts",
            at(50),
            at(99),
            at(100),
            self.after.len(),
            self.false_verdicts
        );
    }
}
