//! The properties of membership, as its users observe them.
//!
//! | property | source |
//! |---|---|
//! | a member's ups and downs alternate; incarnations never decrease | docs/contributing/protocol/membership.md |
//! | a verdict has two accusers, who have accused that same incarnation | the same; Orleans, two votes |
//! | one accuser suffices only if it has heard from no member for the duration of a probe | the same |
//! | a member reported as left has left; one reported as superseded has a later incarnation | the same |
//! | a dead incarnation reappears only through its own refutation, if new to the observer | the same, invariant |
//! | every member sees every crash, in a bounded time | SWIM, completeness |
//! | no running, reachable member is declared down (counted, not asserted) | SWIM, accuracy |

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_runtime::{NodeId, NodeInstance};

use crate::proto::membership::{Output, Reason, State};

/// The shortest duration of a probe, with the default settings.
const PROBE: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Clone)]
struct IncarnationRecord {
    /// When the incarnation stopped, if it has, and whether it left gracefully.
    ended: Option<(Duration, bool)>,
    /// The incarnation's latest refutation number.
    refutation: u32,
}

#[derive(Debug)]
pub(crate) struct Oracle {
    /// All incarnations of each host, starting with incarnation 1.
    records: Vec<Vec<IncarnationRecord>>,
    /// For each observer and subject, the incarnation that the observer considers up, or 0.
    up: Vec<Vec<u64>>,
    /// For each observer and subject, the last incarnation that was reported down, and up to which refutation number.
    down: Vec<Vec<(u64, u32)>>,
    accused: BTreeSet<(usize, usize, u64)>,
    /// When each observer last heard from a member that it considers up.
    heard: Vec<Duration>,
    /// The time from a crash to each observer's verdict.
    pub(crate) detections: Vec<Duration>,
    /// The verdicts on running incarnations, as `(subject, observer)`.
    pub(crate) false_verdicts: Vec<(usize, usize)>,
    pub(crate) accusations: u64,
    pub(crate) ups: u64,
    /// Set for runs that do not require two accusers.
    pub(crate) may_judge_alone: bool,
}

impl Oracle {
    pub(crate) fn new(len: usize) -> Self {
        Self {
            records: vec![Vec::new(); len],
            up: vec![vec![0; len]; len],
            down: vec![vec![(0, 0); len]; len],
            accused: BTreeSet::new(),
            heard: vec![Duration::ZERO; len],
            detections: Vec::new(),
            false_verdicts: Vec::new(),
            accusations: 0,
            ups: 0,
            may_judge_alone: false,
        }
    }

    pub(crate) fn started(&mut self, host: usize, incarnation: u64) {
        self.records[host].push(IncarnationRecord::default());
        assert_eq!(self.records[host].len() as u64, incarnation);
        self.up[host].fill(0);
        self.down[host].fill((0, 0));
    }

    pub(crate) fn ended(&mut self, now: Duration, host: usize, has_left: bool) {
        if let Some(record) = self.records[host].last_mut() {
            record.ended.get_or_insert((now, has_left));
        }
        if !has_left {
            self.up[host].fill(0);
        }
    }

    pub(crate) fn note_refutation(&mut self, host: usize, refutation: u32) {
        if let Some(record) = self.records[host].last_mut() {
            record.refutation = refutation;
        }
    }

    /// Records that a datagram has arrived.
    pub(crate) fn heard(&mut self, now: Duration, observer: usize, from: usize) {
        if self.up[observer][from] != 0 {
            self.heard[observer] = now;
        }
    }

    pub(crate) fn observe(
        &mut self,
        now: Duration,
        observer: usize,
        (me, state): (&NodeInstance, &State),
        output: &Output,
    ) -> Result<(), String> {
        let refutation = |member: &NodeInstance| state.refutation_of(&member.node).unwrap_or(0);
        match output {
            Output::Up { member, .. } => self.on_up(observer, member, refutation(member)),
            Output::Suspected { member, accuser } => {
                if *accuser == me.node {
                    self.accusations += 1;
                    self.accused.insert((observer, index(&member.node), member.incarnation.0));
                }
                Ok(())
            }
            Output::Down { member, reason } => {
                self.on_down(now, observer, (member, refutation(member)), reason)
            }
            Output::Superseded { by } => {
                Err(format!("{observer} runs and takes itself for superseded by {by}"))
            }
            Output::Send { .. } | Output::Left => Ok(()),
        }
    }

    fn on_up(
        &mut self,
        observer: usize,
        member: &NodeInstance,
        refutation: u32,
    ) -> Result<(), String> {
        let (subject, incarnation) = (index(&member.node), member.incarnation.0);
        let what = format!("{observer} has {subject}, incarnation {incarnation}, up");
        let up = &mut self.up[observer][subject];
        if *up != 0 {
            return Err(format!("{what}, and has it up already as incarnation {up}"));
        }
        *up = incarnation;
        self.ups += 1;
        let (down, down_up_to) = self.down[observer][subject];
        if incarnation < down {
            return Err(format!("{what} after incarnation {down}"));
        }
        let IncarnationRecord { ended, refutation: last } = *self.record(subject, incarnation)?;
        let is_news = down_up_to < refutation && refutation <= last;
        if incarnation == down && ended.is_some() && !is_news {
            let numbers = format!("{refutation} of {last}, down up to {down_up_to}");
            return Err(format!("{what} again after its end: {ended:?}, refutation {numbers}"));
        }
        Ok(())
    }

    fn on_down(
        &mut self,
        now: Duration,
        observer: usize,
        (member, refutation): (&NodeInstance, u32),
        reason: &Reason,
    ) -> Result<(), String> {
        let (subject, incarnation) = (index(&member.node), member.incarnation.0);
        let what =
            format!("{observer} has {subject}, incarnation {incarnation}, down for {reason:?}");
        let members = 1 + self.up[observer].iter().filter(|incarnation| **incarnation != 0).count();
        let up = std::mem::take(&mut self.up[observer][subject]);
        if up != incarnation {
            return Err(format!("{what}, and has incarnation {up} up"));
        }
        // Only a verdict can be refuted.
        let up_to = if matches!(reason, Reason::Verdict { .. }) { refutation } else { u32::MAX };
        self.down[observer][subject] = (incarnation, up_to);
        let ended = self.record(subject, incarnation)?.ended;
        match reason {
            Reason::Left if ended.is_some_and(|(_, left)| left) => Ok(()),
            Reason::Left => Err(format!("{what}, and it has not left")),
            Reason::Superseded { by } if by.0 > incarnation => self.record(subject, by.0).map(drop),
            Reason::Superseded { .. } => Err(what),
            Reason::Verdict { accusers } => {
                let is_alone = self.heard[observer] + PROBE <= now;
                let least = if members >= 3 && !self.may_judge_alone && !is_alone { 2 } else { 1 };
                self.check_accusers(least, &what, (subject, incarnation), accusers)?;
                match ended {
                    Some((since, _)) => self.detections.push(now - since),
                    None => self.false_verdicts.push((subject, observer)),
                }
                Ok(())
            }
        }
    }

    fn check_accusers(
        &self,
        least: usize,
        what: &str,
        (subject, incarnation): (usize, u64),
        accusers: &[NodeId],
    ) -> Result<(), String> {
        let distinct: BTreeSet<_> = accusers.iter().map(index).collect();
        if distinct.len() < least || distinct.len() != accusers.len() {
            return Err(format!("{what}, which takes {least} accusers"));
        }
        for accuser in distinct {
            if accuser == subject || !self.accused.contains(&(accuser, subject, incarnation)) {
                return Err(format!("{what}, and {accuser} has not accused it"));
            }
        }
        Ok(())
    }

    /// Checks that every running host considers exactly the running hosts up.
    pub(crate) fn agreement(&self) -> Result<(), String> {
        let running: Vec<_> = self.records.iter().map(|records| running(records)).collect();
        for (observer, own) in running.iter().enumerate() {
            if *own == 0 {
                continue;
            }
            for (subject, incarnation) in running.iter().enumerate() {
                let up = self.up[observer][subject];
                if subject != observer && up != *incarnation {
                    return Err(format!(
                        "{observer} has incarnation {up} of {subject} up, not {incarnation}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Counts the hosts that consider `subject` up.
    pub(crate) fn who_sees(&self, subject: usize) -> usize {
        self.up.iter().filter(|seen| seen[subject] != 0).count()
    }

    fn record(&self, host: usize, incarnation: u64) -> Result<&IncarnationRecord, String> {
        let record = incarnation.checked_sub(1).and_then(|at| usize::try_from(at).ok());
        let record = record.and_then(|at| self.records[host].get(at));
        record.ok_or_else(|| format!("{host} has no incarnation {incarnation}"))
    }
}

fn running(records: &[IncarnationRecord]) -> u64 {
    match records.last() {
        Some(record) if record.ended.is_none() => records.len() as u64,
        _ => 0,
    }
}

fn index(node: &NodeId) -> usize {
    node.name().strip_prefix('n').and_then(|number| number.parse().ok()).unwrap_or(usize::MAX)
}
