//! The order in which queued actors start.
//!
//! They start oldest first, except that a large tree of actors unfolds depth first. Otherwise all actors of a level would
//! exist at once, which takes 1.5 GB for a million leaves instead of a few megabytes.
//!
//! A *family* is a recursion: an actor, those of its own type that it spawns in its first poll, theirs, and so on. Every actor
//! adds one turn to the end of the queue, but in a burst the members of a family share their turns: the youngest generation goes
//! first, each in the order of its spawns. So an actor outside of the family, such as its watchdog, waits no longer for it.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use crate::ordered::OrdMap;

/// The length of the queue from which a family shares its turns, until none of its members is queued. It is twice the number of actors that a task can spawn
/// before tokio makes it yield.
pub(super) const BURST_LEN: usize = 256;

/// The generations that share their turns. An endless chain of spawns leaves this range, and then no longer holds up the rest of
/// its family.
const SHARING: RangeInclusive<u8> = 1..=64;

/// An actor's place in its family.
#[derive(Clone, Copy)]
pub(super) struct Lineage {
    type_name: &'static str,
    family: u32,
    generation: u8,
}

pub(super) struct Queued<T> {
    pub(super) actor: T,
    pub(super) lineage: Lineage,
}

enum Turn<T> {
    Own(Queued<T>),
    /// One of this family's actors in [`StartQueue::sharing`] starts.
    Shared {
        family: u32,
    },
}

/// The queued members of one generation of a family, of which there is at least one.
struct Generation<T> {
    lineage: Lineage,
    members: VecDeque<T>,
}

pub(super) struct StartQueue<T> {
    turns: VecDeque<Turn<T>>,
    /// The actors that share their turns, by family, with the youngest generation last. No list is empty.
    sharing: OrdMap<u32, Vec<Generation<T>>>,
    /// The number of the latest family. Families that get the same number merely share their turns.
    latest_family: u32,
}

impl<T> Default for StartQueue<T> {
    fn default() -> Self {
        Self { turns: VecDeque::new(), sharing: OrdMap::new(), latest_family: 0 }
    }
}

impl<T> StartQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.turns.len()
    }

    /// Queues an actor. It has a `parent` if another actor has spawned it in its first poll.
    pub(super) fn push(&mut self, actor: T, type_name: &'static str, parent: Option<Lineage>) {
        let lineage = if let Some(parent) = parent.filter(|it| it.type_name == type_name) {
            Lineage { generation: parent.generation.saturating_add(1), ..parent }
        } else {
            self.latest_family = self.latest_family.wrapping_add(1);
            Lineage { type_name, family: self.latest_family, generation: 0 }
        };

        let is_unfolding = || self.len() >= BURST_LEN || self.sharing.contains_key(&lineage.family);
        if SHARING.contains(&lineage.generation) && is_unfolding() {
            self.push_sharing(actor, lineage);
        } else {
            self.turns.push_back(Turn::Own(Queued { actor, lineage }));
        }
    }

    fn push_sharing(&mut self, actor: T, lineage: Lineage) {
        let Lineage { family, generation, .. } = lineage;
        let all = self.sharing.entry(family).or_default();
        let index = all.partition_point(|older| older.lineage.generation < generation);
        match all.get_mut(index).filter(|found| found.lineage.generation == generation) {
            Some(own) => own.members.push_back(actor),
            None => all.insert(index, Generation { lineage, members: [actor].into() }),
        }
        self.turns.push_back(Turn::Shared { family });
    }

    pub(super) fn pop(&mut self) -> Option<Queued<T>> {
        let turn = self.turns.pop_front()?;
        if self.turns.is_empty() && self.turns.capacity() > BURST_LEN {
            self.turns = VecDeque::new();
        }

        match turn {
            Turn::Own(queued) => Some(queued),
            Turn::Shared { family } => self.pop_sharing(family),
        }
    }

    fn pop_sharing(&mut self, family: u32) -> Option<Queued<T>> {
        let all = self.sharing.get_mut(&family)?;
        let youngest = all.last_mut()?;
        let queued = Queued { actor: youngest.members.pop_front()?, lineage: youngest.lineage };

        all.pop_if(|youngest| youngest.members.is_empty());
        if all.is_empty() {
            self.sharing.remove(&family);
        }
        Some(queued)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, PartialEq)]
    enum Actor {
        Tree {
            levels: u32,
        },
        /// Spawns its successor, for ever.
        Chain,
        /// Spawns a chain and a probe after this many generations.
        Ancestor(u8),
        Probe,
    }

    /// Starts the next actor, and queues those that it spawns.
    fn start_next(queue: &mut StartQueue<Actor>) -> Option<Actor> {
        let Queued { actor, lineage } = queue.pop()?;
        let children = match actor {
            Actor::Tree { levels: 0 } | Actor::Probe => vec![],
            Actor::Tree { levels } => vec![Actor::Tree { levels: levels - 1 }; 10],
            Actor::Chain => vec![Actor::Chain],
            Actor::Ancestor(0) => vec![Actor::Chain, Actor::Probe],
            Actor::Ancestor(left) => vec![Actor::Ancestor(left - 1)],
        };
        for child in children {
            queue.push(child, "Test", Some(lineage));
        }
        Some(actor)
    }

    fn starts_before_probe(queue: &mut StartQueue<Actor>) -> usize {
        std::iter::from_fn(|| start_next(queue)).take_while(|actor| *actor != Actor::Probe).count()
    }

    fn with_chains(len: usize) -> StartQueue<Actor> {
        let mut queue = StartQueue::default();
        (0..len).for_each(|_| queue.push(Actor::Chain, "Test", None));
        queue
    }

    #[test]
    fn few_actors_of_a_large_tree_are_queued_at_once() {
        let mut queue = StartQueue::default();
        queue.push(Actor::Tree { levels: 5 }, "Test", None);

        let (mut starts, mut len_max) = (0, 0);
        while start_next(&mut queue).is_some() {
            starts += 1;
            len_max = len_max.max(queue.len());
        }
        assert_eq!(starts, 111_111);
        assert!(len_max < 5000, "{len_max}");
        assert!(queue.sharing.is_empty());
    }

    #[test]
    fn an_actor_waits_only_for_as_many_starts_as_there_are_endless_chains() {
        let mut queue = with_chains(2 * BURST_LEN);
        for _generation in 0..300 {
            queue.push(Actor::Probe, "Test", None);
            assert_eq!(starts_before_probe(&mut queue), 2 * BURST_LEN);
        }
    }

    #[test]
    fn a_child_of_another_type_does_not_wait_for_the_descendants_of_its_siblings() {
        let mut queue = StartQueue::default();
        queue.push(Actor::Probe, "Test", None);
        let parent = queue.pop().unwrap().lineage;
        (0..2 * BURST_LEN)
            .for_each(|_| queue.push(Actor::Tree { levels: 3 }, "Test", Some(parent)));

        queue.push(Actor::Probe, "Watchdog", Some(parent));
        assert_eq!(starts_before_probe(&mut queue), 2 * BURST_LEN);
    }

    #[test]
    fn the_children_of_one_actor_start_in_the_order_of_their_spawns() {
        let mut queue = StartQueue::default();
        (0..=BURST_LEN).for_each(|_| queue.push(0, "Test", None));
        let parent = queue.pop().unwrap().lineage;
        (1..=5).for_each(|child| queue.push(child, "Test", Some(parent)));

        let children = std::iter::from_fn(|| queue.pop()).skip(BURST_LEN).map(|it| it.actor);
        assert_eq!(children.collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn an_endless_chain_does_not_starve_its_own_family() {
        let mut queue = with_chains(BURST_LEN);
        queue.push(Actor::Ancestor(2), "Test", None);
        let rounds = starts_before_probe(&mut queue) / BURST_LEN;
        assert!(rounds <= usize::from(*SHARING.end()) + 2, "{rounds}");
    }
}
