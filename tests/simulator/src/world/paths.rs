//! The simulated network: delays, losses, rules that cut paths, and sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::NodeInstance;

use super::random::Random;

/// The network conditions on paths that no rule cuts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkConditions {
    /// The lowest one-way latency.
    pub latency_min: Duration,
    /// The highest one-way latency.
    pub latency_max: Duration,
    /// Whether messages arrive in order until their session ends. Otherwise each message may be delayed, duplicated or
    /// lost independently, and may even arrive after its session has ended.
    pub ordered: bool,
    /// Whether unordered messages can still arrive after their session has ended.
    pub outlives: bool,
    /// How many of every thousand messages are lost. Ignored if `ordered` is set.
    pub loss_permille: u32,
    /// How many of every thousand messages are duplicated. Ignored if `ordered` is set.
    pub duplication_permille: u32,
    /// Whether the machines are told of sessions (`NodeUp`, `NodeDown`).
    pub announced: bool,
    /// The longest time that a node takes to detect that a session has ended.
    pub detection_max: Duration,
}

impl NetworkConditions {
    /// Sessions with the guarantees of the real transport.
    #[must_use]
    pub fn sessions(random: &mut Random) -> Self {
        Self {
            latency_min: Duration::from_micros(100),
            latency_max: Duration::from_millis(1 + random.below(80)),
            ordered: true,
            outlives: false,
            loss_permille: 0,
            duplication_permille: 0,
            announced: true,
            detection_max: Duration::from_millis(1 + random.below(3_000)),
        }
    }

    /// Worse than the real transport: sessions are announced, but messages are reordered, duplicated and lost.
    #[must_use]
    pub fn lossy(random: &mut Random) -> Self {
        Self {
            latency_max: Duration::from_millis(1 + random.below(2_000)),
            ordered: false,
            outlives: true,
            loss_permille: u32::try_from(random.below(300)).unwrap_or(0),
            duplication_permille: u32::try_from(random.below(200)).unwrap_or(0),
            ..Self::sessions(random)
        }
    }

    /// Messages are lost, duplicated and delayed, but never outlive their session. A service loses messages in this way
    /// when its server restarts, and the real transport never delivers a message after its session has ended.
    #[must_use]
    pub fn careless(random: &mut Random) -> Self {
        Self { outlives: false, ..Self::lossy(random) }
    }

    /// Plain datagrams: the machines are not told of sessions.
    #[must_use]
    pub fn datagrams(random: &mut Random) -> Self {
        Self { announced: false, ..Self::lossy(random) }
    }
}

/// The effect of a rule on a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The message passes, regardless of later rules.
    Pass,
    /// The message is dropped, and any session on that path ends.
    Cut,
}

/// A firewall rule. The first rule that matches a message decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The senders that the rule matches.
    pub from: BTreeSet<usize>,
    /// The receivers that the rule matches.
    pub to: BTreeSet<usize>,
    /// The effect on matching messages.
    pub verdict: Verdict,
}

/// One session of a pair of nodes; side 0 is the node with the lower index.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) number: u64,
    /// The incarnations on both sides.
    pub(super) incarnations: [NodeInstance; 2],
    /// When each side learns of the session.
    pub(super) up_at: [Duration; 2],
    pub(super) up: [bool; 2],
    /// Whether the session has ended. Nothing more can be sent, but messages in flight may still arrive.
    pub(super) ended: bool,
    /// Whether each side knows that the session has ended.
    pub(super) told: [bool; 2],
    /// When the last message towards each side arrives.
    pub(super) last_arrival: [Duration; 2],
}

impl Session {
    /// Whether `side` can send in this session.
    fn is_open(&self, side: usize) -> bool {
        !self.ended && self.up.get(side) == Some(&true)
    }
}

/// The paths of a world.
#[derive(Debug)]
pub(super) struct Paths {
    pub(super) conditions: NetworkConditions,
    pub(super) rules: Vec<Rule>,
    pub(super) sessions: BTreeMap<(usize, usize), Session>,
    pub(super) sessions_made: u64,
}

/// Returns the key of a pair of nodes, and the side of `of` in it.
pub(super) fn pair(of: usize, other: usize) -> ((usize, usize), usize) {
    if of < other { ((of, other), 0) } else { ((other, of), 1) }
}

impl Paths {
    pub(super) fn new(conditions: NetworkConditions) -> Self {
        Self { conditions, rules: Vec::new(), sessions: BTreeMap::new(), sessions_made: 0 }
    }

    /// Whether a rule cuts the path from one node to another.
    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.rules
            .iter()
            .find(|rule| rule.from.contains(&from) && rule.to.contains(&to))
            .is_some_and(|rule| rule.verdict == Verdict::Cut)
    }

    /// Whether the path is open in both directions, as a session requires.
    pub(super) fn is_whole(&self, (low, high): (usize, usize)) -> bool {
        !self.is_cut(low, high) && !self.is_cut(high, low)
    }

    /// Returns the arrival times of a message that is sent at `now`: none, one or two.
    pub(super) fn arrivals(
        &mut self,
        now: Duration,
        (from, to): (usize, usize),
        random: &mut Random,
    ) -> Vec<(Duration, Option<u64>)> {
        let (least, most) = (self.conditions.latency_min, self.conditions.latency_max);
        let arrival = now + random.between(least, most);
        if !self.conditions.ordered {
            let session = self.sessions.get(&pair(to, from).0).map(|session| session.number);
            let session = session.filter(|_| !self.conditions.outlives);
            if session.is_none() && !self.conditions.outlives {
                return Vec::new();
            }
            let lost = random.chance(self.conditions.loss_permille);
            let doubled = random.chance(self.conditions.duplication_permille);
            let again = now + random.between(least, most * 4);
            return match (lost || self.is_cut(from, to), doubled) {
                (true, _) => Vec::new(),
                (false, false) => vec![(arrival, session)],
                (false, true) => vec![(arrival, session), (again, session)],
            };
        }
        let (key, side) = pair(to, from);
        let Some(session) = self.sessions.get_mut(&key).filter(|s| s.is_open(1 - side)) else {
            return Vec::new();
        };
        let [low, high] = &mut session.last_arrival;
        let last = if side == 0 { low } else { high };
        let [low_up, high_up] = session.up_at;
        let up_at = if side == 0 { low_up } else { high_up };
        *last = arrival.max(*last).max(up_at);
        vec![(*last, Some(session.number))]
    }
}
