//! The one place where a node records lost messages, failed calls and errors.
//!
//! A reported [`Problem`] is counted by its kind and subject, and becomes an event in the journal. The report `problems`
//! lists the counts. The metrics and the observer's findings are built from that report without knowing the kinds, so a
//! new kind needs no change anywhere else.
//!
//! A `tracing` layer would see every error too, but the program owns the subscriber, may filter events, and may run
//! several nodes.

mod losses;
mod open_call;
#[cfg(test)]
mod tests;

use std::fmt;

pub(crate) use losses::Loss;
pub use open_call::OpenCall;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::diagnostics::journal::{Details, Topic, format_truncated};
use crate::identity::NodeInstance;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::pid::AnyPid;
use crate::proto::retry::WARNING_PAUSE;

/// The number of subjects that are counted separately for one kind. Beyond it, a subject that has been quiet for a
/// while, or else the new one, is added to [`OTHER_SUBJECTS`].
const SUBJECTS_MAX: usize = 64;

/// The subject under which evicted subjects are counted.
const OTHER_SUBJECTS: &str = "other";

/// One or more occurrences of a problem, to be passed to `Node::report_problem`.
#[must_use]
pub struct Problem<'a> {
    topic: Topic,
    kind: &'static str,
    description: &'static str,
    about: &'a str,
    why: &'a dyn fmt::Display,
    count: u64,
    actor: Option<&'a AnyPid>,
    lasting: Option<Lasting>,
    /// Set for a lost message, which is also added to the node's [`Counters`](crate::Counters).
    loss: Option<Loss>,
}

/// How long an error remains in effect, if it is reported only once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lasting {
    /// Until this node restarts.
    UntilRestart,
    /// While this incarnation of a peer is connected.
    WhileConnected(NodeInstance),
}

/// All occurrences of one kind of problem with one subject.
#[derive(Debug, Clone)]
pub struct ProblemSummary {
    /// `Losses`, `Calls`, `Errors` or `Internal`.
    pub topic: Topic,
    /// The kind, from a small fixed set.
    pub kind: &'static str,
    /// What the latest occurrence means, in words.
    pub description: &'static str,
    /// The subject, such as an actor type, a method or a file.
    pub about: String,
    /// The number of occurrences since the node started.
    pub count: u64,
    /// When the first one was reported.
    pub first_at: Instant,
    /// When the latest one was reported.
    pub last_at: Instant,
    /// The serial of the local actor that the latest occurrence concerns.
    pub serial: Option<u64>,
    /// The cause of the latest occurrence; may be empty.
    pub why: String,
    /// Whether the problem is known to be still in effect.
    pub is_lasting: bool,
}

/// The problems of one node, by topic and kind.
#[derive(Debug, Default)]
pub(crate) struct Problems(Mutex<OrdMap<(Topic, &'static str), Vec<Subject>>>);

#[derive(Debug)]
struct Subject {
    summary: ProblemSummary,
    lasting: Option<Lasting>,
    /// When the latest event was written, and the count at that time.
    last_event: Option<(Instant, u64)>,
}

impl<'a> Problem<'a> {
    /// A failure of a part of the node. To log it as well, use [`report_error!`](crate::report_error).
    ///
    /// Report a condition that continues each time that it is noticed, or mark it as [`lasting`](Self::lasting).
    pub fn error(kind: &'static str, about: &'a str, why: &'a dyn fmt::Display) -> Self {
        Self::new(Topic::Errors, kind, about, why)
    }

    /// Messages or events that a service has lost. `about` is their type, or the node that they came from.
    pub fn loss(kind: &'static str, about: &'a str, why: &'a dyn fmt::Display) -> Self {
        Self::new(Topic::Losses, kind, about, why)
    }

    /// A call that has failed for its caller. `about` is the callee's type, and its method if that is known.
    pub fn failed_call(kind: &'static str, about: &'a str, why: &'a dyn fmt::Display) -> Self {
        Self::new(Topic::Calls, kind, about, why)
    }

    fn new(topic: Topic, kind: &'static str, about: &'a str, why: &'a dyn fmt::Display) -> Self {
        Self {
            topic,
            kind,
            description: "",
            about,
            why,
            count: 1,
            actor: None,
            lasting: None,
            loss: None,
        }
    }

    /// Says in words what the kind means.
    pub fn described(self, description: &'static str) -> Self {
        Self { description, ..self }
    }

    /// Sets the number of occurrences.
    pub fn times(self, count: u64) -> Self {
        Self { count, ..self }
    }

    /// Names the actor that the problem concerns.
    pub fn of(self, actor: &'a AnyPid) -> Self {
        Self { actor: Some(actor), ..self }
    }

    /// Marks an error that remains in effect although it is not reported again.
    pub fn lasting(self, lasting: Lasting) -> Self {
        Self { lasting: Some(lasting), ..self }
    }

    /// Moves the problem to the topic `Internal` if it concerns one of the library's own actors. Their protocols expect
    /// lost messages and failed calls, for example while a node leaves, and retry them.
    pub(crate) fn internal_if(self, is_built_in: bool) -> Self {
        if is_built_in { Self { topic: Topic::Internal, ..self } } else { self }
    }
}

/// Logs a message at the level `error`, and reports it as a [`Problem`](crate::diagnostics::problems::Problem). The library logs
/// errors in no other way.
///
/// The arguments are the node, the problem, the message, and the fields of the log line. A condition that is reported
/// repeatedly can be logged only once, with `is_logged`.
#[doc(hidden)]
#[macro_export]
macro_rules! report_error {
    ($node:expr, $problem:expr, is_logged: $is_logged:expr, $message:literal, $($fields:tt)+) => {{
        if $is_logged {
            ::tracing::error!($($fields)+, $message);
        }
        #[allow(unused_imports, reason = "only a `Node` outside of the runtime needs the trait")]
        use $crate::internal::services::NodeForServices as _;
        $node.report_problem($problem.described($message));
    }};
    ($node:expr, $problem:expr, $message:literal, $($fields:tt)+) => {
        $crate::report_error!($node, $problem, is_logged: true, $message, $($fields)+)
    };
}

impl Node {
    /// Counts a problem, and writes an event unless one was recently written for the same kind and subject.
    #[cold]
    pub(crate) fn report_problem(&self, problem: Problem<'_>) {
        if problem.count == 0 {
            return;
        }
        if let Some(loss) = problem.loss {
            self.counters().note_loss(loss, problem.count);
        }
        if let Some(count) = self.0.problems.add(&problem, Instant::now()) {
            let Problem { topic, kind, about, actor, why, description, .. } = problem;
            let why = Explanation { description, why };
            let details = Details { count, ..Details::default() };
            self.journal().push((topic, kind), &about, actor, &why, details);
        }
    }

    /// Returns the problems that were reported since the node started.
    #[doc(hidden)]
    #[must_use]
    pub fn problems(&self) -> Vec<ProblemSummary> {
        let all = self.0.problems.0.lock();
        let subjects = all.values().flatten();
        let copies: Vec<_> = subjects.map(|it| (it.summary.clone(), it.lasting.clone())).collect();
        drop(all);
        let is_in_effect = |lasting| match lasting {
            Lasting::UntilRestart => true,
            Lasting::WhileConnected(peer) => self.connected_instance(&peer.node) == Some(peer),
        };
        let complete = |(summary, lasting): (_, Option<_>)| ProblemSummary {
            is_lasting: lasting.is_some_and(is_in_effect),
            ..summary
        };
        copies.into_iter().map(complete).collect()
    }
}

impl Problems {
    /// If an event is due, returns the number of occurrences since the previous event.
    fn add(&self, problem: &Problem<'_>, now: Instant) -> Option<u64> {
        let mut all = self.0.lock();
        let subjects = all.entry((problem.topic, problem.kind)).or_default();
        let Subject { summary, lasting, last_event } = subject_of(subjects, problem, now)?;
        summary.count += problem.count;
        summary.last_at = now;
        summary.description = problem.description;
        summary.serial = problem.actor.filter(|pid| pid.is_local()).map(AnyPid::serial);
        summary.why = format_truncated(std::mem::take(&mut summary.why), problem.why);
        lasting.clone_from(&problem.lasting);
        if last_event.is_some_and(|(at, _)| now < at + WARNING_PAUSE) {
            return None;
        }
        let before = last_event.replace((now, summary.count));
        Some(summary.count - before.map_or(0, |(_, count)| count))
    }
}

/// Finds or adds the subject of a problem.
fn subject_of<'a>(
    subjects: &'a mut Vec<Subject>,
    problem: &Problem<'_>,
    now: Instant,
) -> Option<&'a mut Subject> {
    let position = |subjects: &[Subject], about: &str| {
        subjects.iter().position(|subject| subject.summary.about == about)
    };
    if let Some(index) = position(subjects, problem.about) {
        return subjects.get_mut(index);
    }
    let mut about = format_truncated(String::new(), &problem.about);
    if position(subjects, &about).is_none()
        && subjects.len() >= SUBJECTS_MAX
        && !evict_quiet(subjects, now)
    {
        OTHER_SUBJECTS.clone_into(&mut about);
    }
    if let Some(index) = position(subjects, &about) {
        return subjects.get_mut(index);
    }
    let summary = ProblemSummary {
        topic: problem.topic,
        kind: problem.kind,
        description: problem.description,
        about,
        count: 0,
        first_at: now,
        last_at: now,
        serial: None,
        why: String::new(),
        is_lasting: false,
    };
    subjects.push(Subject { summary, lasting: None, last_event: None });
    subjects.last_mut()
}

/// Adds the count of the least recently reported subject to [`OTHER_SUBJECTS`], so that the kind's total never falls.
///
/// Returns `false` if all subjects are recent or lasting. Evicting a recent one would let it write another event at once.
fn evict_quiet(subjects: &mut Vec<Subject>, now: Instant) -> bool {
    let is_other = |subject: &Subject| subject.summary.about == OTHER_SUBJECTS;
    let is_quiet = |subject: &Subject| {
        subject.summary.last_at + WARNING_PAUSE <= now
            && subject.lasting.is_none()
            && !is_other(subject)
    };
    let quiet = subjects.iter().enumerate().filter(|(_, subject)| is_quiet(subject));
    let Some((index, _)) = quiet.min_by_key(|(_, subject)| subject.summary.last_at) else {
        return false;
    };
    let mut evicted = subjects.remove(index);
    if let Some(other) = subjects.iter_mut().find(|subject| is_other(subject)) {
        other.summary.count += evicted.summary.count;
        other.summary.first_at = other.summary.first_at.min(evicted.summary.first_at);
    } else {
        OTHER_SUBJECTS.clone_into(&mut evicted.summary.about);
        subjects.push(evicted);
    }
    true
}

/// The text of a problem's event: what its kind means, and its cause.
struct Explanation<'a> {
    description: &'static str,
    why: &'a dyn fmt::Display,
}

impl fmt::Display for Explanation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The cause comes first, because the journal truncates long texts.
        match (self.why.to_string().as_str(), self.description) {
            (text, "") | ("", text) => f.write_str(text),
            (why, description) => write!(f, "{why} ({description})"),
        }
    }
}

impl fmt::Debug for Problem<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Problem").field("kind", &self.kind).finish_non_exhaustive()
    }
}
