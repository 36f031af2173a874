//! The record of all requests to the nodes, with their answers.

use std::collections::BTreeMap;
use std::sync::Mutex;

use serde::Serialize;
use starlings_processes::teller::{Answer, Ask, Outcome};

/// A request and its answer. Moments are ticks of a logical clock that never shows the same value twice.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Operation {
    pub(super) node: usize,
    /// The moment before the request was sent, which is also its number.
    pub(super) began: i64,
    /// The moment after the answer arrived. If none arrived, the answer is `Unknown`.
    pub(super) ended: Option<i64>,
    pub(super) ask: Ask,
    #[serde(flatten)]
    pub(super) outcome: Outcome,
}

#[derive(Default)]
pub(super) struct History(Mutex<Recorded>);

#[derive(Default)]
struct Recorded {
    clock: i64,
    /// The operations by request number.
    operations: BTreeMap<i64, Operation>,
}

impl History {
    /// Advances the clock, and returns the new moment.
    pub(super) fn tick(&self) -> i64 {
        let mut recorded = self.0.lock().unwrap();
        recorded.clock += 1;
        recorded.clock
    }

    /// Records a request that is about to be sent, and returns its number.
    pub(super) fn begin(&self, node: usize, ask: Ask) -> i64 {
        let began = self.tick();
        let operation =
            Operation { node, began, ended: None, ask, outcome: Answer::Unknown.into() };
        self.0.lock().unwrap().operations.insert(began, operation);
        began
    }

    pub(super) fn end(&self, number: i64, outcome: Outcome) {
        let ended = self.tick();
        let mut recorded = self.0.lock().unwrap();
        let operation = recorded.operations.get_mut(&number).unwrap();
        operation.ended = Some(ended);
        operation.outcome = outcome;
    }

    /// The requests that still wait for an answer.
    pub(super) fn pending(&self) -> Vec<Operation> {
        let recorded = self.0.lock().unwrap();
        recorded.operations.values().filter(|it| it.ended.is_none()).cloned().collect()
    }

    /// All operations, in the order in which they began.
    pub(super) fn operations(&self) -> Vec<Operation> {
        self.0.lock().unwrap().operations.values().cloned().collect()
    }

    /// How often each kind of request got each kind of answer.
    pub(super) fn counts(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for Operation { ask, outcome, .. } in self.0.lock().unwrap().operations.values() {
            let ask = if let Ask::Read { source, .. } = ask {
                format!("Read {source:?}")
            } else {
                variant(ask)
            };
            let answer = if let Answer::Refused(reason) = &outcome.answer {
                format!("Refused {reason}")
            } else {
                variant(&outcome.answer)
            };
            let settled = if outcome.was_settled { ", from settle" } else { "" };
            *counts.entry(format!("{ask}: {answer}{settled}")).or_default() += 1;
        }
        counts
    }
}

fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
