//! The last answer of each node to each query, shared by all who look.
//!
//! A node is asked only when somebody looks, one question at a time for each query, and the more rarely the more the
//! answer has cost it. So ten browsers cost what one does, and a large node is not slowed down by being watched.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use starlings::inspection::{Query, Report, ReportError, Reports};
use starlings::{CallError, Node, NodeExt as _, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// How long an answer is given again at least. 1 s.
const KEPT_MIN: Duration = Duration::from_secs(1);

/// How many times its cost an answer is given again. 75: the three queries of a page that go over all actors take 4 %
/// of a core.
const KEPT_FOR_COSTS: u32 = 75;

/// How long an answer is given again at most, and kept without anybody looking. 120 s.
const KEPT_MAX: Duration = Duration::from_secs(120);

/// How long a node has for an answer. 6 s: it gives up by itself after 5 s.
const ASK_TIME_MAX: Duration = Duration::from_secs(6);

/// Answers that are kept; the one that was looked at longest ago is dropped. Count. A page has some eight for each node.
const ANSWERS_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Answers {
    node: Node,
    /// Taken at the start: a node that has shut down would make new ones.
    reports: Reports,
    is_outside: bool,
    slots: Mutex<BTreeMap<(NodeId, Query), Slot>>,
}

#[derive(Debug)]
struct Slot {
    state: watch::Sender<Known>,
    used: Instant,
}

/// What is known of one query to one node.
#[derive(Debug, Clone, Default)]
pub(crate) struct Known {
    pub(crate) last: Option<Arc<Answer>>,
    /// Since when a question is open.
    pub(crate) asked: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) report: Result<Report, ReportError>,
    pub(crate) at: Instant,
    /// The round trip.
    pub(crate) took: Duration,
    /// The report as the API gives it, once somebody has asked for that.
    pub(crate) json: OnceLock<String>,
    kept_for: Duration,
}

/// A query that is answered, or on its way.
#[derive(Debug)]
pub(crate) struct Asked(watch::Receiver<Known>);

impl Answers {
    pub(crate) fn new(node: &Node, is_outside: bool) -> Self {
        Self { node: node.clone(), reports: Reports::of(node), is_outside, slots: Mutex::default() }
    }

    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) const fn is_outside(&self) -> bool {
        self.is_outside
    }

    /// The nodes that the page shows, in order.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        if self.is_outside {
            return self.node.hidden_nodes();
        }
        let mut nodes = self.node.nodes();
        nodes.push(self.node.name().clone());
        nodes.sort();
        nodes
    }

    /// Asks a node, unless it is being asked or its last answer is still good.
    pub(crate) fn ask(&self, of: &NodeId, query: Query) -> Asked {
        let (now, key) = (Instant::now(), (of.clone(), query));
        let mut slots = self.slots.lock();
        if slots.len() >= ANSWERS_MAX && !slots.contains_key(&key) {
            let oldest = slots.iter().min_by_key(|(_, slot)| slot.used).map(|(key, _)| key.clone());
            oldest.map(|oldest| slots.remove(&oldest));
        }
        let new = || Slot { state: watch::Sender::default(), used: now };
        let slot = slots.entry(key.clone()).or_insert_with(new);
        slot.used = now;
        let Known { last, asked } = slot.state.borrow().clone();
        // The task of a question is gone if the runtime that it ran on is.
        let is_open = asked.is_some_and(|since| now < since + 2 * ASK_TIME_MAX);
        if !is_open && last.as_ref().is_none_or(|last| now >= last.at + last.kept_for) {
            slot.state.send_modify(|known| known.asked = Some(now));
            let (state, answer) = (slot.state.clone(), self.question(key));
            tokio::spawn(async move {
                let answer = Answer::new(answer.await, now, last.as_deref());
                state.send_replace(Known { last: Some(Arc::new(answer)), asked: None });
            });
        }
        Asked(slot.state.subscribe())
    }

    fn question(
        &self,
        (of, query): (NodeId, Query),
    ) -> impl Future<Output = Result<Report, ReportError>> + use<> {
        let (node, reports) = (self.node.clone(), self.reports.clone());
        async move {
            if of == *node.name() {
                return reports.make(query).await;
            }
            let answer = timeout(ASK_TIME_MAX, node.report(&of, query)).await;
            answer.unwrap_or_else(|_| Err(CallError::Timeout.into()))
        }
    }

    /// Frees the answers that nobody looks at.
    pub(crate) async fn drive_expiry(&self) {
        loop {
            tokio::time::sleep(KEPT_MAX).await;
            self.slots.lock().retain(|_, slot| slot.used.elapsed() < KEPT_MAX);
        }
    }
}

impl Answer {
    fn new(report: Result<Report, ReportError>, asked: Instant, before: Option<&Self>) -> Self {
        let cost =
            |report: &Result<Report, _>| report.as_ref().map_or(Duration::ZERO, |it| it.cost);
        // The lesser of two: one answer may have waited for a core.
        let cost = cost(&report).min(before.map_or(Duration::ZERO, |before| cost(&before.report)));
        let at = Instant::now();
        let kept_for = match report {
            // The node may still work on it.
            Err(ReportError::Call(CallError::Timeout)) => ASK_TIME_MAX,
            Ok(_) | Err(_) => cost.saturating_mul(KEPT_FOR_COSTS).clamp(KEPT_MIN, KEPT_MAX),
        };
        Self { report, at, took: at - asked, json: OnceLock::new(), kept_for }
    }
}

impl Asked {
    /// What is known when the answer has come, or the question has been open for so long.
    pub(crate) async fn within(mut self, time: Duration) -> Known {
        let asked = self.0.borrow().asked;
        if let Some(asked) = asked {
            let _ = timeout_at(asked + time, self.0.wait_for(|known| known.asked.is_none())).await;
        }
        self.0.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_kept_the_longer_the_more_two_in_a_row_have_cost() {
        let answer = |ms, before| {
            let mut report = Report::default();
            report.cost = Duration::from_millis(ms);
            Answer::new(Ok(report), Instant::now(), before)
        };
        let (cheap, dear) = (answer(1, None), answer(400, None));
        assert_eq!(dear.kept_for, KEPT_MIN);
        assert_eq!(answer(400, Some(&cheap)).kept_for, KEPT_MIN);
        assert_eq!(answer(400, Some(&dear)).kept_for, Duration::from_secs(30));
        assert_eq!(answer(u64::MAX, Some(&answer(u64::MAX, None))).kept_for, KEPT_MAX);
    }
}
