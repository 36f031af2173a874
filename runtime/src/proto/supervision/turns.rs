//! Which standby starts a child whose cluster name is free, and when.
//!
//! The supervisors that have a child of one name are its candidates. Each publishes its [`Standing`], and all put
//! them in the same order: by standing, then by a hash of name and node. A candidate with k others before it starts
//! the child once the name has been free for k turns. No message is exchanged for that.
//!
//! The slots of keyed actors are taken by the same rules.
//!
//! Invariant: of candidates that see the same others, and see the name become free less than a turn apart, one
//! starts the child. If two do, the names decide which stays.
//!
//! Source: ours; the order is that of rendezvous hashing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::standby;
use crate::pid::AnyPid;

/// How long a candidate waits for each one before it. 2 s: nodes notice a silent one up to that far apart.
const TURN: Duration = Duration::from_secs(2);

/// How much longer all wait if the node of the owner was lost. 1 s: after a reset, sessions are back within 250 ms,
/// and the owner with them.
const LOST_WAIT: Duration = Duration::from_secs(1);

/// How long a new standby starts nothing. 250 ms: until the others know of it, one of them may take itself for the
/// first.
const NEW_WAIT: Duration = Duration::from_millis(250);

/// Shortest and longest time between two looks while the name is free: candidates may leave, or step back.
const LOOK_MIN: Duration = Duration::from_millis(2);
const LOOK_MAX: Duration = Duration::from_millis(100);

/// Time between two looks at a name that is in doubt.
const DOUBT_LOOK: Duration = Duration::from_millis(200);

/// What a candidate says of itself. Greater ones come first. The numbers are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Its last start failed, or its child runs on without the name.
    Unfit = 10,
    /// Neither of the others.
    Ready = 20,
    /// Its child had the name last, and is restarted by its own rules.
    Holder = 30,
}

/// What a supervisor sees of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sight {
    /// Its own child has it.
    Own,
    /// Another actor has it, though its own child runs.
    Displaced,
    /// Another actor has it.
    Taken,
    /// Nobody is seen to have it, and its last owner may still run.
    InDoubt,
    /// Nobody has it.
    Free {
        /// The candidates before this one: see [`Turns::rank`].
        rank: u32,
        /// Whether the node of the last owner was lost.
        is_lost: bool,
    },
}

/// The children of one supervisor for which it is a candidate.
#[derive(Debug)]
pub struct Turns<K> {
    turns: BTreeMap<K, Turn>,
    looks: BTreeSet<(Duration, K)>,
}

#[derive(Debug)]
struct Turn {
    standing: Standing,
    /// When the turn of the first candidate begins; `None` unless the name was free at the last look.
    first_at: Option<Duration>,
    /// Starts in a row that failed.
    failures: u32,
    not_before: Duration,
    look_at: Option<Duration>,
}

impl<K> Default for Turns<K> {
    fn default() -> Self {
        Self { turns: BTreeMap::new(), looks: BTreeSet::new() }
    }
}

impl Turns<()> {
    /// How many of the candidates, with the standings that they have published, come before `me`.
    #[must_use]
    pub fn rank(name: &str, me: (&AnyPid, Standing), all: &[(AnyPid, u8)]) -> u32 {
        let weight = Self::weights(name);
        let own = weight(me.0, me.1 as u8);
        let before = all.iter().filter(|(pid, its)| pid != me.0 && weight(pid, *its) > own);
        u32::try_from(before.count()).unwrap_or(u32::MAX)
    }

    /// Gives the weight of a candidate with a standing. The heaviest one comes first.
    pub fn weights(name: &str) -> impl Fn(&AnyPid, u8) -> (u8, u64, u64) + use<> {
        let seed = xxh3_64(name.as_bytes());
        move |pid, standing| {
            (standing, xxh3_64_with_seed(pid.node().as_str().as_bytes(), seed), pid.serial())
        }
    }
}

impl<K: Ord + Copy> Turns<K> {
    /// Makes the supervisor a candidate, unless it is one.
    pub fn enter(&mut self, now: Duration, key: K) {
        let (standing, not_before) = (Standing::Ready, now + NEW_WAIT);
        let turn = Turn { standing, first_at: None, failures: 0, not_before, look_at: None };
        self.turns.entry(key).or_insert(turn);
    }

    /// The supervisor is no candidate any more.
    pub fn leave(&mut self, key: K) {
        self.set_look(key, None);
        self.turns.remove(&key);
    }

    /// What the candidate is to publish.
    #[must_use]
    pub fn standing(&self, key: K) -> Option<Standing> {
        self.turns.get(&key).map(|turn| turn.standing)
    }

    /// The name has changed its owner. If it is free at the next look, the turns begin anew.
    pub fn note_changed(&mut self, key: K) {
        if let Some(turn) = self.turns.get_mut(&key) {
            turn.first_at = None;
        }
    }

    /// The child has started.
    pub fn note_started(&mut self, key: K) {
        if let Some(turn) = self.turns.get_mut(&key) {
            (turn.standing, turn.failures) = (Standing::Holder, 0);
        }
    }

    /// The child did not start. Its supervisor steps behind the others, and pauses.
    pub fn note_failed(&mut self, now: Duration, key: K) {
        if let Some(turn) = self.turns.get_mut(&key) {
            turn.not_before = now + standby::backoff().delay(turn.failures, 0.0);
            (turn.standing, turn.failures) = (Standing::Unfit, turn.failures.saturating_add(1));
        }
    }

    /// Takes a look at a name. Returns whether it is the turn of this supervisor.
    pub fn look(&mut self, now: Duration, key: K, sight: Sight) -> bool {
        let Some(turn) = self.turns.get_mut(&key) else { return false };
        let pause_max = standby::backoff().max;
        let Sight::Free { rank, is_lost } = sight else {
            // Not at once: candidates whose starts all fail see each other have the name for a moment.
            if turn.not_before + pause_max <= now {
                turn.failures = 0;
            }
            turn.standing = match sight {
                Sight::Own => Standing::Holder,
                Sight::Taken | Sight::InDoubt if turn.failures == 0 => Standing::Ready,
                Sight::Taken | Sight::InDoubt | Sight::Displaced | Sight::Free { .. } => {
                    Standing::Unfit
                }
            };
            if sight == Sight::InDoubt {
                // The lost node may be back at the next look, and its claims still on their way.
                turn.not_before = turn.not_before.max(now + LOST_WAIT);
            }
            turn.first_at = None;
            self.set_look(key, (sight == Sight::InDoubt).then_some(now + DOUBT_LOOK));
            return false;
        };
        let first_at = *turn.first_at.get_or_insert(if is_lost { now + LOST_WAIT } else { now });
        let due = turn.not_before.max(first_at + TURN * rank);
        let next = match now.checked_sub(due) {
            // The supervisor may be busy with other children.
            Some(late) => now + late.clamp(LOOK_MAX, pause_max),
            None if now < first_at => first_at,
            None => due.min(now + (now - first_at).clamp(LOOK_MIN, LOOK_MAX)),
        };
        self.set_look(key, Some(next));
        due <= now
    }

    /// When the next look is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.looks.first().map(|(at, _)| *at)
    }

    /// The children whose names are to be looked at.
    #[must_use]
    pub fn due(&self, now: Duration) -> Vec<K> {
        self.looks.iter().take_while(|(at, _)| *at <= now).map(|(_, key)| *key).collect()
    }

    fn set_look(&mut self, key: K, at: Option<Duration>) {
        let Some(turn) = self.turns.get_mut(&key) else { return };
        if let Some(before) = std::mem::replace(&mut turn.look_at, at) {
            self.looks.remove(&(before, key));
        }
        self.looks.extend(at.map(|at| (at, key)));
    }
}
