//! Whether other nodes see a node that this one has lost.
//!
//! ```text
//!   b, has lost a                  c, is connected with a
//!   ── Misses(a) ───────────────▶
//!   ◀───────────────── Sees(a) ──  until c loses a too, or nobody misses a
//! ```
//!
//! Nothing is published while no candidate waits for a name of a lost node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::proto::Input;
use starlings_replication::proto::facts::{Facts, Home};
use starlings_runtime::NodeInstance;

use super::publishers::Publishers;
use super::{Fact, FactKey, MISSED_BY, SIGHTED_BY};
use crate::key::Key;

/// How long a node is missed after the last question about it. 5 s: candidates look at least once a second.
const MISSED_FOR: Duration = Duration::from_secs(5);

type OwnFacts = Facts<FactKey, Fact>;

#[derive(Debug, Default)]
pub(super) struct Sightings {
    /// The nodes that this one misses, and until when.
    missed: BTreeMap<Key, Duration>,
    missing: Publishers,
    seeing: Publishers,
}

impl Sightings {
    /// The nodes that see a lost one. The first call asks them.
    pub(super) fn ask(
        &mut self,
        now: Duration,
        facts: &mut OwnFacts,
        lost: &NodeInstance,
    ) -> impl Iterator<Item = &NodeInstance> {
        let key = key_of(lost);
        if self.missed.insert(key.clone(), now + MISSED_FOR).is_none() {
            // A node that owns too many facts gets no answer.
            let _ = facts.put((MISSED_BY, key.clone()), Some(Fact::Misses(lost.clone())));
        }
        self.seeing.of(&key).collect::<Vec<_>>().into_iter()
    }

    pub(super) fn on_missed(
        &mut self,
        facts: &mut OwnFacts,
        by: &Arc<Home>,
        key: &Key,
        fact: Option<Fact>,
    ) {
        self.missing.set(key, by, fact.is_some());
        if let Some(Fact::Misses(lost)) = fact {
            let sees = facts.home(&lost).is_some();
            self.answer(facts, &key_of(&lost), sees);
        } else if self.missing.of(key).next().is_none() {
            self.answer(facts, key, false);
        }
    }

    pub(super) fn on_sighted(&mut self, by: &Arc<Home>, key: &Key, sees: bool) {
        self.seeing.set(key, by, sees);
    }

    pub(super) fn handle(&mut self, now: Duration, facts: &mut OwnFacts, input: &Input<'_>) {
        match input {
            Input::Up { home, .. } => self.answer(facts, &key_of(home.instance()), true),
            Input::Down(peer) => self.answer(facts, &key_of(peer), false),
            Input::Elapsed => {
                for (key, _) in self.missed.extract_if(.., |_, until| *until <= now) {
                    let _ = facts.put((MISSED_BY, key), None);
                }
            }
            Input::Received { .. } | Input::Refused(_) | Input::Ended(_) | Input::Leaving => {}
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.missed.values().min().copied()
    }

    fn answer(&self, facts: &mut OwnFacts, key: &Key, sees: bool) {
        let is_missed = self.missing.of(key).next().is_some();
        let _ = facts.put((SIGHTED_BY, key.clone()), (sees && is_missed).then_some(Fact::Sees));
    }
}

/// The name of a node has 255 bytes at most, so this is a key.
fn key_of(node: &NodeInstance) -> Key {
    Key::of(&format!("{}#{}", node.node, node.incarnation.0))
}
