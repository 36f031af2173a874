//! Has `adya` check that the operations on lists are strictly serializable, by the list-append method of Jepsen's Elle.
//!
//! Reads through `fresh` or a watch count as read-only transactions. A call to a keyed actor counts as a transaction
//! that appends to one list and reads it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use starlings_processes::teller::{Answer, Ask, Step};

use super::history::Operation;

pub(super) fn check(history: &[Operation]) -> adya::Report {
    let options = adya::Opts {
        models: vec!["strict-serializable".to_owned()],
        timeout: Duration::from_secs(60),
        ..Default::default()
    };
    let history = adya::History::from_json(&to_elle(history)).unwrap();
    adya::check(&history, adya::Workload::ListAppend, &options)
}

/// The history in Elle's JSON format. An event's `index` is its moment. Each operation has a process of its own, since
/// a client does not wait for a late answer.
pub(super) fn to_elle(history: &[Operation]) -> String {
    let mut events = BTreeMap::new();
    for operation in history {
        let steps = steps_of(&operation.ask);
        if steps.is_empty() {
            continue;
        }
        let mut add = |index: i64, kind: &str, lists: &[Vec<i64>]| {
            let value = micro_operations(&steps, lists);
            let process = operation.began;
            let event = json!({"index": index, "type": kind, "f": "txn", "process": process, "value": value});
            events.insert(index, event.to_string());
        };
        add(operation.began, "invoke", &[]);
        let Some(ended) = operation.ended else { continue };
        if let Answer::Lists(lists) = &operation.outcome.answer {
            add(ended, "ok", lists);
        } else if operation.outcome.answer == Answer::Unknown {
            add(ended, "info", &[]);
        } else {
            add(ended, "fail", &[]);
        }
    }
    format!("[\n{}\n]\n", events.into_values().collect::<Vec<_>>().join(",\n"))
}

/// Empty for a request that does not concern lists.
pub(super) fn steps_of(ask: &Ask) -> Vec<Step> {
    match *ask {
        Ask::Transact(ref steps) => steps.clone(),
        Ask::Read { ref keys, .. } => keys.iter().map(|&key| Step::Read { key }).collect(),
        Ask::Enter { key, element } => vec![Step::Append { key, element }, Step::Read { key }],
        Ask::Lock
        | Ask::IsHeld(_)
        | Ask::Sign(_)
        | Ask::SignUnfenced(_)
        | Ask::Unlock(_)
        | Ask::Inspect
        | Ask::Audit
        | Ask::Rewrite
        | Ask::KeepConnected { .. }
        | Ask::SetVoters(_)
        | Ask::Forget(_)
        | Ask::Census => Vec::new(),
    }
}

/// `lists` has the results of the reads, or is empty if they are not known.
fn micro_operations(steps: &[Step], lists: &[Vec<i64>]) -> Vec<Value> {
    let mut lists = lists.iter();
    let convert = |step: &Step| match step {
        Step::Read { key } => json!(["r", key, lists.next()]),
        Step::Append { key, element } => json!(["append", key, element]),
    };
    steps.iter().map(convert).collect()
}

#[test]
fn lost_doubled_and_denied_writes_are_rejected() {
    let verdict = |append: Answer, read: &[i64]| {
        let operation = |began, ask, answer: Answer| Operation {
            node: 0,
            began,
            ended: Some(began + 1),
            ask,
            outcome: answer.into(),
        };
        let steps = |element| Ask::Transact(vec![Step::Append { key: 0, element }]);
        let read = Answer::Lists(vec![read.to_vec()]);
        let history = [
            operation(0, steps(1), Answer::Lists(Vec::new())),
            operation(2, steps(2), append),
            operation(4, Ask::Transact(vec![Step::Read { key: 0 }]), read),
        ];
        check(&history).valid
    };
    let committed = || Answer::Lists(Vec::new());
    let refused = || Answer::Refused("NotCommitted".to_owned());
    assert_eq!(verdict(committed(), &[1, 2]), adya::Valid::True);
    assert_eq!(verdict(refused(), &[1]), adya::Valid::True);
    assert_eq!(verdict(Answer::Unknown, &[1]), adya::Valid::True);
    assert_eq!(verdict(Answer::Unknown, &[1, 2]), adya::Valid::True);
    assert_eq!(verdict(committed(), &[1]), adya::Valid::False, "lost");
    assert_eq!(verdict(committed(), &[2]), adya::Valid::False, "overwritten");
    assert_eq!(verdict(committed(), &[1, 2, 2]), adya::Valid::False, "doubled");
    assert_eq!(verdict(committed(), &[2, 1]), adya::Valid::False, "reordered");
    assert_eq!(verdict(refused(), &[1, 2]), adya::Valid::False, "refused but applied");
}
