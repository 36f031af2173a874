//! The record of a run: which task was polled when. Two runs with one seed must have the same record.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::simulator::TaskOrigin;

/// The first polls of a run that are kept, at 16 bytes each. Later ones only enter the digest.
const POLLS_KEPT_MAX: usize = 4 << 20;

/// The last polls of a run that are kept, to say which tasks were running.
const RECENT_POLLS_MAX: usize = 1000;

/// Tasks are numbered from 0, in the order in which they are spawned.
pub(crate) type TaskId = usize;

/// What a report calls a task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskName {
    /// The node, or "the test".
    pub(crate) owner: Arc<str>,
    pub(crate) origin: TaskOrigin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Poll {
    at_ms: u64,
    task: TaskId,
}

#[derive(Debug, Default)]
pub(crate) struct Record {
    names: Vec<TaskName>,
    first: Vec<Poll>,
    recent: VecDeque<TaskId>,
    polls: u64,
    digest: u64,
}

impl Record {
    pub(crate) fn add_task(&mut self, name: TaskName) -> TaskId {
        self.names.push(name);
        self.names.len() - 1
    }

    pub(crate) fn add_poll(&mut self, at: Duration, task: TaskId) {
        let at_ms = u64::try_from(at.as_millis()).unwrap_or(u64::MAX);
        self.polls += 1;
        self.digest = mix(mix(self.digest, at_ms), task as u64);
        if self.first.len() < POLLS_KEPT_MAX {
            self.first.push(Poll { at_ms, task });
        }
        if self.recent.len() == RECENT_POLLS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(task);
    }

    pub(crate) const fn polls(&self) -> u64 {
        self.polls
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn name(&self, task: TaskId) -> String {
        self.names.get(task).map(ToString::to_string).unwrap_or_default()
    }

    /// Lists the tasks that ran most often at the end, one on each line.
    pub(crate) fn busiest_tasks(&self) -> String {
        let mut counts = OrdMap::<_, usize>::new();
        for name in self.recent.iter().filter_map(|task| self.names.get(*task)) {
            *counts.entry(name).or_default() += 1;
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let mut text =
            format!("The tasks that ran most often in the last {} polls:", self.recent.len());
        for (name, count) in counts.into_iter().take(5) {
            let _ = write!(text, "\n  {count:>5}  {name}");
        }
        text
    }

    /// Describes where a second run with the same seed began to differ from this one, if it did.
    pub(crate) fn first_difference(&self, second: &Self) -> Option<String> {
        let is_same = |index: &usize| match (self.first.get(*index), second.first.get(*index)) {
            (Some(ours), Some(theirs)) => {
                ours == theirs && self.names.get(ours.task) == second.names.get(theirs.task)
            }
            _ => false,
        };
        let kept = self.first.len().max(second.first.len());
        let Some(index) = (0..kept).find(|index| !is_same(index)) else {
            let differs = self.digest != second.digest;
            return differs.then(|| format!("the runs differ after their first {kept} polls"));
        };
        let mut text = format!("the runs first differ at poll {}", index + 1);
        for before in index.saturating_sub(3)..index {
            let _ = write!(text, "\n  in both runs:      {}", self.describe(before));
        }
        let _ = write!(text, "\n  in the first run:  {}", self.describe(index));
        let _ = write!(text, "\n  in the second run: {}", second.describe(index));
        Some(text)
    }

    fn describe(&self, index: usize) -> String {
        match self.first.get(index) {
            Some(Poll { at_ms, task }) => {
                let at = Seconds(Duration::from_millis(*at_ms));
                format!("{at}  {} (task {task})", self.name(*task))
            }
            None => "the run had ended".to_owned(),
        }
    }
}

fn mix(digest: u64, value: u64) -> u64 {
    (digest ^ value).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
}

impl fmt::Display for TaskName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin {
            TaskOrigin::Actor(name) => write!(f, "{}: the actor {name}", self.owner),
            TaskOrigin::Spawned(at) => {
                write!(f, "{}: the task from {}:{}", self.owner, at.file(), at.line())
            }
        }
    }
}

/// Shows a virtual time in seconds, with three decimals.
#[derive(Debug)]
pub(crate) struct Seconds(pub(crate) Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{:.3} s", self.0.as_secs_f64()))
    }
}
