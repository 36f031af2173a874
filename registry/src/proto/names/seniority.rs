//! How long names have been held, in steps that all nodes see alike.
//!
//! No clock is compared between nodes. A node measures on its own clock how long its claims have stood, and
//! publishes a mark for each level: all claims up to this order have stood for so long. Marks only grow. So what a
//! node knows of another one's claims is never above what they have, and of two nodes that see each other's
//! claims, never both find their own beaten.

use std::collections::BTreeMap;
use std::time::Duration;

pub use super::wire::Marks;

/// How long a claim stands until it has level 1; each further level takes twice as long. 5 s: a node that has just
/// started or joined has level 0.
pub const LEVEL_MIN: Duration = Duration::from_secs(5);

/// Number of levels. The last one is reached after 45 hours.
const LEVELS: usize = 16;

/// Shortest time between two looks: claims that were made together reach a level together.
const LOOK_MIN: Duration = Duration::from_secs(1);

impl Marks {
    /// The level of a claim.
    #[must_use]
    pub fn level(&self, order: u64) -> u8 {
        let level = self.0.iter().take(LEVELS).take_while(|mark| order <= **mark).count();
        u8::try_from(level).unwrap_or(u8::MAX)
    }

    /// The levels that there are, of those that another node has sent.
    pub(super) fn bounded(mut self) -> Self {
        self.0.truncate(LEVELS);
        self
    }
}

/// The claims of this node.
#[derive(Debug, Default)]
pub(super) struct Seniority {
    /// By order, since when a claim stands. Both grow together.
    since: BTreeMap<u64, Duration>,
    marks: Marks,
    looked_at: Option<Duration>,
}

impl Seniority {
    pub(super) const fn marks(&self) -> &Marks {
        &self.marks
    }

    pub(super) fn insert(&mut self, now: Duration, order: u64) {
        self.since.insert(order, now);
    }

    pub(super) fn remove(&mut self, order: u64) {
        self.since.remove(&order);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let next = |level| {
            let (_, since) = self.since.range(self.mark(level) + 1..).next()?;
            Some(*since + age(level))
        };
        let next = (0..LEVELS).filter_map(next).min()?;
        Some(self.looked_at.map_or(next, |at| next.max(at + LOOK_MIN)))
    }

    /// Gives the marks if they have changed.
    pub(super) fn advance(&mut self, now: Duration) -> Option<&Marks> {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return None;
        }
        self.looked_at = Some(now);
        for level in 0..LEVELS {
            let behind = self.since.range(self.mark(level) + 1..);
            let old = behind.take_while(|(_, since)| **since + age(level) <= now).last();
            if let Some((order, _)) = old {
                let order = *order;
                if self.marks.0.len() <= level {
                    self.marks.0.resize(level + 1, 0);
                }
                if let Some(mark) = self.marks.0.get_mut(level) {
                    *mark = order;
                }
            }
        }
        Some(&self.marks)
    }

    fn mark(&self, level: usize) -> u64 {
        self.marks.0.get(level).copied().unwrap_or_default()
    }
}

fn age(level: usize) -> Duration {
    LEVEL_MIN * (1 << level.min(LEVELS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_takes_twice_as_long_as_the_one_before() {
        let mut claims = Seniority::default();
        claims.insert(Duration::ZERO, 1);
        let mut levels = Vec::new();
        while let Some(at) = claims.deadline() {
            claims.advance(at).unwrap();
            levels.push((at.as_secs(), claims.marks().level(1)));
        }
        assert_eq!(levels[..3], [(5, 1), (10, 2), (20, 3)]);
        assert_eq!(levels.last(), Some(&(163_840, 16)));
        assert_eq!(claims.marks().level(2), 0, "a later claim has none of it");
    }

    #[test]
    fn claims_made_together_cost_one_look() {
        let mut claims = Seniority::default();
        (1..=1000).for_each(|order| claims.insert(Duration::from_micros(order), order));
        let mut looks = 0;
        while let Some(at) = claims.deadline().filter(|at| *at < Duration::from_secs(9)) {
            claims.advance(at);
            looks += 1;
        }
        assert!(looks <= 2, "{looks}");
        assert_eq!(claims.marks().level(1000), 1);
    }
}
